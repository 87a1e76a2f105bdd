//go:build integration

package integration

const tagged = true

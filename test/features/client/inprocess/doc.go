// Package inprocess tests the Go client's public API against brokers that run in the test's process.
// The gate also runs it under the race detector.
//
// These tests cannot be in the client's directory. "go mod tidy" follows the tests of every package
// that an application imports, so each application would download the broker's dependencies.
package inprocess

// Package sse encodes a record stream as server-sent events.
package sse

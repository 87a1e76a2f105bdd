// Package cli assembles the client commands, which cmd/broker adds to its root. Each family of
// commands is a subpackage, and package command holds what they share. They use the HTTP API
// (docs/reference/http.md) like any other client.
//
// The conventions follow kcat, rpk and the nats CLI: results go to stdout and everything else to
// stderr, output that a script may read has --json, and an error says what to do next. docs/reference/cli.md
// lists every command, which a test checks, and --help documents the flags.
//
// Tests that need a broker are in this package, so that only one test binary links it.
package cli

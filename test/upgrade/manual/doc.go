// Package manual tests that a program that follows the last release's manual keeps working.
//
// The last release's own tests of its pages run against today's broker and libraries, so today's pages
// and tests can change freely. breaks_test.go lists the blocks that fail on purpose. The test needs a
// full Git clone:
//
//	go test -tags cluster -timeout 60m ./test/upgrade/manual
package manual

// Package peercalls pins the JSON messages between brokers in golden files.
//
// The test finds every call.Call in the source, and derives the shape of its request and response
// from its type arguments. Shapes contain no Go names, so a type can be moved or renamed, but a
// change to a call's name, a field, its type or an error code fails. So does a call without a file.
//
// A released broker must understand every change (see "Compatibility" in CONTRIBUTING.md). Once
// that is settled, run the test with -update and review the diff.
package peercalls

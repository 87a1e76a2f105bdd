// Package rules breaks the rules that the pages in docs/internals define, one after the other, and checks that their tests
// fail then. A test that passes whether its rule holds or not proves nothing.
//
// faults_test.go lists the mistakes, each as a text of a function and what stands there instead. The sources stay as they are:
// each package is built once, through an overlay, with a copy of each function that is at fault, and an environment variable
// that says which copy is used.
package rules

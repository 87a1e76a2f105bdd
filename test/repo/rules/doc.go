// Package rules breaks the rules of docs/internals/design.md, one after the other, and sees that the tests which the page names for each
// fail then. A test that passes whether its rule holds or not proves nothing.
//
// faults_test.go lists the mistakes, each as a text of a function and what stands there instead. The sources stay as they are:
// each package is built once, through an overlay, with a copy of each function that is at fault, and an environment variable
// that says which copy is used.
package rules

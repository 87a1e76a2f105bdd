// Package release checks what users install. Its Go test, behind the build tag release, type-checks
// the module for other platforms. check.sh builds the artifacts and runs them.
package release

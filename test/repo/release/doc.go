// Package release checks what users install. With the build tag release, it type-checks the module for
// other platforms. With the tag ecosystem, it builds a release of the committed HEAD into a registry on
// loopback, and installs and runs what it pulls from there.
package release

// Package shippers runs the configurations of docs/streams/shippers.md with Debian's syslog-ng and rsyslog.
// It needs the tag ecosystem, and SKEIN_SHIPPERS must name the directory into which .ci/tools has
// unpacked their packages.
package shippers

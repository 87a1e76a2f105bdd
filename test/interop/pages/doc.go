// Package pages tests live feeds as their users read them: the manual's pages in real browsers, and
// stock clients of server-sent events. It needs the build tag cluster.
package pages

// Package laghttp shows verdicts on consumer groups over HTTP, in the forms that Burrow's users know (API v3, series that begin with burrow_), and as
// series of our own.
//
// Paths are matched as they were escaped, so a group "a/b" is a%2Fb in them. The package keeps nothing: each answer and each scrape is made from
// what the clusters say at that moment, so nothing stale can show.
package laghttp

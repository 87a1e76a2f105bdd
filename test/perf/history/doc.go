// Package history measures what a long history costs a cluster of real brokers: pauses and write
// latency while it is copied, the speed of that copy, time lookups, reads by key and memory. It needs
// Linux, and disk space for four times -size.
//
//	go test -tags cluster -run '^$' -bench . -benchtime 1x ./test/perf/history -size 4GiB
package history

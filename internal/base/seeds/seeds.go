// Package seeds gives randomized tests the flags -seed and -seeds. Only tests import it.
//
// -seed N replays one seed. -seeds M runs M seeds, from N or else from the test's first one.
package seeds

import "flag"

var (
	first = flag.Uint64("seed", 0, "the first seed; without -seeds, the only one")
	count = flag.Int("seeds", 0, "the number of seeds")
)

// Range returns the seeds that the flags select. Without flags, they are n seeds from start on.
func Range(start uint64, n int) []uint64 {
	if isSet("seed") {
		start = *first
		n = 1
	}
	if isSet("seeds") {
		n = *count
	}
	list := make([]uint64, n)
	for i := range list {
		list[i] = start + uint64(i)
	}
	return list
}

// Chosen reports whether a flag has replaced the test's own seeds.
func Chosen() bool { return isSet("seed") || isSet("seeds") }

func isSet(name string) (set bool) {
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
}

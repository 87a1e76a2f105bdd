// Package fair bounds the resources that principals share, so that no principal can deny them to
// the others. It defines the admission rule, a pool that applies it, and the metrics of all pools.
package fair

// Bound returns the most that a pool with this limit admits in total: the limit and its reserve.
func Bound(limit int64) int64 { return limit + reserve(limit) }

func reserve(limit int64) int64 { return (limit + 3) / 4 }

// Allows reports whether a principal that holds held of the used units of a pool may take n more.
//
// Up to limit, every request is admitted, so a lone principal can use all of it. Above limit lies a
// reserve of another quarter. As the reserve fills, the most that one principal may hold falls:
//
//	held + n <= limit * (free / reserve)^2
//
// The heaviest principal is therefore stopped first, and a lighter one can still grow. Successive
// greedy principals get 100%, 15%, 4.5%, 1.9% and 1% of the limit. A principal that holds nothing
// may also take up to half of what is free, so that its first request fits, and the last unit, which
// is the whole reserve of a limit below 5.
//
// Equal shares would need eviction, because principals arrive after the pool has filled. A linear
// threshold would exhaust the reserve exponentially, after a few greedy principals.
func Allows(limit, used, held, n int64) bool {
	if n <= 0 || used+n <= limit {
		return true
	}
	free := Bound(limit) - used - n
	if free < 0 || held+n > limit {
		return false
	}
	if held == 0 && n <= max(free, 1) {
		return true
	}
	left := float64(free) / float64(reserve(limit))
	return float64(held+n) <= float64(limit)*left*left
}

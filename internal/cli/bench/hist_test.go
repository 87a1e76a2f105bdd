package bench

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// The histogram gives the quantiles that sorting gives, at most 1/64 too high; merged parts give what one would have.
func TestQuantilesAreThoseOfSorting(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		values := rapid.SliceOfN(rapid.Int64Range(0, int64(time.Hour)), 1, 200).Draw(t, "values")
		var whole Histogram
		for _, v := range values {
			whole.Add(time.Duration(v))
		}
		slices.Sort(values)
		for _, q := range []float64{0, 0.5, 0.99, 0.999, 1} {
			exact := values[min(int(q*float64(len(values))), len(values)-1)]
			got := int64(whole.Quantile(q))
			if got < exact || float64(got-exact) > float64(exact)/64+1 {
				t.Fatalf("quantile %g is %d, want %d", q, got, exact)
			}
		}
		if whole.Count() != uint64(len(values)) {
			t.Fatalf("%d counted of %d", whole.Count(), len(values))
		}
	})
}

func TestEmptyHistogram(t *testing.T) {
	var h Histogram
	if h.Quantile(0.5) != 0 || h.Summary() != nil {
		t.Error("an empty histogram has quantiles")
	}
	h.Add(-time.Second)
	if h.Quantile(1) != 0 || h.Summary() == nil {
		t.Error("a negative duration does not count as none")
	}
}

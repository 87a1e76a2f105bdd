package span

import (
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
	"pgregory.net/rapid"
)

// Gaps do what a set of offsets does, and stay ascending and apart.
func TestGapsAreASet(t *testing.T) {
	const size = 40
	rapid.Check(t, func(t *rapid.T) {
		var g Gaps
		var set [size]bool
		for range rapid.IntRange(1, 15).Draw(t, "steps") {
			from := rapid.IntRange(0, size).Draw(t, "from")
			to := rapid.IntRange(0, size).Draw(t, "to")
			add := rapid.Bool().Draw(t, "add")
			before := slices.Clone(g.List)
			old := g
			if add {
				g.Add(topology.Offset(from), topology.Offset(to))
			} else {
				g.Remove(topology.Offset(from), topology.Offset(to))
			}
			for i := from; i < to; i++ {
				set[i] = add
			}
			if !slices.Equal(old.List, before) {
				t.Fatalf("a copy has changed from %v to %v", before, old.List)
			}
			last := topology.Offset(-1)
			for _, r := range g.List {
				if r.From <= last || r.To <= r.From {
					t.Fatalf("gaps %v", g.List)
				}
				last = r.To
			}
			for i, in := range set {
				r, ok := g.At(topology.Offset(i))
				if ok != in || ok && (r.From > topology.Offset(i) || r.To <= topology.Offset(i)) {
					t.Fatalf("gaps %v at %d: %v, %v", g.List, i, r, ok)
				}
				next, ok := g.After(topology.Offset(i))
				for j := i + 1; j < size; j++ {
					if set[j] && !set[j-1] {
						if !ok || next.From != topology.Offset(j) {
							t.Fatalf("gaps %v after %d: %v", g.List, i, next)
						}
						ok = false
						break
					}
				}
				if ok {
					t.Fatalf("gaps %v after %d: %v", g.List, i, next)
				}
			}
		}
	})
}

// Batches put in their places in any order give the table of one that wrote them all, and one whose version does not fit is
// rejected and changes nothing.
func TestSpansInAnyOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := rapid.IntRange(1, 12).Draw(t, "chunks")
		versions := make([]topology.Version, n)
		var want Table
		v := topology.Version(1)
		for i := range versions {
			v += topology.Version(rapid.IntRange(0, 2).Draw(t, "step"))
			versions[i] = v
			want.Add(v, topology.Offset(10*i))
		}
		var got Table
		held := make([]bool, n)
		for _, i := range rapid.Permutation(indexes(n)).Draw(t, "order") {
			next := topology.Offset(MaxOffset)
			for j := n - 1; j > i; j-- {
				if held[j] {
					next = topology.Offset(10 * j)
				}
			}
			below, above := topology.Version(0), topology.Version(1000)
			for j := range held {
				if held[j] && j < i {
					below = versions[j]
				}
				if held[n-1-j] && n-1-j > i {
					above = versions[n-1-j]
				}
			}
			for _, wrong := range []topology.Version{below - 1, above + 1} {
				if before := slices.Clone(got.List); wrong < 1000 && got.Insert(wrong, topology.Offset(10*i), topology.Offset(10*i+10), next) || !slices.Equal(before, got.List) {
					t.Fatalf("version %d at %d is taken into %v", wrong, 10*i, before)
				}
			}
			if !got.Insert(versions[i], topology.Offset(10*i), topology.Offset(10*i+10), next) {
				t.Fatalf("version %d at %d does not fit into %v", versions[i], 10*i, got.List)
			}
			held[i] = true
			for j := range held {
				if held[j] && got.At(topology.Offset(10*j)) != versions[j] {
					t.Fatalf("%v: version %d at %d, want %d", got.List, got.At(topology.Offset(10*j)), 10*j, versions[j])
				}
			}
		}
		if !slices.Equal(got.List, want.List) {
			t.Fatalf("%v, want %v", got.List, want.List)
		}
	})
}

func indexes(n int) []int {
	list := make([]int, n)
	for i := range list {
		list[i] = i
	}
	return list
}

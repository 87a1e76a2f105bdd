package placement

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// roundRobin puts n brokers into count zones, or into none if count is 0.
func roundRobin(n, count int) Zones {
	zones := make(Zones, n)
	for o := range zones {
		if count > 0 {
			zones[o] = fmt.Sprint("z", o%count)
		}
	}
	return zones
}

// shares counts the partitions of a topic that each broker leads and stores.
func shares(p *Placement, partitions int) (leads, stores []int) {
	leads, stores = make([]int, p.Size()), make([]int, p.Size())
	for i := range partitions {
		r := p.At(token.At(partitions, i))
		leads[r.Leader()]++
		for _, o := range r.Replicas {
			stores[o]++
		}
	}
	return leads, stores
}

func ceilDiv(a, b int) int { return (a + b - 1) / b }

func TestR5DefaultTopicIsBalanced(t *testing.T) {
	for n := 3; n <= 24; n++ {
		partitions := topology.DefaultPartitions(n)
		leads, stores := shares(New(make(Zones, n)), partitions)
		limit := 1.2 * float64(partitions) / float64(n)
		if float64(slices.Max(leads)) > limit || float64(slices.Max(stores)) > 3*limit {
			t.Errorf("%d brokers lead %v and store %v", n, leads, stores)
		}
	}
}

func TestR5OlderTopicsAreBalanced(t *testing.T) {
	for n := 3; n <= 60; n++ {
		p := New(make(Zones, n))
		for partitions := 12; partitions <= topology.DefaultPartitions(n); partitions *= 2 {
			leads, stores := shares(p, partitions)
			slack := 1 // a leader must store its partition, even if it is among the fullest
			if partitions == 12 {
				slack = 0
			}
			if slices.Max(leads) > ceilDiv(partitions, n) || slices.Max(stores) > ceilDiv(3*partitions, n)+slack {
				t.Errorf("of %d partitions, %d brokers lead up to %d and store up to %d", partitions, n, slices.Max(leads), slices.Max(stores))
			}
		}
	}
}

func TestR5FullRingsKeepTheRingPlacement(t *testing.T) {
	for _, n := range []int{1, 2, 3, 6, 12, 24, 48, 96} {
		for zones := range 2 {
			if got := New(roundRobin(n, zones)); !reflect.DeepEqual(got.Ranges, Ring(n).Ranges) {
				t.Errorf("%d brokers in %d zones: %v", n, zones, got.Ranges)
			}
		}
	}
}

// moved counts the partitions that change leader, and the replicas that must be copied.
func moved(from, to *Placement, partitions int) (leaders, copies int) {
	for i := range partitions {
		a, b := from.At(token.At(partitions, i)), to.At(token.At(partitions, i))
		if a.Leader() != b.Leader() {
			leaders++
		}
		for _, o := range b.Replicas {
			if !slices.Contains(a.Replicas, o) {
				copies++
			}
		}
	}
	return leaders, copies
}

// The least that can move is the new broker's share.
func TestR5AnAddedBrokerMovesLittle(t *testing.T) {
	for _, zones := range []int{0, 3} {
		for n := 4; n <= 60; n++ {
			partitions := topology.DefaultPartitions(n)
			leaders, copies := moved(New(roundRobin(n-1, zones)), New(roundRobin(n, zones)), partitions)
			if leaders > 2*ceilDiv(partitions, n) || copies > 3*ceilDiv(3*partitions, n) {
				t.Errorf("broker %d in %d zones moves %d leaders and %d replicas of %d partitions", n-1, zones, leaders, copies, partitions)
			}
		}
	}
}

// mostPeers returns the highest number of brokers that one broker replicates to or from.
func mostPeers(p *Placement) int {
	links, peers := map[[2]topology.Ordinal]bool{}, make([]int, p.Size())
	for _, r := range p.Ranges {
		for _, o := range r.Replicas[1:] {
			links[[2]topology.Ordinal{min(o, r.Leader()), max(o, r.Leader())}] = true
		}
	}
	for link := range links {
		peers[link[0]]++
		peers[link[1]]++
	}
	return slices.Max(peers)
}

func TestR5PeersAreBounded(t *testing.T) {
	for _, n := range []int{50, 100, 140, 400} {
		for _, zones := range []int{0, 3} {
			if got := mostPeers(New(roundRobin(n, zones))); got > 32 {
				t.Errorf("one of %d brokers in %d zones has %d peers", n, zones, got)
			}
		}
	}
}

func TestR5FailoverIsSpread(t *testing.T) {
	for n := 4; n <= 24; n++ {
		heirs := make([][]topology.Ordinal, n)
		for _, r := range New(roundRobin(n, 3)).Ranges {
			heirs[r.Leader()] = append(heirs[r.Leader()], r.Replicas[1])
		}
		for o, list := range heirs {
			if len(list) > 1 && slices.Min(list) == slices.Max(list) {
				t.Errorf("%d brokers: the ranges of broker %d fail over to %v", n, o, list)
			}
		}
	}
}

func TestR6AnyZonesAreSafe(t *testing.T) {
	for seed := range uint64(500) {
		rng := rand.New(rand.NewPCG(seed, 0))
		names := []string{"a", "b", "c", "", "a", "d", "e"}[:1+rng.IntN(7)]
		zones := make(Zones, 3+rng.IntN(30))
		for o := range zones {
			zones[o] = names[rng.IntN(len(names))]
		}
		p, allowed := New(zones), []int{3, 3, 2, 1, 1, 1}[len(zones.Names())]
		for i, r := range p.Ranges {
			_, most := zones.Fullest(r.Replicas)
			distinct := slices.Compact(slices.Sorted(slices.Values(r.Replicas)))
			if most > allowed || len(distinct) != 3 || r.End != p.Ranges[(i+1)%len(p.Ranges)].Start {
				t.Fatalf("seed %d, zones %q: %v", seed, zones, r)
			}
		}
		if leaders, _ := moved(p, New(make(Zones, len(zones))), topology.DefaultPartitions(len(zones))); leaders > 0 {
			t.Fatalf("seed %d: zones %q change %d leaders", seed, zones, leaders)
		}
	}
}

func TestR6StorageIsEvenWithinAZone(t *testing.T) {
	layouts := []Zones{strings.Split("aaabbbccc", ""), strings.Split("aaaaabc", ""), strings.Split("abccbabca", "")}
	for n := 3; n <= 48; n++ {
		layouts = append(layouts, roundRobin(n, 3))
	}
	for _, zones := range layouts {
		partitions := topology.DefaultPartitions(len(zones))
		_, stores := shares(New(zones), partitions)
		for o, n := range stores {
			if n > ceilDiv(partitions, len(zones.Brokers(zones[o]))) {
				t.Errorf("zones %v: broker %d stores %d of %d partitions", zones, o, n, partitions)
			}
		}
	}
}

// Releases that computed different placements would take ranges from each other indefinitely.
func TestR3PlacementIsStable(t *testing.T) {
	sum := crc32.NewIEEE()
	for n := 1; n <= 50; n++ {
		for zones := range 5 {
			fmt.Fprint(sum, New(roundRobin(n, zones)).Ranges)
		}
	}
	if got := sum.Sum32(); got != 0xb4c2df9a {
		t.Errorf("checksum %#x: a different placement needs a new feature level", got)
	}
}

func BenchmarkNew(b *testing.B) {
	for _, n := range []int{24, 100, 1000} {
		for _, count := range []int{0, 3} {
			b.Run(fmt.Sprintf("brokers=%d/zones=%d", n, count), func(b *testing.B) {
				zones := roundRobin(n, count)
				var p *Placement
				for b.Loop() {
					p = New(zones)
				}
				b.ReportMetric(float64(len(p.Ranges)), "ranges")
				b.ReportMetric(float64(mostPeers(p)), "peers")
			})
		}
	}
}

package dedup

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func TestOwnersOfKeys(t *testing.T) {
	classes := [][]string{
		{"receipt-7", "order-confirmation-1234567", "01ARZ3NDEKTSV4RRFFQ69G5FAV", "a-chosen-key-of-thirty-two-bytes"},
		{"skein-TTXDXVPL4RJ3QGMGEO5NW2YCRA", "skein-0f8fad5bd9cb469fa16570867728950e"},
		{"TTXDXVPL4RJ3QGMGEO5NW2YCRA", "AAAAAAAAAAAAAAAAAAAAAAAAA7"},
		{"0f8fad5bd9cb469fa16570867728950e", "7c9e6679742540de944be07fc1f90ae7"},
		{"0f8fad5b-d9cb-469f-a165-70867728950e", "7c9e6679-7425-40de-944b-e07fc1f90ae7"},
	}
	owners := map[uint32]bool{}
	for _, principal := range []string{"", "a"} {
		for _, keys := range classes {
			owner := OwnerOfKey(principal, keys[0])
			if owners[owner] {
				t.Errorf("%q of principal %q shares its owner with another class", keys[0], principal)
			}
			owners[owner] = true
			for _, key := range keys {
				if OwnerOfKey(principal, key) != owner {
					t.Errorf("%q and %q have different owners", key, keys[0])
				}
			}
		}
	}
}

// The chosen keys are more than an average owner's, but fewer than the generated ones.
func TestSmallOwnersDoNotExposeChosenKeys(t *testing.T) {
	const limit, chosen = 1000, 450
	now := time.Now()
	x := newEvictingIndex(limit, time.Minute, prometheus.NewCounter(prometheus.CounterOpts{Name: "evictions"}))
	add := func(principal, key string) {
		x.add(DigestKey(key), Entry{owner: OwnerOfKey(principal, key), Time: now.UnixMilli()})
		x.prune(now)
	}
	for i := range 20 {
		add(fmt.Sprint("tenant-", i), fmt.Sprint("single-", i))
	}
	for i := range chosen {
		add("a", fmt.Sprint("receipt-", i))
	}
	for i := range 10 * limit {
		add("a", fmt.Sprint("skein-", i))
	}
	if held := x.held[OwnerOf("a")]; held != chosen || x.len() != limit {
		t.Errorf("%d of %d keys are chosen ones, want %d of %d", held, x.len(), chosen, limit)
	}
}

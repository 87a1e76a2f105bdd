package dedup

import (
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// What is known of keys follows the log: what is cut is forgotten.
func TestCutForgetsKeys(t *testing.T) {
	d := NewKeys(KeysConfig{Logs: fixture.NewStore()})
	log := fixture.TopicA.Log(0)
	for i, key := range []Digest{{1}, {2}, {3}} {
		_, p, err := d.Claim(t.Context(), log, 1, &Mark{Key: key, Time: time.Now().UnixMilli()}, 2, nil)
		if err != nil {
			t.Fatal(err)
		}
		p.Resolve(topology.Offset(2*i), 0, nil)
	}
	d.Truncate(log, 4)
	for key, known := range map[Digest]bool{{1}: true, {2}: true, {3}: false} {
		entry, p, err := d.Claim(t.Context(), log, 1, &Mark{Key: key}, 2, nil)
		if err != nil || (entry != nil) != known {
			t.Errorf("key %d: %+v, %v; want it known: %v", key[0], entry, err, known)
		}
		if p != nil {
			p.Abandon()
		}
	}
}

func TestKeysAndTablesAreBounded(t *testing.T) {
	now := time.Now()
	d := NewKeys(KeysConfig{Logs: fixture.NewStore(), MemoryBytes: 25 * keyBytes, Window: time.Minute, Now: func() time.Time { return now }})
	for p := range topology.Partition(3) {
		for i := range 100 {
			_, claim, err := d.Claim(t.Context(), fixture.TopicA.Log(p), 1, &Mark{Key: Digest{byte(i)}, Time: now.UnixMilli()}, 1, nil)
			if err != nil {
				t.Fatal(err)
			}
			claim.Resolve(topology.Offset(i), 0, nil)
		}
	}
	d.Sweep()
	if keys, _ := d.Len(); keys == 0 || keys > 25 {
		t.Errorf("%d keys, want 1 to 25", keys)
	}
	for _, table := range d.tables {
		d.invalidate(table) // it stays unloaded if its topic is deleted next
		break
	}
	now = now.Add(2 * time.Minute)
	d.Sweep()
	if keys, tables := d.Len(); keys+tables > 0 {
		t.Errorf("%d keys in %d tables after the window", keys, tables)
	}
}

package data_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

// Offsets 0-4 of the log are old, and 5-14 are recent. The local copy lacks some of the recent ones.
func TestP21MissingRecordsHaveNotExpired(t *testing.T) {
	log := logID(0)
	damage := func(r *rig, base topology.Offset, position int64) {
		r.close()
		name := fmt.Sprintf("/data/logs/%s/%d/%020d.log", log.Topic, log.Partition, base)
		if err := r.fs.Flip(name, position, 0xff); err != nil {
			r.t.Fatal(err)
		}
		r.open()
	}
	copies := map[string]func(r *rig){
		"ends early": func(*rig) {},
		"gap in the middle": func(r *rig) {
			r.mustPlace(log, 10, 2, "recent", 5)
		},
		"truncated into a gap": func(r *rig) {
			r.mustPlace(log, 15, 2, "unacknowledged", 1)
			if err := r.store.Truncate(log, 15); err != nil {
				r.t.Fatal(err)
			}
		},
		"discarded down to a gap": func(r *rig) {
			r.mustPlace(log, 10, 2, "recent", 5)
			if _, err := r.store.Discard(log, data.OffsetRange{To: 15}); err != nil {
				r.t.Fatal(err)
			}
		},
		"damaged end of the last segment": func(r *rig) {
			r.mustPlace(log, 5, 1, "recent", 10)
			damage(r, 0, r.store.Bytes()-1)
		},
		"damaged end of an earlier segment": func(r *rig) {
			r.mustPlace(log, 5, 1, "recent", 3)
			end := r.store.Bytes()
			r.mustPlace(log, 10, 2, "recent", 5)
			damage(r, 0, end-1)
		},
	}
	for name, lose := range copies {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprint(name, "/restart=", restart), func(t *testing.T) {
				var policy data.Policy // set later, because a limit makes segments roll
				r := newRig(t, func(cfg *data.Config) {
					cfg.Policy = func(uuid.UUID) (data.Policy, bool) { return policy, true }
				})
				r.mustPlace(log, 0, 1, "old", 5)
				r.now = r.now.Add(2 * time.Hour)
				lose(r)
				if restart {
					r.close()
					r.open()
				}
				r.store.SetHighWatermark(log, 15)
				policy.RetentionAge = time.Hour

				q := data.ExpiryQuery{Log: log, Part: topology.OffsetSpan{To: 15}, RetentionMS: time.Hour.Milliseconds()}
				if got, err := r.store.Expiry(q); err != nil || got.Start != 5 || got.Complete {
					t.Errorf("Expiry returns %+v (%v), want an incomplete start of 5", got, err)
				}
				r.store.Retain()
				if start := r.store.Info(log).Start; start != 5 {
					t.Errorf("the log starts at %d, want 5", start)
				}
			})
		}
	}
}

func TestP21ExpiryCountsLaterBytes(t *testing.T) {
	r := newTrimRig(t, nil)
	q := data.ExpiryQuery{Log: logID(0), Part: topology.OffsetSpan{From: 20, To: 60}, RetentionBytes: 30 * r.batchSize}
	for later, start := range map[int64]topology.Offset{0: 30, 10: 40, 30: 60, 1000: 60} {
		q.LaterBytes = later * r.batchSize
		want := data.Expiry{Start: start, Bytes: 40 * r.batchSize, Complete: true}
		if got, err := r.store.Expiry(q); err != nil || got != want {
			t.Errorf("with %d later batches: %+v (%v), want %+v", later, got, err, want)
		}
	}
}

// A peer's start may be that of an eviction, so its response must not repeat it.
func TestP21StartOfACopyIsNoEvidence(t *testing.T) {
	r := newTrimRig(t, nil)
	if err := r.store.SetStart(logID(0), 70); err != nil {
		t.Fatal(err)
	}
	q := data.ExpiryQuery{Log: logID(0), Part: topology.OffsetSpan{To: 100}, RetentionBytes: 50 * r.batchSize}
	if got, err := r.store.Expiry(q); err != nil || got.Start != 0 || got.Complete {
		t.Errorf("Expiry returns %+v (%v), want an incomplete start of 0", got, err)
	}
}

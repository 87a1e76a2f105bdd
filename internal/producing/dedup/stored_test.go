package dedup

import (
	"encoding/hex"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// The log has one record, whose mark names no owner. Its snapshot has no list of keys.
func TestStoredKeyWithoutOwnerOrSnapshotMatches(t *testing.T) {
	const arrival = 0x1a0_0000_0000
	mark, err := hex.DecodeString("01" + "04000000000000000000000000000000" + "05000000000000000000000000000000" +
		"000001a000000000" + "00" + "01")
	if err != nil {
		t.Fatal(err)
	}
	l, log := newSharedLeader(t, 1<<20), fixture.TopicA.Log(0)
	var b recordbatch.Builder
	b.Reset(arrival)
	b.SetIdempotent()
	b.Append(&recordbatch.Record{Timestamp: arrival, Headers: []recordbatch.RecordHeader{{Key: "__skein.idem", Value: mark}}})
	l.append(&data.Append{Log: log, Version: 1, Batch: b.Seal(nil)})

	keys := NewKeys(KeysConfig{Logs: l.restartFrom(nil), Shared: true, Now: func() time.Time { return time.UnixMilli(arrival) }})
	retry := &Mark{Key: Digest{4}, Request: Digest{5}, Owner: OwnerOf("a")}
	entry, _, err := keys.Claim(t.Context(), log, 2, retry, 1, nil)
	if err != nil || entry == nil || entry.Base != 0 || entry.Time != arrival {
		t.Errorf("got %+v, %v, want the stored record", entry, err)
	}
}

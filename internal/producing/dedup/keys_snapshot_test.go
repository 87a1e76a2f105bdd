package dedup

import (
	"context"
	"encoding/hex"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// snapshotLog is a log with a snapshot of its keys. It records where it is read.
type snapshotLog struct {
	LogReader
	keys  []byte
	reads []topology.Offset
}

func (l *snapshotLog) LatestSnapshot(context.Context, topology.LogID) (_, keys []byte, _ error) {
	return nil, l.keys, nil
}

func (l *snapshotLog) ReadTo(log topology.LogID, from, to topology.Offset, maxBytes int, buf []byte) (data.ReadResult, []byte, error) {
	l.reads = append(l.reads, from)
	return l.LogReader.ReadTo(log, from, to, maxBytes, buf)
}

func (l *sharedLeader) restartFrom(snapshot []byte) *snapshotLog {
	l.restart(1 << 20)
	logs := &snapshotLog{LogReader: l.keys.cfg.Logs, keys: snapshot}
	l.keys.cfg.Logs = logs
	return logs
}

// requireStored checks that each id below n is a duplicate of the record at that offset.
func (l *sharedLeader) requireStored(n int) {
	l.t.Helper()
	for id := range n {
		entry, _, err := l.claim(0, "a", id)
		if err != nil || entry == nil || int(entry.Base) != id {
			l.t.Fatalf("id %d: entry %+v, %v", id, entry, err)
		}
	}
}

func TestKeysAreScannedOnlyAfterTheirSnapshot(t *testing.T) {
	l := newSharedLeader(t, 1<<20)
	log := fixture.TopicA.Log(0)
	l.write(0, "a", 0, 3000)
	snapshot := l.keys.appendSnapshot(nil, log, 1, 3000, nil)
	l.write(0, "a", 3000, 3010)

	// A leader that has not loaded the keys passes them on.
	l.restart(1 << 20)
	snapshot = l.keys.appendSnapshot(nil, log, 2, 3010, snapshot)

	logs := l.restartFrom(snapshot)
	l.requireStored(3010)
	if !slices.Equal(logs.reads, []topology.Offset{3000}) {
		t.Errorf("the log was read at %v, want only after the snapshot", logs.reads)
	}
	l.now = l.now.Add(time.Hour)
	if expired := l.keys.appendSnapshot(nil, log, 3, 3010, snapshot); len(expired) > 0 {
		t.Errorf("expired keys take %d bytes", len(expired))
	}
}

func TestKeySnapshotEndsBeforeAnUnresolvedWrite(t *testing.T) {
	l := newSharedLeader(t, 1<<20)
	l.write(0, "a", 0, 5)
	l.restart(1 << 20)
	_, claim, err := l.claim(0, "a", 5)
	if err != nil {
		t.Fatal(err)
	}
	snapshot := l.keys.appendSnapshot(nil, fixture.TopicA.Log(0), 1, 6, nil)
	l.commit(claim)
	l.restartFrom(snapshot)
	l.requireStored(6)
}

func TestKeySnapshotOfLostRecordsIsIgnored(t *testing.T) {
	for name, header := range map[string]keySnapshotHeader{
		"the log is shorter":        {Kind: sharedKeys, Version: 1, End: 9},
		"its offsets were assigned": {Kind: sharedKeys, Version: 0, End: 3},
	} {
		t.Run(name, func(t *testing.T) {
			l := newSharedLeader(t, 1<<20)
			l.write(0, "a", 0, 5)
			l.restartFrom(keySnapshot{keySnapshotHeader: header}.appendTo(nil))
			l.requireStored(5)
		})
	}
}

var sampleKeySnapshot = keySnapshot{
	keySnapshotHeader{Kind: ordinaryKeys, Version: 2, End: 3},
	[]savedKey{{Key: Digest{4}, Request: Digest{5}, Owner: 6, Base: 1, Records: 2, Version: 1, Time: 7}},
}

func TestKeySnapshotFormat(t *testing.T) {
	const want = "01" + "00000002" + "0000000000000003" + "00000001" +
		"04000000000000000000000000000000" + "05000000000000000000000000000000" +
		"00000006" + "0000000000000001" + "00000002" + "00000001" + "0000000000000007"
	if got := hex.EncodeToString(sampleKeySnapshot.appendTo(nil)); got != want {
		t.Errorf("encoded as %s, want %s", got, want)
	}
}

func FuzzKeySnapshot(f *testing.F) {
	f.Add(sampleKeySnapshot.appendTo(nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		s, ok := findKeySnapshot(b, ordinaryKeys)
		if ok && len(s.appendTo(nil)) > len(b) {
			t.Errorf("%d bytes yield %d keys", len(b), len(s.keys))
		}
	})
}

package ownership

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The files in testdata/stored hold databases in forms that no broker writes any more, so they cannot
// be regenerated. After a comment, each line has a key and its value, as Go string literals.
func storedDatabase(t *testing.T, name string) map[string][]byte {
	text, err := os.ReadFile("testdata/stored/" + name + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	kept := map[string][]byte{}
	for _, line := range strings.Split(strings.TrimSpace(string(text)), "\n")[1:] {
		var key, value string
		if _, err := fmt.Sscanf(line, "%q %q", &key, &value); err != nil {
			t.Fatal(err)
		}
		kept[key] = []byte(value)
	}
	return kept
}

// storedRig returns a broker that has started from a stored database, and what it has loaded.
func storedRig(t *testing.T, name string, self topology.Ordinal, size int) (*rig, State) {
	r := newRig(t, self, size)
	r.kept = storedDatabase(t, name)
	st, err := Load(r)
	if err != nil {
		t.Fatal(err)
	}
	r.start()
	return r, st
}

// R5: five brokers whose history has one range each move to the balanced placement.
func TestStoredRingIsPlacedAgain(t *testing.T) {
	_, st := storedRig(t, "ring-of-five", 0, 5)
	w := newWorld(t, 1, 5)
	for _, d := range st.Decisions {
		w.decided[d.Closes[0]] = d.Tx
		for _, g := range d.Next {
			w.made[g.ID()] = &d
			w.nodes[g.Leader].disk = g.Replicas[0].Disk
		}
	}
	for _, n := range w.nodes {
		n.kept = storedDatabase(t, "ring-of-five")
		n.start = 10
	}
	w.startAll()
	w.settle(2 * time.Minute)
	if got := w.nodes[0].m.Self().Cluster; got != st.Cluster {
		t.Errorf("cluster id %v, want %v", got, st.Cluster)
	}
}

// O18: a table that would be stored as pages is also read from JSON.
func TestStoredEndsAsJSON(t *testing.T) {
	r, st := storedRig(t, "ends-as-json", 1, 3)
	d := r.m.history.ClosedBy(st.Decisions[1].Closes[0])
	for p := range topology.Partition(64) {
		if e, _ := d.Ended(logAt(p)); e.End != topology.Offset(p)+1 {
			t.Errorf("partition %d ends at %d, want %d", p, e.End, p+1)
		}
	}
}

// O21: without a margin in its decision, the skipped offsets are a gap that no replica fills.
func TestStoredPowerLossWithoutAMargin(t *testing.T) {
	_, st := storedRig(t, "power-loss-gap", 0, 1)
	d := st.Decisions[1]
	e, _ := d.Ended(logAt(0))
	if want := 7 + topology.PowerLossMargin; e.End != want || d.RecordsEnd(e) != want {
		t.Errorf("the log ends at %d and is filled from %d, want %d for both", e.End, d.RecordsEnd(e), want)
	}
}

// O17: a recovery that went ahead without a broker counts as the declaration that its disk is lost.
func TestStoredRecoveryDeclaresADiskLost(t *testing.T) {
	r, st := storedRig(t, "forced-out", 0, 3)
	if !r.m.AllDisksLost(2) {
		t.Error("the broker that was forced out may still hold records")
	}
	r.kept = storedDatabase(t, "forced-out")
	delete(r.kept, string(idKey(decisionPrefix, st.Decisions[1].Closes[0])))
	r.start()
	if r.m.AllDisksLost(2) {
		t.Error("a disk that is only superseded counts as lost")
	}
}

// O21: the history names a former id that the disk has not recorded.
func TestStoredHistoryNamesAFormerID(t *testing.T) {
	_, st := storedRig(t, "ends-as-json", 1, 3)
	renewed := topology.Replica{Ordinal: 1, Disk: named(0xd2, 1)}
	for hasLogs, want := range map[bool][]uuid.UUID{true: {diskOf(1)}, false: nil} {
		got := InferFormer(st, renewed, nil, func(token.Range) bool { return hasLogs })
		if !slices.Equal(got, want) {
			t.Errorf("has logs %t: former ids %v, want %v", hasLogs, got, want)
		}
	}
}

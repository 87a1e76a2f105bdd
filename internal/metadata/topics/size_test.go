package topics_test

import (
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/localdb"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

const (
	widest = token.MaxSize
	huge   = math.MaxInt64 / 2 // has as many digits as any offset
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fourMargins returns as many margins as the widest topic keeps.
func fourMargins(partitions int, first topology.Offset) []topology.Margins {
	var runs topology.Margins
	for i := range topology.Offset(4) {
		runs = append(runs, [2]topology.Offset{first + 2*i, first + 2*i + 1})
	}
	return slices.Repeat([]topology.Margins{runs}, partitions)
}

func createMirror(t *testing.T, c *topics.Catalogue, partitions int) topology.Topic {
	t.Helper()
	state := topology.TopicImport{State: topology.ImportFollowing, Source: "a"}
	mirror, err := c.CreateImport(bg(t), "t", partitions, topology.TopicConfig{KeepKeyOrder: new(true)}, state)
	must(t, err)
	return mirror
}

func failOver(t *testing.T, c *topics.Catalogue, mirror topology.Topic) topology.Topic {
	t.Helper()
	ends := slices.Repeat([]topology.Offset{huge}, mirror.Partitions)
	opened, err := c.FinishMirror(bg(t), &mirror, fourMargins(mirror.Partitions, huge), ends)
	must(t, err)
	return opened
}

func addBoundary(t *testing.T, c *topics.Catalogue, mirror topology.Topic) (topology.Topic, error) {
	boundary := topology.Boundary{From: widest - 1, To: widest, Ends: slices.Repeat([]topology.Offset{huge}, widest-1)}
	return c.UpdateImport(bg(t), &mirror, topology.TopicPatch{Boundaries: []topology.Boundary{boundary}})
}

// wantStorable checks that each value fits, and is a topic by itself.
func wantStorable(t *testing.T, d *disk) {
	t.Helper()
	for key, value := range d.kv {
		if len(value) > localdb.MaxValueBytes {
			t.Errorf("key %q has %d bytes", key, len(value))
		}
		if strings.HasPrefix(key, "t/v/") {
			var topic topology.Topic
			must(t, json.Unmarshal(value, &topic))
			if topic.Name != "t" || topic.Import.State != topology.ImportDone {
				t.Errorf("key %q has the topic %q in the state %q", key, topic.Name, topic.Import.State)
			}
		}
	}
}

func countParts(d *disk) (n int) {
	for key := range d.kv {
		if strings.HasPrefix(key, "t/p/") {
			n++
		}
	}
	return n
}

func TestLargestEntrySurvivesARestart(t *testing.T) {
	d := newDisk()
	c := open(t, d)
	mirror, err := addBoundary(t, c, createMirror(t, c, widest))
	must(t, err)
	opened := failOver(t, c, mirror)
	if len(opened.MarginsOf(widest-1)) != 4 || opened.ImportEnds == nil || len(opened.Boundaries()) != 1 {
		t.Fatal("the entry is abridged")
	}
	wantStorable(t, d)

	c = open(t, d)
	if loaded, _ := c.Lookup("t"); !reflect.DeepEqual(loaded, opened) {
		t.Error("a restart has changed the entry")
	}
	must(t, c.Delete(bg(t), "t"))
	if n := countParts(d); n != 0 {
		t.Errorf("%d parts remain after the deletion", n)
	}
}

// Release 0.9.0 could commit a record that it then failed to store.
func TestLargeRecordIsAppliedFromTheLog(t *testing.T) {
	d := newDisk()
	c := open(t, d)
	mirror, err := addBoundary(t, c, createMirror(t, c, widest))
	must(t, err)
	opened := failOver(t, c, mirror)
	clear(d.kv)

	c = open(t, d)
	if loaded, _ := c.Lookup("t"); !reflect.DeepEqual(loaded, opened) {
		t.Error("the record was not applied whole")
	}
	wantStorable(t, d)
	must(t, c.Delete(bg(t), "t"))
}

// After a rollback, that release has rewritten the abridged copy and left the parts.
func TestPartsOfARewrittenEntryAreIgnored(t *testing.T) {
	d := newDisk()
	c := open(t, d)
	failOver(t, c, createMirror(t, c, widest))
	var rewritten topology.Topic
	must(t, json.Unmarshal(d.kv["t/v/t"], &rewritten))
	rewritten.Config.RetentionMS = new(int64(5))
	d.kv["t/v/t"], _ = json.Marshal(rewritten)

	if loaded, _ := open(t, d).Lookup("t"); !reflect.DeepEqual(loaded, rewritten) {
		t.Errorf("the topic has the config %+v", loaded.Config)
	}
}

package cut

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// sample writes a cut of a log with four records, of which the second is in an open transaction.
func sample(t testing.TB, store objectstore.Store) (*Cut, Info) {
	at := time.Date(2026, 3, 1, 9, 0, 0, 5e6, time.UTC)
	l := Log{LogID: topology.LogID{Topic: uuid.UUID{7}, Partition: 1}, End: 4, CRC: 9, Excluded: []Transaction{{ProducerID: 101, First: 1}}, cluster: "c"}
	packer := NewPacker(store, "c", at, 2)
	for offset := range l.End {
		var b recordbatch.Builder
		b.Reset(at.UnixMilli())
		b.SetProducer(100+int64(offset), 0, 0)
		b.Append(&recordbatch.Record{Value: []byte{'a' + byte(offset)}, Timestamp: at.UnixMilli()})
		batch := b.Seal(nil)
		recordbatch.SetPosition(batch, offset, 1)
		h, _ := recordbatch.Check(batch)
		if packer.Add(h, batch); offset%2 == 1 {
			l.Extents = packer.EndExtent(l.Extents, l.LogID, offset+1)
		}
	}
	c := &Cut{Cluster: "c", Time: at, Parent: at.Add(-30 * time.Second), Logs: []Log{l}, Document: manifest.Document{
		Topics: []manifest.Topic{{Name: "t", ID: l.Topic.String(), Partitions: 2}},
		Groups: []manifest.Group{{Name: "g", Kafka: true, Offsets: []manifest.Offset{{Topic: "t", Partition: 1, Offset: 1}}}},
	}}
	if _, err := Write(context.Background(), store, c); err == nil {
		t.Fatal("a cut was written before its pack (A13)")
	}
	if err := packer.Flush(context.Background()); err != nil {
		t.Fatal(err)
	}
	info, err := Write(context.Background(), store, c)
	if err != nil {
		t.Fatal(err)
	}
	return c, info
}

func values(store objectstore.Store, l Log, from topology.Offset) (text string, _ error) {
	err := Read(context.Background(), store, l, from, func(_ recordbatch.Header, batch []byte) error {
		records, err := new(recordbatch.Decoder).Decode(batch)
		for _, r := range records {
			text += string(r.Value)
		}
		return err
	})
	return text, err
}

// Backups outlive releases, so the store in testdata must stay readable.
func TestStoredFormat(t *testing.T) {
	dir, _ := filepath.Abs("testdata/format1")
	store, err := objectstore.Open(objectstore.Config{URL: "file://" + dir})
	if err != nil {
		t.Fatal(err)
	}
	want, wantInfo := sample(t, storetest.NewMemory())
	cuts, err := List(t.Context(), store)
	if err != nil || len(cuts) != 1 || cuts[0].Key != wantInfo.Key || !cuts[0].Parent.Equal(want.Parent) {
		t.Fatalf("List = %+v, %v; want %+v", cuts, err, wantInfo)
	}
	got, err := Load(t.Context(), store, cuts[0].Key)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("Load = %+v, %v; want %+v", got, err, want)
	}
	for from, want := range []string{"acd", "cd", "cd", "d", ""} {
		if text, err := values(store, got.Logs[0], topology.Offset(from)); text != want || err != nil {
			t.Errorf("from offset %d: %q, %v; want %q", from, text, err, want)
		}
	}
}

// Each file has the same queue, and what its format has added.
func TestStoredFormatsWithQueues(t *testing.T) {
	for file, want := range map[string]struct {
		maxPerKey     int
		level         topology.FeatureLevel
		keepsKeyOrder bool
	}{
		"format2.cut": {},
		"format3.cut": {maxPerKey: 4},
		"format4.cut": {maxPerKey: 4, level: 7},
		"format5.cut": {maxPerKey: 4, level: 8, keepsKeyOrder: true},
	} {
		encoded, err := os.ReadFile(filepath.Join("testdata", file))
		if err != nil {
			t.Fatal(err)
		}
		c, err := decode(encoded)
		if err != nil {
			t.Fatalf("%s: %v", file, err)
		}
		topic, group := c.Document.Topics[0], c.Document.Groups[0]
		if c.Level != want.level || topic.Config.KeepsKeyOrder() != want.keepsKeyOrder || group.Queue.MaxPerKey != want.maxPerKey {
			t.Errorf("%s: level %d, %+v, %+v; want %+v", file, c.Level, topic, group.Queue, want)
		}
		end := c.Log(topology.LogID{Topic: uuid.MustParse(topic.ID)}).End
		if ledger := string(group.Offsets[0].Ledger); ledger != `{"next":3}` || end != 4 {
			t.Errorf("%s: the ledger is %s, and the log ends at %d", file, ledger, end)
		}
	}
}

func TestNewCutsHaveTheLatestFormat(t *testing.T) {
	store := storetest.NewMemory()
	_, info := sample(t, store)
	encoded, _ := store.Get(t.Context(), info.Key, 0, objectstore.ToEnd)
	var header struct{ Format int }
	if err := Unmarshal(encoded, &header); err != nil || header.Format != 5 {
		t.Errorf("format %d, %v; want 5, which the previous release reads", header.Format, err)
	}
}

func TestNoChangedByteGoesUnnoticed(t *testing.T) {
	store := storetest.NewMemory()
	want, info := sample(t, store)
	for _, key := range store.Keys() {
		stored, _ := store.Get(t.Context(), key, 0, objectstore.ToEnd)
		for i := range stored {
			stored[i] ^= 0x20
			_ = store.Put(t.Context(), key, stored)
			text := ""
			c, err := Load(t.Context(), store, info.Key)
			if err == nil {
				text, err = values(store, c.Logs[0], 0)
			}
			if !errors.Is(err, ErrDamaged) && (text != "acd" || !reflect.DeepEqual(c, want)) {
				t.Fatalf("byte %d of %s: read %q, error %v", i, key, text, err)
			}
			stored[i] ^= 0x20
		}
		_ = store.Put(t.Context(), key, stored)
	}
}

func TestForeignObjectsAreNoCuts(t *testing.T) {
	store := storetest.NewMemory()
	_, info := sample(t, store)
	moved, _ := Marshal(stored{format, &Cut{Cluster: "other"}})
	newer, _ := Marshal(map[string]any{"format": format + 1, "logs": "of another type"})
	for _, key := range []string{"cuts/README", info.Key + ".bak", info.Key + "-copy", "packs/c/notes"} {
		_ = store.Put(t.Context(), key, moved)
	}
	cuts, _ := List(t.Context(), store)
	if packs, _ := ListPacks(t.Context(), store, "c"); len(cuts) != 1 || len(packs) != 1 {
		t.Errorf("cuts %+v and packs %+v, want one of each", cuts, packs)
	}
	for want, content := range map[string][]byte{"it contains cuts/other": moved, "newer release": newer, "damaged": nil} {
		_ = store.Put(t.Context(), info.Key, content)
		if _, err := Load(t.Context(), store, info.Key); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func FuzzReadCut(f *testing.F) {
	store := storetest.NewMemory()
	sample(f, store)
	f.Add(`{"format":1,"cluster":"c","logs":[{"end":4,"extents":[{"pack":"1772355600005-2-0","pos":0,"size":142,"next":2}]}]}`)
	f.Add(`{"format":1,"logs":[{"start":1,"archived":3,"end":4,"extents":[{"pos":-1,"size":2,"next":9}]}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		encoded, err := Marshal(json.RawMessage(text))
		if err != nil {
			return
		}
		if c, err := decode(encoded); err == nil {
			for _, l := range c.Logs {
				if _, err := values(store, l, 0); err == nil && l.Start < l.Archived {
					t.Errorf("read %+v without any archived object", l)
				}
			}
		}
	})
}

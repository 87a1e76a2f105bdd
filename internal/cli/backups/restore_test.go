package backups

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// stalledPacks is a store whose records arrive only once something has been written to it.
type stalledPacks struct {
	objectstore.Store
	written chan string
	line    string
}

func (s *stalledPacks) Write(p []byte) (int, error) {
	select {
	case s.written <- string(p):
	default:
	}
	return len(p), nil
}

func (s *stalledPacks) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	if strings.HasPrefix(key, "packs/") && s.line == "" {
		select {
		case s.line = <-s.written:
		case <-time.After(time.Minute):
		}
	}
	return s.Store.Get(ctx, key, offset, length)
}

func TestRestorePlanShowsProgress(t *testing.T) {
	t.Parallel()
	files, err := objectstore.Open(objectstore.Config{URL: "file://" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	at := time.Date(2026, 3, 1, 9, 0, 0, 0, time.UTC)
	var b recordbatch.Builder
	b.Reset(at.UnixMilli())
	b.Append(&recordbatch.Record{Value: []byte("order"), Timestamp: at.UnixMilli()})
	batch := b.Seal(nil)
	h, _ := recordbatch.Check(batch)
	log := cut.Log{LogID: topology.LogID{Topic: uuid.New()}, End: 3} // two offsets have no record
	packer := cut.NewPacker(files, "c1", at, 0)
	packer.Add(h, batch)
	log.Extents = packer.EndExtent(nil, log.LogID, 1)
	if err := packer.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	doc := manifest.Document{Topics: []manifest.Topic{{Name: "orders", ID: log.Topic.String(), Partitions: 1}}}
	doc.Schemas.Versions = []core.SchemaVersion{{Subject: "s", Version: 1, ID: 1}}
	if _, err := cut.Write(t.Context(), files, &cut.Cut{Cluster: "c1", Time: at, Document: doc, Logs: []cut.Log{log}}); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		store := &stalledPacks{Store: files, written: make(chan string, 1)}
		a := commands{Env: &command.Env{Err: store, Terminal: func(any) bool { return false }}}
		request := restore.Request{Topics: []string{"orders"}, Scan: new(restore.Scan)}
		if _, err := a.planRestore(t.Context(), store, request, restore.Target{}); err != nil {
			t.Fatal(err)
		}
		if want := "Finding schema ids: 0 of 3 offsets (0%), 0 B\n"; store.line != want {
			t.Errorf("during the scan: %q, want %q", store.line, want)
		}
		if p := request.Scan.Progress(); p.Offsets != 3 || p.Bytes == 0 {
			t.Errorf("after the scan: %+v", p)
		}
	})
}

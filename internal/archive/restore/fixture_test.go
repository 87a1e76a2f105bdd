package restore_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/importing"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// source is a made-up cluster that writes cuts.
type source struct {
	t         *testing.T
	store     *storetest.Memory
	cluster   string
	now       time.Time // advances a minute with each cut
	doc       manifest.Document
	logs      []cut.Log
	retired   []string
	retention *cut.Retention      // by default that of a broker
	records   map[string][]string // by "topic/partition": the offset and key of each readable record
}

func newSource(t *testing.T) *source {
	return &source{
		t: t, store: storetest.NewMemory(), cluster: "old", now: time.Now().Add(-time.Hour).Truncate(time.Second), records: map[string][]string{},
		retention: &cut.Retention{MS: (7 * 24 * time.Hour).Milliseconds(), Bytes: -1},
	}
}

// addTopic adds partitions of up to maxBatches batches. They have holes, start in the middle of a batch,
// and need several requests.
func (s *source) addTopic(r *rand.Rand, name string, partitions, maxBatches int) {
	id := uuid.New()
	s.doc.Topics = append(s.doc.Topics, manifest.Topic{Name: name, ID: id.String(), Partitions: partitions})
	packer := cut.NewPacker(s.store, s.cluster, s.now, topology.Ordinal(len(s.doc.Topics)))
	for p := range topology.Partition(partitions) {
		l := cut.Log{LogID: topology.LogID{Topic: id, Partition: p}, End: topology.Offset(r.IntN(2) * r.IntN(5e9))}
		l.Start = l.End + topology.Offset(r.IntN(2))
		for range 1 + r.IntN(maxBatches) {
			var b recordbatch.Builder
			b.Reset(s.now.UnixMilli())
			first := l.End
			for range 2 + r.IntN(2) {
				value, key := make([]byte, r.IntN(2)*r.IntN(400_000)), fmt.Sprint(r.Uint32())
				_, _ = rand.NewChaCha8([32]byte{byte(l.End)}).Read(value)
				b.Append(&recordbatch.Record{Key: []byte(key), Value: value, Timestamp: s.now.UnixMilli()})
				if at := fmt.Sprint(name, "/", p); l.End >= l.Start {
					s.records[at] = append(s.records[at], fmt.Sprint(l.End, "=", key))
				}
				l.End++
			}
			batch := b.Seal(nil)
			recordbatch.SetPosition(batch, first, 99)
			h, err := recordbatch.Check(batch)
			must(s.t, err)
			packer.Add(h, batch)
			l.Extents = packer.EndExtent(l.Extents, l.LogID, l.End)
			l.End += topology.Offset(r.IntN(2) * r.IntN(10))
		}
		l.Archived = l.Start
		s.logs = append(s.logs, l)
	}
	cut.Sort(s.logs)
	must(s.t, packer.Flush(s.t.Context()))
}

func (s *source) cut() cut.Info {
	s.now = s.now.Add(time.Minute)
	info, err := cut.Write(s.t.Context(), s.store, &cut.Cut{Cluster: s.cluster, Time: s.now, Document: s.doc, Logs: s.logs, Retired: s.retired, Retention: s.retention})
	must(s.t, err)
	return info
}

func connect(t *testing.T, url string, cr apiclient.Credentials) *apiclient.Client {
	client, err := apiclient.New(apiclient.Config{Brokers: url, Credentials: cr, Timeout: time.Minute})
	must(t, err)
	t.Cleanup(client.Close)
	return client
}

// plan plans a restore into the cluster of client.
func plan(t *testing.T, store objectstore.Store, client *apiclient.Client, req restore.Request) *restore.Run {
	t.Helper()
	target, err := restore.Inspect(t.Context(), client)
	must(t, err)
	req.Margin = importing.Margin
	p, err := restore.NewPlan(t.Context(), store, req, target)
	must(t, err)
	return &restore.Run{Plan: p, Store: store, Client: client, Patience: time.Minute, Warn: func(text string) { t.Errorf("warning: %s", text) }}
}

func (s *source) log(topic manifest.Topic, partition int) cut.Log {
	return (&cut.Cut{Logs: s.logs}).Log(topology.LogID{Topic: uuid.MustParse(topic.ID), Partition: topology.Partition(partition)})
}

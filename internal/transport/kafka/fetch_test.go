//go:build integration

package kafka_test

import (
	"bytes"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// fetchFrom returns a request that reads partition i of a topic from offsets[i], without waiting.
func fetchFrom(topic string, offsets ...int64) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic}}
	for i, offset := range offsets {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = int32(i), offset, 1<<20
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, p)
	}
	return req
}

func fetchPartitions(t testing.TB, cl *kgo.Client, req *kmsg.FetchRequest) []kmsg.FetchResponseTopicPartition {
	t.Helper()
	return request[*kmsg.FetchResponse](t, cl, req).Topics[0].Partitions
}

// decodeFetched verifies and decodes batches as a consumer does, and returns its next offset.
func decodeFetched(t testing.TB, p kmsg.FetchResponseTopicPartition) ([]*kgo.Record, int64) {
	t.Helper()
	fetched, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &p, kgo.DefaultDecompressor(), nil)
	if fetched.Err != nil {
		t.Fatal(fetched.Err)
	}
	return fetched.Records, next
}

func fetchedOffsets(t testing.TB, p kmsg.FetchResponseTopicPartition) (offsets []int64) {
	t.Helper()
	records, _ := decodeFetched(t, p)
	for _, r := range records {
		offsets = append(offsets, r.Offset)
	}
	return offsets
}

// noiseRecords returns records with incompressible values of the given sizes.
func noiseRecords(sizes ...int) (records []client.Record) {
	noise := rand.NewChaCha8([32]byte{})
	for _, size := range sizes {
		value := make([]byte, size)
		_, _ = noise.Read(value)
		records = append(records, client.Record{Value: value})
	}
	return records
}

// postLines stores one batch with a record for each line.
func postLines(t *testing.T, b *nodetest.Broker, topic, lines, idempotencyKey string) {
	t.Helper()
	req, _ := http.NewRequest("POST", b.URL+"/v1/topic/"+topic+"/messages", strings.NewReader(lines))
	req.Close = true
	req.Header.Set("Content-Type", "application/x-ndjson")
	if idempotencyKey != "" {
		req.Header.Set("Idempotency-Key", idempotencyKey)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("produce: %v, %v", resp, err)
	}
	resp.Body.Close()
}

func withFetchVersion(version int16) kgo.Opt {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.Fetch), version)
	return kgo.MaxVersions(versions)
}

func TestFetchInEveryVersion(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for _, budget := range []string{"64MiB", "4MiB"} {
		b := nodetest.Start(t, "--read-memory-budget="+budget)
		want := noiseRecords(1, 600, 20_000, 300_000, 5, 900_000, 70)
		for _, topic := range []string{"a", "b"} {
			b.Create(topic, 3)
			b.Add(topic, 1, want...)
		}
		for version := int16(4); version <= 18; version++ {
			cl := newClient(t, b, withFetchVersion(version), kgo.ConsumeTopics("a", "b"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
			next := map[string]int{}
			nodetest.Await(t, "all records", func() bool {
				fetches := cl.PollFetches(nil) //lint:ignore SA1012 nil returns what is buffered
				if err := fetches.Err(); err != nil {
					t.Fatalf("version %d: %v", version, err)
				}
				for _, r := range fetches.Records() {
					if i := next[r.Topic]; r.Offset != int64(i) || !bytes.Equal(r.Value, want[i].Value) {
						t.Fatalf("version %d: record %d has offset %d and %d bytes", version, i, r.Offset, len(r.Value))
					}
					next[r.Topic]++
				}
				return next["a"]+next["b"] == 2*len(want)
			})
			cl.Close()
		}
	}
}

func TestFetchLimits(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 3)
	for p := range 3 {
		b.Add("t", p, noiseRecords(1000, 1000, 1000)...)
	}
	cl := newClient(t, b)
	for _, tc := range []struct {
		total, each int32
		records     int
	}{{1 << 20, 1 << 20, 9}, {1 << 20, 2500, 6}, {4500, 1 << 20, 4}, {1 << 20, 1, 1}, {0, 1 << 20, 1}, {-1, -1, 1}} {
		req := fetchFrom("t", 0, 0, 0)
		req.MaxBytes = tc.total
		for p := range 3 {
			req.Topics[0].Partitions[p].PartitionMaxBytes = tc.each
		}
		records, got := 0, fetchPartitions(t, cl, req)
		for _, p := range got {
			records += len(fetchedOffsets(t, p))
		}
		if records != tc.records || len(got[0].RecordBatches) == 0 {
			t.Errorf("%+v: got %d records, and %d bytes of the first partition", tc, records, len(got[0].RecordBatches))
		}
	}

	// A client does not know the broker's own limit, so it may never reorder its partitions.
	b = nodetest.Start(t, "--read-memory-budget=4MiB")
	b.Create("t", 2)
	for p := range 2 {
		b.Add("t", p, noiseRecords(900_000)...)
	}
	cl = newClient(t, b)
	nodetest.Await(t, "the last partition to be served", func() bool {
		return len(fetchPartitions(t, cl, fetchFrom("t", 0, 0))[1].RecordBatches) > 0
	})
}

func TestFetchFailsPartitionsSeparately(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	b.Create("t", 6)
	b.Add("t", 0, noiseRecords(1)...)
	req := fetchFrom("t", 0, 1, -1, 0, 0, 0, 0)
	req.MinBytes, req.MaxWaitMillis = 1000, 30_000
	req.Topics[0].Partitions[3].CurrentLeaderEpoch = 0
	req.Topics[0].Partitions[4].CurrentLeaderEpoch = 1000
	got := fetchPartitions(t, newClient(t, b), req)
	for i, want := range []error{
		nil, kerr.OffsetOutOfRange, kerr.OffsetOutOfRange, kerr.FencedLeaderEpoch, kerr.UnknownLeaderEpoch, nil, kerr.UnknownTopicOrPartition,
	} {
		if err := kerr.ErrorForCode(got[i].ErrorCode); err != want {
			t.Errorf("partition %d: got %v, want %v", i, err, want)
		}
	}
	if p := got[0]; len(fetchedOffsets(t, p)) != 1 || p.HighWatermark != 1 || p.LastStableOffset != 1 || p.LogStartOffset != 0 {
		t.Errorf("partition 0: %+v", p)
	}
}

func TestFetchLongPoll(t *testing.T) {
	t.Parallel()
	b := nodetest.Start(t)
	for _, tc := range []struct {
		topic   string
		event   func(topic string)
		offsets []int64
		err     error
	}{
		{"data", func(topic string) { b.Add(topic, 0, noiseRecords(1000, 1000)...) }, []int64{0, 1, 2}, nil},
		{"deletion", func(topic string) { b.Do("DELETE /v1/topics/"+topic, "", nil) }, nil, kerr.UnknownTopicOrPartition},
		{"shutdown", func(string) { b.Stop() }, []int64{0}, nil},
	} {
		b.Create(tc.topic, 1)
		b.Add(tc.topic, 0, noiseRecords(1000)...)
		cl, req := newClient(t, b), fetchFrom(tc.topic, 0)
		req.MinBytes, req.MaxWaitMillis = 3000, 20
		if got := fetchedOffsets(t, fetchPartitions(t, cl, req)[0]); len(got) != 1 {
			t.Fatalf("an expired wait returned offsets %v", got)
		}
		const fetches = `skein_kafka_requests_total{api="Fetch"}`
		before := b.Metric(fetches)
		req.MaxWaitMillis = 30_000
		responses := make(chan kmsg.Response, 1)
		go func() {
			resp, _ := cl.SeedBrokers()[0].Request(t.Context(), req)
			responses <- resp
		}()
		nodetest.Await(t, "the fetch to arrive", func() bool { return b.Metric(fetches) > before })
		select {
		case <-responses:
			t.Fatal("the fetch returned less than its minimum")
		case <-time.After(100 * time.Millisecond):
		}
		tc.event(tc.topic)
		select {
		case resp := <-responses:
			if resp == nil {
				t.Fatalf("%s: the request failed", tc.topic)
			}
			p := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
			if err := kerr.ErrorForCode(p.ErrorCode); err != tc.err || err == nil && !slices.Equal(fetchedOffsets(t, p), tc.offsets) {
				t.Errorf("%s: got %d bytes and error %v", tc.topic, len(p.RecordBatches), err)
			}
		case <-time.After(15 * time.Second):
			t.Fatalf("%s did not end the wait", tc.topic)
		}
	}
}

func TestFetchConvertsBatches(t *testing.T) {
	t.Parallel()
	value := `"` + strings.Repeat("compressible", 500) + `"`
	clients := []kgo.Opt{kgo.ClientID("app"), kgo.SoftwareNameAndVersion("kafka-python", "3"), withFetchVersion(9)}
	for setting, zstd := range map[string][3]bool{"auto": {true}, "always": {true, true}, "never": {}} {
		b := nodetest.Start(t, "--kafka-fetch-zstd="+setting)
		b.Create("t", 1)
		postLines(t, b, "t", value, "")
		postLines(t, b, "t", value+"\n"+value, "key")
		for i, opt := range clients {
			cl := newClient(t, b, opt)
			request[*kmsg.MetadataResponse](t, cl, kmsg.NewPtrMetadataRequest()) // on another connection
			p := fetchPartitions(t, cl, fetchFrom("t", 0))[0]
			if h, _ := recordbatch.ParseHeader(p.RecordBatches); h.Compressed() != zstd[i] {
				t.Errorf("%s, client %d: compressed is %v", setting, i, h.Compressed())
			}
			records, _ := decodeFetched(t, p)
			if len(records) != 3 || slices.ContainsFunc(records, func(r *kgo.Record) bool { return string(r.Value) != value || len(r.Headers) > 0 }) {
				t.Errorf("%s, client %d: the %d records differ from those produced", setting, i, len(records))
			}
		}
	}
}

func TestFetchSendsStoredBytesUnlessDamaged(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	dir, records := t.TempDir(), noiseRecords(100, 100, 100)
	b := nodetest.Start(t, "--data-dir="+dir)
	b.Create("t", 1)
	b.Add("t", 0, records...)
	sent := fetchPartitions(t, newClient(t, b), fetchFrom("t", 0))[0].RecordBatches
	b.Stop()
	b = nodetest.Start(t, "--data-dir="+dir) // a clean stop has flushed the segment
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if stored, _ := os.ReadFile(path); filepath.Ext(path) == ".log" && bytes.HasPrefix(stored, sent) {
			stored[bytes.Index(stored, records[0].Value)]++
			stored[bytes.Index(stored, records[2].Value)]++
			sent = []byte("found")
			return os.WriteFile(path, stored, 0o600)
		}
		return nil
	})
	if err != nil || string(sent) != "found" {
		t.Fatalf("no segment has the fetched bytes: %v", err)
	}
	cl := newClient(t, b)
	if got := fetchedOffsets(t, fetchPartitions(t, cl, fetchFrom("t", 0))[0]); !slices.Equal(got, []int64{1}) {
		t.Errorf("got offsets %v, want only the intact one", got)
	}
	if got, next := decodeFetched(t, fetchPartitions(t, cl, fetchFrom("t", 2))[0]); len(got) != 0 || next != 3 {
		t.Errorf("a damaged tail gave %d records and position %d", len(got), next)
	}
}

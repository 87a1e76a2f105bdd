//go:build integration

package client

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"pgregory.net/rapid"
)

// TestGoldenBatches: the golden batches of the client read the same with the brokers' codec as those of the brokers, but for a
// hidden header, which is the brokers'.
func TestGoldenBatches(t *testing.T) {
	for _, name := range []string{"plain", "zstd"} {
		ours := decodeFile(t, filepath.Join("..", "..", "..", "internal", "core", "recordbatch", "testdata", name+".hex"))
		theirs := decodeFile(t, filepath.Join("..", "..", "..", "client", "testdata", "batch-"+name+".hex"))
		if len(ours) != len(theirs) {
			t.Fatalf("%s: %d and %d records", name, len(ours), len(theirs))
		}
		for i := range ours {
			ours[i].Offset, theirs[i].Offset = 0, 0
			if i == 2 {
				ours[i].Headers = nil
			}
			if a, b := fmt.Sprintf("%#v", ours[i]), fmt.Sprintf("%#v", theirs[i]); a != b {
				t.Errorf("%s: record %d is %s and %s", name, i, a, b)
			}
		}
	}
}

func decodeFile(t *testing.T, file string) []recordbatch.Record {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	b, err := hex.DecodeString(strings.Join(strings.Fields(string(text)), ""))
	if err != nil {
		t.Fatal(err)
	}
	if _, err := recordbatch.Check(b); err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	records, err := new(recordbatch.Decoder).Decode(b)
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return records
}

// listener takes what a producer sends, checks it with the brokers' codec, and answers as if it were stored.
type listener struct {
	partitions int

	mu      sync.Mutex
	next    map[int]int64
	records []recordbatch.Record
	places  []int // partition of each
	wrong   []string
}

func (l *listener) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	host, port, _ := strings.Cut(r.Host, ":")
	n, _ := strconv.Atoi(port)
	switch {
	case r.URL.Path == "/v1/brokers":
		w.Header().Set("Skein-Cluster-Id", "a")
		_ = json.NewEncoder(w).Encode(map[string]any{"names": []string{host}, "ordinals": []int{0}, "clientPort": n, "self": 0})
		return
	case strings.HasPrefix(r.URL.Path, "/v1/topics/"):
		_ = json.NewEncoder(w).Encode(map[string]any{"id": "a", "partitions": l.partitions})
		return
	}
	body, err := io.ReadAll(r.Body)
	partition, err2 := strconv.Atoi(r.URL.Query().Get("partition"))
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil || err2 != nil {
		l.wrong = append(l.wrong, fmt.Sprint(err, err2))
	}
	var answers []map[string]any
	for len(body) > 0 {
		h, err := recordbatch.Check(body)
		if err != nil {
			l.wrong = append(l.wrong, err.Error())
			break
		}
		records, err := new(recordbatch.Decoder).Decode(body)
		if err != nil {
			l.wrong = append(l.wrong, err.Error())
			break
		}
		newest := records[0].Timestamp
		for _, rec := range records {
			newest = max(newest, rec.Timestamp)
			l.records = append(l.records, rec)
			l.places = append(l.places, partition)
		}
		if h.MaxTimestamp != newest || h.ProducerID <= 0 || h.ProducerID >= 1<<61 || h.ProducerEpoch < 0 || h.BaseSequence < 0 {
			l.wrong = append(l.wrong, fmt.Sprintf("header %+v", h))
		}
		answers = append(answers, map[string]any{"partition": partition, "offset": l.next[partition], "records": len(records), "generation": 1})
		l.next[partition] += int64(len(records))
		body = body[h.Size():]
	}
	_ = json.NewEncoder(w).Encode(answers)
}

// TestWhatProducersSend: any records arrive as they were, in the partitions that brokers would choose.
func TestWhatProducersSend(t *testing.T) {
	bytesOrNull := rapid.OneOf(rapid.Just[[]byte](nil), rapid.SliceOfN(rapid.Byte(), 0, 40), rapid.Just([]byte(strings.Repeat("again ", 500))))
	header := rapid.Custom(func(t *rapid.T) client.Header {
		return client.Header{Name: rapid.StringMatching(`[a-zé]{1,8}`).Draw(t, "name"), Value: bytesOrNull.Draw(t, "value")}
	})
	rapid.Check(t, func(t *rapid.T) {
		l := &listener{partitions: rapid.SampledFrom([]int{1, 3, 12, 768}).Draw(t, "partitions"), next: map[int]int64{}}
		s := httptest.NewServer(l)
		defer s.Close()
		c, err := client.New(client.Config{Servers: []string{strings.TrimPrefix(s.URL, "http://")}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		p, err := c.Producer(client.ProducerConfig{
			BatchBytes:  rapid.SampledFrom([]int{1, 200, 64 << 10}).Draw(t, "batch"),
			Compression: rapid.SampledFrom([]client.Compression{client.Zstd, client.None}).Draw(t, "codec"),
		})
		if err != nil {
			t.Fatal(err)
		}
		var sent []client.Record
		for range rapid.IntRange(1, 30).Draw(t, "records") {
			sent = append(sent, client.Record{
				Topic: "orders", Key: bytesOrNull.Draw(t, "key"), Value: bytesOrNull.Draw(t, "value"), Headers: rapid.SliceOfN(header, 0, 3).Draw(t, "headers"),
				Timestamp: time.UnixMilli(rapid.Int64Range(-1<<40, 1<<50).Draw(t, "timestamp")),
			})
		}
		ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
		defer cancel()
		receipts, err := p.Send(ctx, sent...)
		if err != nil || len(l.wrong) > 0 || len(l.records) != len(sent) {
			t.Fatalf("%d of %d records, %v, %v", len(l.records), len(sent), err, l.wrong)
		}
		at := map[client.Receipt]recordbatch.Record{}
		offsets := map[int]int64{}
		for i, r := range l.records {
			place := l.places[i]
			at[client.Receipt{Topic: "orders", Partition: int32(place), Offset: offsets[place], Generation: 1}] = r
			offsets[place]++
		}
		for i, want := range sent {
			got, ok := at[receipts[i]]
			if !ok || !same(got.Key, want.Key) || !same(got.Value, want.Value) || got.Timestamp != want.Timestamp.UnixMilli() || len(got.Headers) != len(want.Headers) {
				t.Fatalf("record %d at %+v is %+v, want %+v", i, receipts[i], got, want)
			}
			for j, h := range want.Headers {
				if got.Headers[j].Key != h.Name || !same(got.Headers[j].Value, h.Value) {
					t.Fatalf("record %d has header %+v, want %+v", i, got.Headers[j], h)
				}
			}
			if partition := token.Index(l.partitions, token.Of(want.Key)); len(want.Key) > 0 && int(receipts[i].Partition) != partition {
				t.Fatalf("key %q is in partition %d of %d, brokers say %d", want.Key, receipts[i].Partition, l.partitions, partition)
			}
		}
	})
}

func same(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }

//go:build cluster

package cluster

import (
	"bufio"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/codec/codectest"
	"github.com/skeinmq/skein/test/harness"
)

// drain polls until a response is empty, acknowledging each one, and returns "offset=value" pairs.
func (k *keyedTopic) drain(t *testing.T, consumer, accept string) (got []string) {
	for ack := "none"; ; {
		r, err := k.broker.Do("POST", harness.ConsumePort, "/v1/consumer/poll?maxRecords=7&consumerId="+consumer+"&ack="+ack, nil, "Accept", accept)
		check(t, err)
		if r.Status == http.StatusNoContent {
			return got
		}
		ack = r.Header.Get("Skein-Poll-Id")
		switch accept {
		case codec.BinaryType:
			for _, item := range codectest.ParseBinary(t, []byte(r.Body)) {
				for i, v := range item.Values {
					got = append(got, offsetValue(item.Start+int64(i), []byte(v)))
				}
			}
		case codec.BatchType:
			for _, item := range codectest.ParseBatches(t, []byte(r.Body)) {
				got = append(got, fmt.Sprintf("[%d,%d)", item.First, item.Next))
			}
		default:
			var items []struct {
				StartOffset json.Number
				Values      []json.RawMessage
				Records     []harness.Record
			}
			check(t, json.Unmarshal([]byte(r.Body), &items))
			for _, item := range items {
				start, _ := item.StartOffset.Int64()
				for i, v := range item.Values {
					got = append(got, offsetValue(start+int64(i), v))
				}
				for _, r := range item.Records {
					got = append(got, offsetValue(r.Offset, r.Value))
				}
			}
		}
	}
}

func TestCompactionReaders(t *testing.T) {
	t.Parallel()
	k := startKeyedTopic(t)
	b := k.broker
	// Offset 0 will survive, 1 will be removed from the same batch, and 30 with its whole batch.
	retries := []struct{ group, accept, want string }{{"nack-json", codec.RecordsType, "0=0"}, {"nack-batch", codec.BatchType, "[0,1)"}}
	for _, r := range retries {
		b.Register(t, r.group, r.group, "table")
		_, id, err := b.Poll(r.group, "maxRecords=1000")
		check(t, err)
		b.Must(t, 204, "POST", harness.ConsumePort, "/v1/consumer/nack?consumerId="+r.group+"&ack="+id, `{"delay":"1ms","records":[
			{"topic":"table","partition":0,"offset":0},{"topic":"table","partition":0,"offset":1},{"topic":"table","partition":0,"offset":30}]}`)
		b.Must(t, 204, "POST", harness.ConsumePort, "/v1/consumer/commit?consumerId="+r.group+"&ack="+id, "")
	}
	k.compact(t)

	for _, r := range retries {
		t.Run(r.group, func(t *testing.T) {
			if got := k.drain(t, r.group, r.accept); !slices.Equal(got, []string{r.want}) {
				t.Errorf("retries = %v, want %s", got, r.want)
			}
			k.awaitNoLag(t, r.group)
		})
	}
	for group, accept := range map[string]string{"json": codec.JSONType, "records": codec.RecordsType, "binary": codec.BinaryType} {
		t.Run(group, func(t *testing.T) {
			k := *k
			if accept == codec.BinaryType { // cannot represent null
				k.survivors = slices.DeleteFunc(slices.Clone(k.survivors), func(s string) bool { return strings.HasSuffix(s, "null") })
			}
			b.Register(t, group, group, "table")
			k.expect(t, k.drain(t, group, accept))
			k.awaitNoLag(t, group)
		})
	}
	for name, query := range map[string]string{"SSE": "", "SSE group": "&group=sse&consumerId=sse"} {
		t.Run(name, func(t *testing.T) {
			r, err := (&http.Client{Timeout: 20 * time.Second}).Get(b.URL(harness.ConsumePort, "/v1/topic/table/stream?from=earliest"+query))
			check(t, err)
			defer r.Body.Close()
			var got []string
			eventID := ""
			for lines := bufio.NewScanner(r.Body); lines.Scan(); {
				if lines.Text() == "" && len(got) == len(k.survivors) {
					break
				}
				if id, ok := strings.CutPrefix(lines.Text(), "id: "); ok {
					eventID = id
				}
				var record harness.Record
				if data, ok := strings.CutPrefix(lines.Text(), "data:"); ok && json.Unmarshal([]byte(data), &record) == nil && record.Key != nil {
					got = append(got, offsetValue(record.Offset, record.Value))
				}
			}
			if k.expect(t, got); query != "" {
				b.Must(t, 204, "POST", harness.AdminPort, "/v1/consumer/commit?consumerId=sse&ack="+eventID, "")
				k.awaitNoLag(t, "sse")
			}
		})
	}
	t.Run("CLI", func(t *testing.T) {
		for _, flags := range [][]string{nil, {"--group", "cli", "--num", fmt.Sprint(len(k.survivors))}} {
			out, _ := command(t, b, append([]string{"consume", "table", "--from", "earliest", "--json"}, flags...)...)
			var got []string
			for line := range strings.Lines(out) {
				if r := (harness.Record{}); json.Unmarshal([]byte(line), &r) == nil {
					got = append(got, offsetValue(r.Offset, r.Value))
				}
			}
			k.expect(t, got)
		}
		k.awaitNoLag(t, "cli")
	})
}

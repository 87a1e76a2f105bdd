//go:build integration

package feeds

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"
)

// topic is the model of a topic. Its logs may be used only while writes are paused.
type topic struct {
	name        string // also of the user who may read it
	isCompacted bool
	logs        []*partitionLog
}

// partitionLog has every record that was ever written to a partition, in order.
type partitionLog struct {
	records []*record
	start   int64 // the records before it may have been removed
}

type recordState string

const (
	committed   recordState = "committed"
	uncommitted recordState = "uncommitted"
	aborted     recordState = "aborted"
	superseded  recordState = "superseded" // committed, but compaction may have removed it
)

type record struct {
	serial    int64 // counts the records in the order in which they were made
	partition int
	offset    int64
	key       string // empty for none
	headers   []header
	value     string
	state     recordState
}

func (r *record) String() string {
	return fmt.Sprintf("%d/%d (%s, key %q, headers %q, %d bytes)", r.partition, r.offset, r.state, r.key, r.headers, len(r.value))
}

// newRecord returns a record whose value is JSON, text or binary, and has a little more than size bytes.
func (w *world) newRecord(rng *rand.Rand, t *topic, partition, size int) *record {
	r := &record{serial: w.serial.Add(1), partition: partition, state: committed}
	if t.isCompacted || rng.IntN(8) > 0 {
		r.key = pick(rng, keys)
	}
	for range rng.IntN(4) {
		r.headers = append(r.headers, pick(rng, headers))
	}
	format := pick(rng, []string{`{"n": %d, "padding": "%s"}`, "%d\n\ndata: %s", "\xff%d%s"})
	r.value = fmt.Sprintf(format, r.serial, strings.Repeat("x", size))
	return r
}

func (t *topic) growTo(partitions int) {
	for len(t.logs) < partitions {
		t.logs = append(t.logs, &partitionLog{})
	}
}

func (t *topic) add(records []*record) {
	for _, r := range records {
		log := t.logs[r.partition]
		log.records = append(log.records, r)
	}
}

// between returns the records in [from, to).
func (l *partitionLog) between(from, to int64) []*record {
	index := func(offset int64) int {
		i, _ := slices.BinarySearchFunc(l.records, offset, func(r *record, offset int64) int { return cmp.Compare(r.offset, offset) })
		return i
	}
	return l.records[index(from):index(max(from, to))]
}

// stableEnd returns the offset after the last record that no open transaction holds back.
func (l *partitionLog) stableEnd() (end int64) {
	for _, r := range l.records {
		if r.state == uncommitted {
			break
		}
		end = r.offset + 1
	}
	return end
}

// markSuperseded marks the records that compaction may have removed.
func (l *partitionLog) markSuperseded() {
	latest := map[string]*record{}
	for _, r := range l.records {
		if r.state != committed {
			continue
		}
		if earlier := latest[r.key]; earlier != nil {
			earlier.state = superseded
		}
		latest[r.key] = r
	}
}

// content is the part of a JSON record that its writer chooses.
type content struct {
	Key     any      `json:"key"`
	Headers [][2]any `json:"headers"`
	Value   any      `json:"value"`
	Text    bool     `json:"text,omitempty"`
}

// content returns the record as a stream shows it. The raw form also produces it byte for byte.
func (r *record) content(raw bool) content {
	c := content{Headers: [][2]any{}}
	if r.key != "" {
		c.Key = textOrBase64(r.key)
	}
	for _, h := range r.headers {
		c.Headers = append(c.Headers, [2]any{h.name, textOrBase64(h.value)})
	}
	if !raw && json.Unmarshal([]byte(r.value), &c.Value) == nil {
		return c
	}
	c.Value = textOrBase64(r.value)
	c.Text = utf8.ValidString(r.value)
	return c
}

func (c content) equals(other content) bool { return reflect.DeepEqual(c, other) }

func textOrBase64(s string) any {
	if utf8.ValidString(s) {
		return s
	}
	return map[string]any{"$base64": base64.StdEncoding.EncodeToString([]byte(s))}
}

package sse

import (
	"strconv"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
)

type textOutput struct{ strings.Builder }

func (*textOutput) Start() {}

func (*textOutput) Flush() error { return nil }

func (o *textOutput) Send(head, tail []byte) error {
	o.Write(head)
	o.Write(tail)
	return nil
}

func TestFraming(t *testing.T) {
	large := strings.Repeat("x", bufferSize)
	events := "data: small\nid: 2\n\n" +
		"data: " + large + "\nid: 3\n\n" +
		"event: skipped\n" + `data: {"topic":"t","partition":0,"from":3,"to":9,"reason":"removed"}` + "\nid: 4\n\n" +
		":\n\n"
	for resumable, opening := range map[bool]string{
		true:  "retry: 1000\nevent: position\ndata: {}\nid: 1\n\n",
		false: "retry: 1000\nid: 1\n\n",
	} {
		var out textOutput
		var lastID int64
		nextID := func(b []byte) []byte {
			lastID++
			return strconv.AppendInt(b, lastID, 10)
		}
		w := NewWriter(&out)
		w.Resumable = resumable
		for _, err := range []error{
			w.Open(nextID, func(int) {}, false),
			w.Record([]byte("small")),
			w.Record([]byte(large)),
			w.Skipped(core.LostRange{Topic: "t", From: 3, To: 9}, "removed"),
			w.Comment(""),
		} {
			if err != nil {
				t.Fatal(err)
			}
		}
		if out.String() != opening+events {
			t.Errorf("resumable=%t: got %q", resumable, strings.ReplaceAll(out.String(), large, "LARGE"))
		}
	}
}

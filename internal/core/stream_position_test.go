package core

import (
	"math"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

func TestStreamIDs(t *testing.T) {
	topic := [4]byte{0xde, 0xad, 0xbe, 0xef}
	for _, c := range []struct {
		name string
		id   StreamPosition
		text string
	}{
		{"three partitions", StreamPosition{Topic: topic, Partitions: []PartitionPosition{{0, 0}, {1, 300}, {11, math.MaxInt64}}}, "Ad6tvu8DAAAArAIJ__________9_"},
		{"no partitions", StreamPosition{Topic: topic, Partitions: []PartitionPosition{}}, "Ad6tvu8A"},
	} {
		if got := c.id.String(); got != c.text {
			t.Errorf("%s: %s, want %s", c.name, got, c.text)
		}
		back, err := ParseStreamPosition(c.text)
		if err != nil || back.String() != c.text || len(back.Partitions) != len(c.id.Partitions) {
			t.Errorf("%s: %+v, %v", c.name, back, err)
		}
	}
	for name, text := range map[string]string{
		"nothing": "", "not base64": "Ad6tvu8D*", "padding": "Ad6tvu8BAAA=", "another version": "A96tvu8AAA", "cut": "Ad6tvu8DAAAArAI",
		"more behind": "Ad6tvu8AAA", "a long number": "Ad6tvu8BAIAA", "too many": "Ad6tvu_______w8", "very long": strings.Repeat("A", maxStreamID+1),
	} {
		if id, err := ParseStreamPosition(text); err == nil {
			t.Errorf("%s: %+v", name, id)
		}
	}
}

func FuzzStreamID(f *testing.F) {
	f.Add("Ad6tvu8DAAAArAIJ__________9_")
	f.Fuzz(func(t *testing.T, text string) {
		id, err := ParseStreamPosition(text)
		if err != nil {
			return
		}
		if id.String() != text {
			t.Errorf("%q reads as %+v, which is %q", text, id, id.String())
		}
		before := topology.Partition(-1)
		for _, p := range id.Partitions {
			if p.Partition <= before || p.Next < 0 {
				t.Errorf("%q: %+v", text, id.Partitions)
			}
			before = p.Partition
		}
	})
}

package source

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/twmb/franz-go/pkg/kadm"
)

func TestPartialExportIsNotReturned(t *testing.T) {
	first := &manifest.Export{Buckets: []manifest.Bucket{{Index: 1, Digest: "a"}}, Next: 2, Coverage: "same"}
	for name, c := range map[string]struct {
		second     *manifest.Export
		isComplete bool
	}{
		"complete":       {&manifest.Export{Next: manifest.ExportBuckets, Coverage: "same"}, true},
		"cut off":        {nil, false},
		"empty object":   {&manifest.Export{}, false},
		"other coverage": {&manifest.Export{Next: manifest.ExportBuckets, Coverage: "other"}, false},
		"stray bucket":   {&manifest.Export{Next: manifest.ExportBuckets, Coverage: "same", Buckets: []manifest.Bucket{{Index: 999}}}, false},
	} {
		var part exportCopy
		export, err := part.refresh(manifest.ExportRequest{}, func(r manifest.ExportRequest) (*manifest.Export, error) {
			switch {
			case r.From == 0:
				return first, nil
			case c.second == nil:
				return nil, errors.New("connection lost")
			}
			return c.second, nil
		})
		if (err == nil) != c.isComplete || (export != nil) != c.isComplete {
			t.Errorf("%s: export %v, error %v", name, export != nil, err)
		}
		if part.digests(0)[1] != "a" {
			t.Errorf("%s: the next attempt would fetch the first page again", name)
		}
	}
}

func TestRequestsFitWithTheMostTopics(t *testing.T) {
	const maxBody = 64 << 10
	var names []string
	for i := range 20_000 {
		names = append(names, fmt.Sprint(i, strings.Repeat("x", i%245)))
	}
	lists := splitNames(names, maxSelectionBytes)
	if !slices.Equal(slices.Concat(lists...), names) {
		t.Fatal("the lists do not have all names")
	}
	longest := selection(lists[0])
	r := manifest.ExportRequest{Part: manifest.ExportGroups, Topics: longest, Groups: longest, Have: map[int]string{}}
	for i := range manifest.ExportBuckets {
		r.Have[i] = strings.Repeat("d", 16)
	}
	if body, _ := json.Marshal(r); len(body) > maxBody || longest == nil || selection(names) != nil {
		t.Errorf("a request for an export has %d bytes", len(body))
	}
}

func TestConfigsAreReadUntilTheirRevisionIsSettled(t *testing.T) {
	var cache configCache
	for i, step := range []struct {
		revision string
		isRead   bool
	}{{"a", true}, {"a", true}, {"a", false}, {"b", true}, {"b", true}, {"b", false}, {"", true}, {"", true}, {"", true}, {"b", true}} {
		revisions := map[string]string{"t": step.revision}
		current, stale := cache.find([]string{"t"}, revisions)
		if (len(stale) == 1) != step.isRead {
			t.Fatalf("step %d: reads %q", i, stale)
		}
		if step.isRead {
			cache.store(kadm.ResourceConfigs{{Name: "t", Configs: []kadm.Config{{Key: "k", Value: &step.revision}, {Key: "null"}}}}, revisions)
		} else if configs := current[0].Configs; *configs[0].Value != step.revision || configs[1].Value != nil {
			t.Fatalf("step %d: cached %+v", i, configs)
		}
	}
}

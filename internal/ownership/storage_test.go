package ownership

import (
	"maps"
	"os"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// Combining two Persists has the same result as applying them in order.
func TestPersistThen(t *testing.T) {
	key := rapid.SampledFrom([]string{"a", "b", "c"})
	draw := func(t *rapid.T, name string) Persist {
		var p Persist
		used := map[string]bool{}
		for _, k := range rapid.SliceOfDistinct(key, rapid.ID[string]).Draw(t, name) {
			used[k] = true
			if rapid.Bool().Draw(t, "delete") {
				p.Dels = append(p.Dels, []byte(k))
			} else {
				p.Puts = append(p.Puts, KV{[]byte(k), []byte(rapid.StringN(1, 2, 2).Draw(t, "value"))})
			}
		}
		return p
	}
	apply := func(kept map[string]string, p Persist) map[string]string {
		kept = maps.Clone(kept)
		for _, k := range p.Dels {
			delete(kept, string(k))
		}
		for _, kv := range p.Puts {
			kept[string(kv.Key)] = string(kv.Value)
		}
		return kept
	}
	rapid.Check(t, func(t *rapid.T) {
		before := map[string]string{"a": "old", "b": "old"}
		p, q := draw(t, "first"), draw(t, "second")
		if one, two := apply(before, p.then(q)), apply(apply(before, p), q); !maps.Equal(one, two) {
			t.Fatalf("%v as one change, %v one after the other", one, two)
		}
		both := p.then(q)
		seen := map[string]bool{}
		for _, kv := range both.Puts {
			seen[string(kv.Key)] = true
		}
		for _, k := range both.Dels {
			if seen[string(k)] {
				t.Fatalf("%q is both written and deleted: the order would matter", k)
			}
		}
	})
}

// docs/internals/formats.md names each key of the database of this package.
func TestTheKeysAreOnThePage(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/formats.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{clusterKey, sizeKey, rejectedKey, diskPrefix, decisionPrefix, endsPrefix, promisePrefix, acceptedPrefix, importsPrefix} {
		if !strings.Contains(string(page), "| `"+key+"`") {
			t.Errorf("docs/internals/formats.md lacks the key %s", key)
		}
	}
}

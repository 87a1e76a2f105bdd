package subjects

import (
	"hash/maphash"
	"iter"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core"
)

const tableBuckets = 512

var tableSeed = maphash.MakeSeed()

// table is a map whose clones share the buckets that they have not changed, so a clone and a change
// cost about the same at any size. The zero value is empty. A table must not change while its clone
// is in use.
type table[K comparable, V any] struct {
	buckets [tableBuckets]map[K]V
	owned   [tableBuckets]bool // the bucket belongs to no earlier table
	size    int
}

func (t *table[K, V]) clone() *table[K, V] { return &table[K, V]{buckets: t.buckets, size: t.size} }

func (t *table[K, V]) lookup(key K) (V, bool) {
	v, ok := t.buckets[maphash.Comparable(tableSeed, key)%tableBuckets][key]
	return v, ok
}

func (t *table[K, V]) get(key K) V {
	v, _ := t.lookup(key)
	return v
}

// set stores v, or removes the key unless keep is set.
func (t *table[K, V]) set(key K, v V, keep bool) {
	i := maphash.Comparable(tableSeed, key) % tableBuckets
	if !t.owned[i] {
		shared := t.buckets[i]
		t.buckets[i], t.owned[i] = make(map[K]V, len(shared)+1), true
		maps.Copy(t.buckets[i], shared)
	}
	t.size -= len(t.buckets[i])
	if keep {
		t.buckets[i][key] = v
	} else {
		delete(t.buckets[i], key)
	}
	t.size += len(t.buckets[i])
}

// all yields the entries in no particular order.
func (t *table[K, V]) all() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		for _, bucket := range &t.buckets {
			for key, v := range bucket {
				if !yield(key, v) {
					return
				}
			}
		}
	}
}

// indexKey is a property by which a State finds versions.
type indexKey struct {
	kind   indexKind
	number int32
	text   string
}

type indexKind uint8

const (
	byID        indexKind = iota // number
	byGUID                       // text
	byIdentity                   // text
	byReference                  // text and number are the subject and the version
)

func keysOf(v *core.SchemaVersion) []indexKey {
	keys := []indexKey{{byID, v.ID, ""}, {byGUID, 0, v.EffectiveGUID()}, {byIdentity, 0, v.Identity}}
	for _, r := range v.References {
		if key := (indexKey{byReference, r.Version, r.Subject}); !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// versionList is an immutable list. Unlike a shared slice, it grows without being copied.
type versionList struct {
	version *core.SchemaVersion
	next    *versionList
}

func (l *versionList) without(v *core.SchemaVersion) *versionList {
	var before []*core.SchemaVersion
	for ; l.version != v; l = l.next {
		before = append(before, l.version)
	}
	l = l.next
	for _, other := range before {
		l = &versionList{other, l}
	}
	return l
}

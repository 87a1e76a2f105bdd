package memfs

import (
	"maps"
	"math/rand/v2"
	"slices"
)

// Clone copies the disk as it is seen, all of it durable, with its KVs in the order they were made: a backup that is put
// back later (O12). The copy draws its chance from seed.
func (f *FS) Clone(seed uint64) (*FS, []*KV) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := &FS{rng: rand.New(rand.NewPCG(seed, 0)), root: f.root.clone(), capacity: f.capacity, used: f.used, boot: f.boot, directBlock: f.directBlock}
	for _, kv := range f.kvs {
		c.kvs = append(c.kvs, &KV{fs: c, seen: maps.Clone(kv.seen), durable: maps.Clone(kv.seen)})
	}
	return c, slices.Clone(c.kvs)
}

func (d *node) clone() *node {
	if !d.isDir {
		return &node{data: slices.Clone(d.data), durable: slices.Clone(d.data)}
	}
	c := newDir()
	for _, name := range sortedKeys(d.children) {
		n := d.children[name].clone()
		c.children[name], c.stable[name] = n, n
	}
	return c
}

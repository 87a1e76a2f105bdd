// Package pages encodes tables of log states and decided ends, for peers and for storage (O18).
//
// Replicas agree on every log that was not written recently, so they need not send it:
//
//  1. A replica caches the pages of its log states when it seals.
//  2. A promise, accept or commit carries only the hash of each page.
//  3. A receiver that lacks pages names them, and the call is repeated once with those in full.
//
// A table is restored completely or not at all, and losing the cache costs only a retransmission.
// Sending each decision as a difference from its predecessor instead would make new replicas,
// splits, joins and recovery depend on a chain of earlier decisions.
package pages

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/skeinmq/skein/internal/base/binread"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// HashSize is the size of a Hash in bytes.
	HashSize = 16
	// EndsPerPart is how many log ends one stored value holds: at most about 80 KiB.
	EndsPerPart = 400

	// maxCachedPages bounds the page cache, in bytes. It holds the ends of millions of logs.
	maxCachedPages = 32 << 20
	// maxRecentTables allows for the states and ends of several ranges that fail over together.
	maxRecentTables = 8
)

// Hash identifies a page.
type Hash [HashSize]byte

// Missing is the error for a table with unknown pages. It holds their hashes, concatenated.
type Missing []byte

func (Missing) Error() string { return "pages of log ends are missing" }

// Has reports whether a page is missing.
func (m Missing) Has(h Hash) bool { return bytes.Contains(m, h[:]) }

// All selects every page.
func All(Hash) bool { return true }

// MissingIn returns the hashes of the pages whose absence caused err, if any.
func MissingIn(err error) (missing Missing) {
	errors.As(err, &missing)
	return missing
}

// Cache holds recently seen pages by hash. The zero value is empty.
type Cache struct {
	pages  map[Hash][]byte
	bytes  int
	recent []*pagedTable
}

// pagedTable is a table with its encodings. A ballot sends, receives and stores the same table
// several times, but converts it only once.
type pagedTable struct {
	list   any // as in Table
	pages  [][]byte
	hashes []Hash
	parts  [][]byte // the stored encoding; nil until Parts needs it
}

func (c *Cache) remember(p *pagedTable) {
	c.recent = append(c.recent[max(0, len(c.recent)+1-maxRecentTables):], p)
}

// sameSlice reports whether a and b are the same non-empty []T.
func sameSlice[T any](a, b any) bool {
	x, _ := a.([]T)
	y, _ := b.([]T)
	return len(x) > 0 && len(x) == len(y) && &x[0] == &y[0]
}

func (c *Cache) add(page []byte) Hash {
	sum := sha256.Sum256(page)
	h := Hash(sum[:])
	if c.pages == nil || c.bytes > maxCachedPages {
		*c = Cache{pages: map[Hash][]byte{}}
	}
	if c.pages[h] == nil {
		c.pages[h] = slices.Clone(page)
		c.bytes += len(page)
	}
	return h
}

// Add caches the pages of a table.
func (c *Cache) Add(t Table) { c.addTable(t) }

// Parts returns the stored encoding of ends, in parts of EndsPerPart rows.
func (c *Cache) Parts(ends []topology.LogEnd) [][]byte {
	t := c.addTable(Ends(ends))
	if t.parts == nil {
		for part := range slices.Chunk(ends, EndsPerPart) {
			t.parts = append(t.parts, slices.Concat(Ends(part).encode()...))
		}
	}
	return t.parts
}

func (c *Cache) addTable(t Table) *pagedTable {
	for _, p := range c.recent {
		if sameSlice[topology.LogState](p.list, t.list) || sameSlice[topology.LogEnd](p.list, t.list) {
			return p
		}
	}
	p := &pagedTable{list: t.list, pages: t.encode()}
	for _, page := range p.pages {
		p.hashes = append(p.hashes, c.add(page))
	}
	c.remember(p)
	return p
}

// Pack encodes a table for a peer: the row count, and for each page either its size and rows or,
// unless full selects it, size 0 and its hash.
func (c *Cache) Pack(t Table, full func(Hash) bool) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(t.len))
	p := c.addTable(t)
	for i, page := range p.pages {
		if h := p.hashes[i]; full(h) {
			b = append(binary.BigEndian.AppendUint32(b, uint32(len(page))), page...)
		} else {
			b = append(binary.BigEndian.AppendUint32(b, 0), h[:]...)
		}
	}
	return b
}

// UnpackStates and UnpackEnds reverse Pack. They return Missing if the cache lacks a page that was
// not sent. The result is shared and must not be modified.
func (c *Cache) UnpackStates(b []byte) ([]topology.LogState, error) { return unpack(c, b, asState) }
func (c *Cache) UnpackEnds(b []byte) ([]topology.LogEnd, error)     { return unpack(c, b, asEnd) }

func unpack[T any](c *Cache, packed []byte, convert func(topology.LogState) T) ([]T, error) {
	const maxPages = 2 * 256 // a joint promise holds two sorted tables
	in := binread.BigEndian{Rest: packed}
	count := int(in.Uint32())
	var pages [][]byte
	var hashes []Hash
	var missing Missing
	for len(in.Rest) > 0 && !in.Failed && len(pages) < maxPages {
		var h Hash
		if size := in.Count(1); size > 0 {
			h = c.add(in.Bytes(size))
		} else {
			copy(h[:], in.Bytes(HashSize))
		}
		hashes = append(hashes, h)
		if pages = append(pages, c.pages[h]); c.pages[h] == nil {
			missing = append(missing, h[:]...)
		}
	}
	if in.Failed || len(in.Rest) > 0 {
		return nil, errMalformedRows
	}
	if missing != nil {
		return nil, missing
	}
	for _, p := range c.recent {
		if list, ok := p.list.([]T); ok && len(list) == count && slices.Equal(p.hashes, hashes) {
			return list, nil
		}
	}
	list, err := decodeRows(slices.Concat(pages...), count, convert)
	if err != nil || len(list) != count {
		return nil, errMalformedRows
	}
	c.remember(&pagedTable{list: list, pages: pages, hashes: hashes})
	return list, nil
}

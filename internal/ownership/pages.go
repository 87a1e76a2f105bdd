package ownership

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/skeinmq/skein/internal/cursor"
	"github.com/skeinmq/skein/internal/topology"
)

const (
	hashSize = 16

	// maxCachedPages bounds the page cache, in bytes. It holds the ends of millions of logs.
	maxCachedPages = 32 << 20
	// maxRecentTables allows for the states and ends of several ranges that fail over together.
	maxRecentTables = 8
)

type pageHash [hashSize]byte

// missingPages is the error for a table with unknown pages. It holds their hashes, concatenated.
type missingPages []byte

func (missingPages) Error() string { return "pages of log ends are missing" }

func (m missingPages) has(h pageHash) bool { return bytes.Contains(m, h[:]) }

func allPages(pageHash) bool { return true }

// missingIn returns the hashes of the pages whose absence caused err, if any.
func missingIn(err error) (missing missingPages) {
	errors.As(err, &missing)
	return missing
}

// pageCache holds recently seen pages by hash. Losing a page only costs sending it again.
type pageCache struct {
	pages  map[pageHash][]byte
	bytes  int
	recent []*pagedTable
}

// pagedTable is a table with its encodings. A ballot sends, receives and stores the same table
// several times, but converts it only once.
type pagedTable struct {
	list   any // as in table
	pages  [][]byte
	hashes []pageHash
	parts  [][]byte // the stored encoding; nil until endParts needs it
}

func (c *pageCache) remember(p *pagedTable) {
	c.recent = append(c.recent[max(0, len(c.recent)+1-maxRecentTables):], p)
}

// sameSlice reports whether a and b are the same non-empty []T.
func sameSlice[T any](a, b any) bool {
	x, _ := a.([]T)
	y, _ := b.([]T)
	return len(x) > 0 && len(x) == len(y) && &x[0] == &y[0]
}

func (c *pageCache) add(page []byte) pageHash {
	sum := sha256.Sum256(page)
	h := pageHash(sum[:])
	if c.pages == nil || c.bytes > maxCachedPages {
		*c = pageCache{pages: map[pageHash][]byte{}}
	}
	if c.pages[h] == nil {
		c.pages[h] = slices.Clone(page)
		c.bytes += len(page)
	}
	return h
}

func (c *pageCache) addTable(t table) *pagedTable {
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

// pack encodes a table for a peer: the row count, and for each page either its size and rows or,
// unless full selects it, size 0 and its hash.
func (c *pageCache) pack(t table, full func(pageHash) bool) []byte {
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

// unpack reverses pack. It returns missingPages if the cache lacks a page that was not sent. The
// result is shared and must not be modified.
func unpack[T any](c *pageCache, packed []byte, convert func(topology.LogState) T) ([]T, error) {
	const maxPages = 2 * 256 // a joint promise holds two sorted tables
	in := cursor.BigEndian{Rest: packed}
	count := int(in.Uint32())
	var pages [][]byte
	var hashes []pageHash
	var missing missingPages
	for len(in.Rest) > 0 && !in.Failed && len(pages) < maxPages {
		var h pageHash
		if size := in.Count(1); size > 0 {
			h = c.add(in.Bytes(size))
		} else {
			copy(h[:], in.Bytes(hashSize))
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

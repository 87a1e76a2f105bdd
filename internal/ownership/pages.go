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
	pages map[pageHash][]byte
	bytes int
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

func (c *pageCache) addTable(t table) {
	for _, page := range t.encode() {
		c.add(page)
	}
}

// pack encodes a table for a peer: the row count, and for each page either its size and rows or,
// unless full selects it, size 0 and its hash.
func (c *pageCache) pack(t table, full func(pageHash) bool) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(t.len))
	for _, page := range t.encode() {
		if h := c.add(page); full(h) {
			b = append(binary.BigEndian.AppendUint32(b, uint32(len(page))), page...)
		} else {
			b = append(binary.BigEndian.AppendUint32(b, 0), h[:]...)
		}
	}
	return b
}

// unpack reverses pack. It returns missingPages if the cache lacks a page that was not sent.
func unpack[T any](c *pageCache, packed []byte, convert func(topology.LogState) T) ([]T, error) {
	const maxPages = 2 * 256 // a joint promise holds two sorted tables
	in := cursor.BigEndian{Rest: packed}
	count := int(in.Uint32())
	var pages [][]byte
	var missing missingPages
	for len(in.Rest) > 0 && !in.Failed && len(pages) < maxPages {
		var h pageHash
		if size := in.Count(1); size > 0 {
			h = c.add(in.Bytes(size))
		} else {
			copy(h[:], in.Bytes(hashSize))
		}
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
	list, err := decodeRows(slices.Concat(pages...), count, convert)
	if err != nil || len(list) != count {
		return nil, errMalformedRows
	}
	return list, nil
}

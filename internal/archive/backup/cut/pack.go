package cut

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/crc32c"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// packBytes is the size at which a Packer begins another pack.
const packBytes = 8 << 20

// An Extent is the part of a pack that holds one log's records below Next and above those of the
// previous extent. It consists of batches and a checksum.
type Extent struct {
	Pack string          `json:"pack"` // <time of the cut in ms>-<broker>-<number>
	Pos  int64           `json:"pos"`
	Size int64           `json:"size"`
	Next topology.Offset `json:"next"`
}

// PacksPrefix returns what precedes the name of a pack in its key.
func PacksPrefix(cluster string) string { return "packs/" + cluster + "/" }

// extentChecksum covers the header fields that a batch's own checksum omits, and the log's id.
func extentChecksum(log topology.LogID, batches []byte) uint32 {
	return crc32c.Checksum(batches) ^ crc32c.Checksum([]byte(log.String()))
}

// A Packer writes one broker's packs for one cut.
type Packer struct {
	store   objectstore.Store
	cluster string
	stem    string
	packs   int // written so far
	buf     []byte
	begin   int // of the open extent in buf

	Bytes int64 // written so far
}

// NewPacker returns a Packer for the cut with the given time.
func NewPacker(store objectstore.Store, cluster string, at time.Time, broker topology.Ordinal) *Packer {
	return &Packer{store: store, cluster: cluster, stem: fmt.Sprintf("%d-%d-", at.UnixMilli(), broker)}
}

func (p *Packer) name() string { return p.stem + strconv.Itoa(p.packs) }

// Add copies a batch, which is no marker, to the open extent as an ordinary batch.
func (p *Packer) Add(h recordbatch.Header, batch []byte) {
	if n := len(p.buf); n+len(batch) > cap(p.buf) && n < packBytes/2 {
		p.buf = slices.Grow(p.buf, n+len(batch)) // append grows by a quarter, and leaves four times the pack as garbage
	}
	if p.buf = append(p.buf, batch...); h.Transactional() {
		recordbatch.ClearTransactional(h, p.buf[len(p.buf)-len(batch):])
	}
}

// Full reports whether the caller should end the extent and call Flush.
func (p *Packer) Full() bool { return len(p.buf) >= packBytes }

// Discard empties the open extent.
func (p *Packer) Discard() { p.buf = p.buf[:p.begin] }

// EndExtent ends the open extent at the offset next, and appends it to extents unless it is empty.
func (p *Packer) EndExtent(extents []Extent, log topology.LogID, next topology.Offset) []Extent {
	if len(p.buf) == p.begin {
		return extents
	}
	p.buf = binary.BigEndian.AppendUint32(p.buf, extentChecksum(log, p.buf[p.begin:]))
	e := Extent{Pack: p.name(), Pos: int64(p.begin), Size: int64(len(p.buf) - p.begin), Next: next}
	p.begin = len(p.buf)
	return append(extents, e)
}

// Flush uploads the extents that have ended. No extent may be open.
func (p *Packer) Flush(ctx context.Context) error {
	if len(p.buf) == 0 {
		return nil
	}
	if err := p.store.Put(ctx, PacksPrefix(p.cluster)+p.name(), p.buf); err != nil {
		return err
	}
	p.packs, p.Bytes, p.buf, p.begin = p.packs+1, p.Bytes+int64(len(p.buf)), p.buf[:0], 0
	return nil
}

// Pack is a stored pack.
type Pack struct {
	Key, Name string
	Time      time.Time // of the cut that it was written for
	Bytes     int64
}

// ListPacks returns the packs of a cluster. It ignores keys that no broker wrote.
func ListPacks(ctx context.Context, store objectstore.Store, cluster string) ([]Pack, error) {
	return listPacks(ctx, store, cluster, "")
}

// Packs returns the names of the packs that c refers to.
func (c *Cut) Packs() map[string]bool {
	names := map[string]bool{}
	for _, l := range c.Logs {
		for _, e := range l.Extents {
			names[e.Pack] = true
		}
	}
	return names
}

// checkNewPacks returns an error unless the store has the packs that were written for c. Their brokers
// may have used another store, such as a directory that is not shared.
func (c *Cut) checkNewPacks(ctx context.Context, store objectstore.Store) error {
	stem, missing := fmt.Sprintf("%d-", c.Time.UnixMilli()), c.Packs()
	if maps.DeleteFunc(missing, func(name string, _ bool) bool { return !strings.HasPrefix(name, stem) }); len(missing) == 0 {
		return nil
	}
	packs, err := listPacks(ctx, store, c.Cluster, stem)
	if err != nil {
		return err
	}
	for _, p := range packs {
		delete(missing, p.Name)
	}
	for name := range missing {
		return fmt.Errorf("%s%s was uploaded but is not listed; all brokers must use the same store", PacksPrefix(c.Cluster), name)
	}
	return nil
}

func listPacks(ctx context.Context, store objectstore.Store, cluster, stem string) (packs []Pack, _ error) {
	objects, err := store.List(ctx, PacksPrefix(cluster)+stem)
	for _, o := range objects {
		name := strings.TrimPrefix(o.Key, PacksPrefix(cluster))
		var ms, broker, number int64
		_, _ = fmt.Sscanf(name, "%d-%d-%d", &ms, &broker, &number) // the comparison rejects a failure
		if name == fmt.Sprintf("%d-%d-%d", ms, broker, number) {
			packs = append(packs, Pack{Key: o.Key, Name: name, Time: time.UnixMilli(ms).UTC(), Bytes: o.Size})
		}
	}
	return packs, err
}

// read downloads and verifies an extent of l, and visits its batches.
func (e Extent) read(ctx context.Context, store objectstore.Store, l Log, visit Visitor) error {
	key := PacksPrefix(l.cluster) + e.Pack
	if e.Pos < 0 || e.Size < crcBytes || e.Size > 2*packBytes+recordbatch.MaxSize {
		return fmt.Errorf("%s: %w: invalid extent of %d bytes at %d", key, ErrDamaged, e.Size, e.Pos)
	}
	bytes, err := store.Get(ctx, key, e.Pos, e.Size)
	if err != nil {
		return err
	}
	batches := bytes[:len(bytes)-crcBytes]
	if extentChecksum(l.LogID, batches) != binary.BigEndian.Uint32(bytes[len(batches):]) {
		return fmt.Errorf("%s: %w: the %d bytes at %d do not match their checksum", key, ErrDamaged, e.Size, e.Pos)
	}
	for len(batches) > 0 {
		h, err := recordbatch.Check(batches)
		if err != nil {
			return fmt.Errorf("%s: %w: %w", key, ErrDamaged, err)
		}
		if err := visit(h, batches[:h.Size():h.Size()]); err != nil {
			return err
		}
		batches = batches[h.Size():]
	}
	return nil
}

const crcBytes = 4

package topics

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// Keys of the view in localdb.
//
//	t/v/<name>             the live topic of that name, JSON of an entry
//	t/d/<id:16>            the record that deleted the topic of that id, JSON of an entry
//	t/a/<partition:2>      first offset of that partition of the log that is not applied:8
//	t/f/<partition:2>      the floor of that partition:8
//	t/k                    JSON of a departureRecord
//
// Integers are big-endian.
const (
	livePrefix    = "t/v/"
	deadPrefix    = "t/d/"
	appliedPrefix = "t/a/"
	floorPrefix   = "t/f/"
	departuresKey = "t/k"
)

func liveKey(name string) []byte { return append([]byte(livePrefix), name...) }

func deadKey(id uuid.UUID) []byte { return append([]byte(deadPrefix), id[:]...) }

func appliedKey(p topology.Partition) []byte {
	return binary.BigEndian.AppendUint16([]byte(appliedPrefix), uint16(p))
}

func floorKey(p topology.Partition) []byte {
	return binary.BigEndian.AppendUint16([]byte(floorPrefix), uint16(p))
}

func nameToken(name string) token.Token { return token.OfString(name) }

// decodeTopic reads the value of a record of the log or of the view. ErrInvalid if it is no topic.
func decodeTopic(value []byte) (topology.Topic, error) {
	var t topology.Topic
	if err := json.Unmarshal(value, &t); err != nil {
		return t, fmt.Errorf("%w topic metadata record: %w", topology.ErrInvalid, err)
	}
	if err := topology.CheckTopicName(t.Name, true); err != nil {
		return t, err
	}
	if t.ID == uuid.Nil || t.State != topology.TopicActive && t.State != topology.TopicDeleted {
		return t, fmt.Errorf("%w record of topic %q: id %s, state %q", topology.ErrInvalid, t.Name, t.ID, t.State)
	}
	if !t.Layout().Valid() {
		return t, fmt.Errorf("%w record of topic %q: %d partitions with layout %d", topology.ErrInvalid, t.Name, t.Partitions, t.Layout())
	}
	return t, topology.CheckPartitions(t.Partitions)
}

// effect is what a record does to the view.
type effect int

const (
	keep   effect = iota // nothing
	store                // the topic is made or changed
	remove               // the live topic of the name goes; its id is dead
	bury                 // the id is dead; the live topic of the name, if any, is another one
)

// judge is the rule of the package comment. live is the topic of that name, nil if there is none; dead says that the id
// of next was deleted before.
func judge(live *topology.Topic, dead bool, next topology.Topic) effect {
	switch {
	case dead:
		return keep
	case next.State == topology.TopicDeleted && live != nil && live.ID == next.ID:
		return remove
	case next.State == topology.TopicDeleted:
		return bury
	case live != nil && live.ID != next.ID:
		return keep
	default:
		return store
	}
}

// Load reads the view, applies the tail of the log that it does not hold yet, and drops data of deleted topics. Errors
// are those of localdb; what cannot be read in the log is reported and passed over, since the view may hold it. A broker
// that is not alone leaves that to the time when it leads.
func (c *Catalogue) Load(ctx context.Context) error {
	err := c.cfg.KV.Scan([]byte(livePrefix), func(key, value []byte) error {
		e, err := decodeEntry(value)
		if err != nil {
			return fmt.Errorf("view of topic %q: %w", key[len(livePrefix):], err)
		}
		c.of(e.Name).hash ^= e.hash()
		c.of(e.Name).highest = max(c.of(e.Name).highest, e.Next)
		c.setLive(e)
		return nil
	})
	if err != nil {
		return fmt.Errorf("read the topics: %w", err)
	}
	if err := errors.Join(c.loadDead(), c.loadDepartures()); err != nil {
		return err
	}
	for _, p := range c.partitions {
		if err := c.loadPartition(ctx, p); err != nil {
			return err
		}
	}
	c.dropDead()
	c.loaded.Store(true)
	c.log.Info().Int64("topics", c.count.Load()).Msg("topics loaded")
	return nil
}

func (c *Catalogue) loadPartition(ctx context.Context, p *partition) error {
	if err := p.lock(ctx); err != nil {
		return err
	}
	defer p.unlock()
	for offset, key := range map[*topology.Offset][]byte{&p.applied: appliedKey(p.id), &p.floor: floorKey(p.id)} {
		value, err := c.cfg.KV.Get(key)
		if err != nil {
			return fmt.Errorf("read the offsets of %s: %w", p.log(), err)
		}
		if len(value) == 8 {
			*offset = topology.Offset(binary.BigEndian.Uint64(value))
		}
	}
	p.floor = min(p.floor, p.applied) // shorten does not store the floor
	if c.alone() {
		c.shorten(p, c.cfg.Log.Info(p.log()).HighWatermark)
		return c.catchUp(ctx, p, true)
	}
	if err := c.catchUp(ctx, p, false); err != nil && ctx.Err() != nil {
		return err
	} // what is missing comes from others, or when this broker leads
	return nil
}

// shorten takes note that the log ends at end, below what the view holds: only a lost or damaged disk makes this. What the
// view holds stays, since data of its topics may be there; what the log will say counts more. The caller holds p.
func (c *Catalogue) shorten(p *partition, end topology.Offset) {
	if p.applied <= end && p.highest <= end {
		return
	}
	c.log.Error().Int32("partition", int32(p.id)).Int64("applied", int64(max(p.applied, p.highest))).
		Int64("highWatermark", int64(end)).Msg("topic metadata log ends before the applied offset")
	p.applied, p.highest, p.floor = min(p.applied, end), min(p.highest, end), min(p.floor, end)
	for _, e := range c.entriesOf(p) {
		if e.Next > end && e.State == topology.TopicActive {
			e.Next = 0
			c.setLive(e)
		}
	}
}

// errNotWhole means that this broker lacks a part of the log of topics that it needs now.
var errNotWhole = fmt.Errorf("this broker is still missing part of the topic metadata log: %w", topology.ErrUnavailable)

// catchUp applies what the log holds and the view does not. Unless the log is whole it stops with errNotWhole where records
// are that this broker lacks. The caller holds p.
func (c *Catalogue) catchUp(ctx context.Context, p *partition, whole bool) error {
	var dec recordbatch.Decoder
	for {
		info := c.cfg.Log.Info(p.log())
		if p.applied >= info.HighWatermark {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("read %s: %w", p.log(), err)
		}
		if p.applied < info.Start { // the log starts with a snapshot (T6)
			p.applied = info.Start
			continue
		}
		res, buf, err := c.cfg.Log.Read(p.log(), p.applied, 1<<20, p.buf)
		p.buf = buf
		if err != nil {
			return fmt.Errorf("read %s from %d: %w: %w", p.log(), p.applied, topology.ErrUnavailable, err)
		}
		next, lacks := res.Next, lacking(res)
		if !whole && len(lacks) > 0 {
			next = lacks[0].From
		}
		if err := c.applyRead(p, &dec, res, next); err != nil {
			return err
		}
		if next != res.Next {
			p.applied = max(p.applied, next)
			return errNotWhole
		}
		for _, d := range lacks {
			c.lost(p, d.From, d.To)
		}
		if res.Next <= p.applied && len(res.Chunks) == 0 {
			return fmt.Errorf("read %s from %d to %d: no records returned: %w", p.log(), p.applied, info.HighWatermark, topology.ErrUnavailable)
		}
		p.applied = max(p.applied, res.Next)
	}
}

// lacking are the parts of the log that a read went past, in their order.
func lacking(res data.ReadResult) []data.OffsetRange {
	list := slices.Concat(res.Damaged, res.Missing)
	slices.SortFunc(list, func(a, b data.OffsetRange) int { return cmp.Compare(a.From, b.From) })
	return list
}

// applyRead applies the records of a read below end.
func (c *Catalogue) applyRead(p *partition, dec *recordbatch.Decoder, res data.ReadResult, end topology.Offset) error {
	for _, chunk := range res.Chunks {
		records, err := dec.Decode(chunk.Bytes)
		if err != nil {
			c.lost(p, chunk.Header.BaseOffset, chunk.Header.Next())
			continue
		}
		for _, r := range records {
			if r.Offset < p.applied || r.Offset >= end {
				continue
			}
			t, err := decodeTopic(r.Value)
			if err != nil {
				c.log.Error().Err(err).Int32("partition", int32(p.id)).Int64("offset", int64(r.Offset)).Msg("skipping an invalid topic metadata record")
				continue
			}
			if err := c.apply(p, r.Offset, t); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Catalogue) lost(p *partition, from, to topology.Offset) {
	c.log.Error().Int32("partition", int32(p.id)).Int64("from", int64(from)).Int64("to", int64(to)).
		Msg("topic metadata records are lost; this broker cannot apply their changes")
}

var errNotLoaded = errors.New("the topics are not loaded yet")

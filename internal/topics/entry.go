package topics

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// entry is a topic of the view, or a deleted one, and where it comes from. Entries of two brokers can be merged in any
// order: of those with one name that of the highest offset stands, and a deleted id stays deleted (T3).
type entry struct {
	topology.Topic
	Next topology.Offset `json:"next,omitempty"` // behind the record that made it what it is; 0 when that is not known
}

// decodeEntry reads the value of an entry in the view, or in what another broker sent. ErrInvalid if it is none.
func decodeEntry(value []byte) (*entry, error) {
	t, err := decodeTopic(value)
	if err != nil {
		return nil, err
	}
	var at struct{ Next topology.Offset }
	if err := json.Unmarshal(value, &at); err != nil || at.Next < 0 {
		return nil, fmt.Errorf("%w entry of topic %q: next %d", topology.ErrInvalid, t.Name, at.Next)
	}
	return &entry{Topic: t, Next: at.Next}, nil
}

// encode is the inverse of decodeEntry.
func (e *entry) encode() []byte {
	b, err := json.Marshal(e)
	if err != nil {
		panic(fmt.Sprintf("topics: cannot encode an entry: %v", err)) // no field of it can fail
	}
	return b
}

// hash tells entries that say different things apart; where they come from does not matter.
func (e *entry) hash() uint64 {
	b, err := json.Marshal(e.Topic)
	if err != nil {
		panic(fmt.Sprintf("topics: cannot encode a topic: %v", err))
	}
	h := fnv.New64a()
	h.Write(b)
	return h.Sum64()
}

// move is what a record or entry does to the view, all at once.
type move struct {
	live   *entry // is made or changed
	gone   *entry // does not live any more
	buried *entry // gets a tombstone
}

// decide is the rule of the package comment, for a record of the log.
func (c *Catalogue) decide(e *entry) (m move) {
	live := c.live(e.Name)
	var t *topology.Topic
	if live != nil {
		t = &live.Topic
	}
	switch judge(t, c.isDead(e.ID), e.Topic) {
	case store:
		if live != nil && live.Next > e.Next {
			return move{} // what another broker told is newer than this record
		}
		m.live = e
	case remove:
		m.gone, m.buried = live, e
	case bury:
		m.buried = e
	case keep:
		if d := c.deadEntry(e.ID); d != nil && d.Next < e.Next && d.hash() == e.hash() {
			m.buried = e // a snapshot repeats the tombstone, so that it does not expire
		}
	}
	return m
}

// decideLearned is the same for an entry of another broker's view. That had its effect there, so one of a higher offset and
// another id tells that the topic before it was deleted.
func (c *Catalogue) decideLearned(e *entry) (m move) {
	live := c.live(e.Name)
	switch {
	case e.State == topology.TopicDeleted:
		if d := c.deadEntry(e.ID); d == nil || d.Next < e.Next {
			m.buried = e
		}
		if live != nil && live.ID == e.ID {
			m.gone = live
		}
	case c.isDead(e.ID):
	case live == nil, live.ID == e.ID && live.Next < e.Next:
		m.live = e
	case live.ID != e.ID && live.Next < e.Next:
		b := &entry{Topic: live.Topic}
		b.State = topology.TopicDeleted
		m.live, m.gone, m.buried = e, live, b
	}
	return m
}

// apply takes one record of the log into the view. The caller holds p.
func (c *Catalogue) apply(p *partition, at topology.Offset, t topology.Topic) error {
	m := c.decide(&entry{Topic: t, Next: at + 1})
	if err := c.carry(p, m, at+1); err != nil {
		return fmt.Errorf("store topic %q at offset %d: %w: %w", t.Name, at, topology.ErrUnavailable, err)
	}
	return nil
}

// merge takes an entry of another broker into the view. The caller holds p.
func (c *Catalogue) merge(p *partition, e *entry) error {
	m := c.decideLearned(e)
	expired := m == move{buried: e} && 0 < e.Next && e.Next <= p.floor // the peer has yet to forget it (T6)
	if m == (move{}) || expired {
		return nil
	}
	if err := c.carry(p, m, p.applied); err != nil {
		return fmt.Errorf("store topic %q: %w: %w", e.Name, topology.ErrUnavailable, err)
	}
	return nil
}

// carry carries out m, localdb first, and notes that the log is applied up to applied. The caller holds p.
func (c *Catalogue) carry(p *partition, m move, applied topology.Offset) error {
	err := c.cfg.KV.Update(false, func(put func(key, value []byte), del func(key []byte)) {
		if m.gone != nil {
			del(liveKey(m.gone.Name))
		}
		if m.live != nil {
			put(liveKey(m.live.Name), m.live.encode())
		}
		if m.buried != nil {
			put(deadKey(m.buried.ID), m.buried.encode())
		}
		if applied != p.applied {
			put(appliedKey(p.id), binary.BigEndian.AppendUint64(nil, uint64(applied)))
		}
	})
	if err != nil {
		return err
	}
	p.applied = applied
	if m.gone != nil {
		p.hash ^= m.gone.hash()
		c.removeLive(m.gone)
	}
	if m.live != nil {
		if before := c.live(m.live.Name); before != nil {
			p.hash ^= before.hash()
		}
		p.hash ^= m.live.hash()
		p.highest = max(p.highest, m.live.Next)
		c.setLive(m.live)
	}
	if m.buried != nil {
		before := c.deadEntry(m.buried.ID)
		if before != nil {
			p.hash ^= before.hash()
		}
		p.hash ^= m.buried.hash()
		p.highest = max(p.highest, m.buried.Next)
		c.setDead(m.buried)
		switch {
		case m.gone != nil && m.gone.ID == m.buried.ID:
			c.startDrop(m.gone.Topic)
		case before == nil:
			c.startDrop(m.buried.Topic)
		}
	}
	return nil
}

func (c *Catalogue) live(name string) *entry {
	if v, ok := c.byName.Load(name); ok {
		return v.(*entry)
	}
	return nil
}

// setLive makes e visible, by id first: who finds it by name finds it by id.
func (c *Catalogue) setLive(e *entry) {
	for _, id := range topology.WithCompanions(e.ID) {
		c.byID.Store(id, e)
	}
	c.placer.resize(&e.Topic, e.Partitions)
	old, had := c.byName.Swap(e.Name, e)
	if !had {
		c.count.Add(1)
		c.capacity.replace(nil, &e.Topic)
		return
	}
	before := &old.(*entry).Topic
	c.capacity.replace(before, &e.Topic)
	if before.Partitions < e.Partitions && c.cfg.PartitionsAdded != nil {
		c.cfg.PartitionsAdded()
	}
}

func (c *Catalogue) removeLive(e *entry) {
	c.placer.resize(&e.Topic, 0)
	if old, had := c.byName.LoadAndDelete(e.Name); had {
		c.capacity.replace(&old.(*entry).Topic, nil)
		c.count.Add(-1)
	}
	for _, id := range topology.WithCompanions(e.ID) {
		c.byID.Delete(id)
	}
}

func (c *Catalogue) setDead(e *entry) {
	if !c.isDead(e.ID) {
		c.tombstones.Add(1)
	}
	for _, id := range topology.WithCompanions(e.ID) {
		c.dead.Store(id, e)
	}
}

func (c *Catalogue) deadEntry(id uuid.UUID) *entry {
	if v, ok := c.dead.Load(id); ok {
		return v.(*entry)
	}
	return nil
}

func (c *Catalogue) isDead(id uuid.UUID) bool { return c.deadEntry(id) != nil }

// loadDead reads the deleted topics.
func (c *Catalogue) loadDead() error {
	err := c.cfg.KV.Scan([]byte(deadPrefix), func(key, value []byte) error {
		e, err := decodeEntry(value)
		if err != nil {
			return fmt.Errorf("record of the deleted topic %x: %w", key[len(deadPrefix):], err)
		}
		p := c.of(e.Name)
		p.hash ^= e.hash()
		p.highest = max(p.highest, e.Next)
		c.setDead(e)
		return nil
	})
	if err != nil {
		return fmt.Errorf("read the deleted topics: %w", err)
	}
	return nil
}

// entriesOf lists copies of the entries of p, living and dead, by Next.
func (c *Catalogue) entriesOf(p *partition) []*entry {
	var list []*entry
	add := func(e *entry) {
		if c.of(e.Name) == p {
			copied := *e
			list = append(list, &copied)
		}
	}
	c.byName.Range(func(_, v any) bool {
		add(v.(*entry))
		return true
	})
	c.dead.Range(func(id, v any) bool {
		if e := v.(*entry); e.ID == id {
			add(e)
		}
		return true
	})
	slices.SortFunc(list, func(a, b *entry) int { return cmp.Or(cmp.Compare(a.Next, b.Next), cmp.Compare(a.Name, b.Name)) })
	return list
}

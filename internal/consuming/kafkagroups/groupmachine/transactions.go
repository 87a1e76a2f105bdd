package groupmachine

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Offsets that are committed in a transaction are pending until its marker arrives (X9):
//
//  1. The transaction coordinator registers the group and returns the transaction's number.
//  2. CommitTxn stores the offsets under the producer id and that number.
//  3. EndTxn applies or drops them with one record.
//
// An abort can overtake step 2, which would leave the offsets pending. The Machine therefore
// remembers recent markers, in memory only: a marker follows step 1, which follows the arrival of
// the request, so it suffices to reject requests that are older than this memory.
//
// Of two commits to a partition the later one wins, whatever the order of their markers.

const (
	txnOverhead       = 384  // estimated memory of a transaction, without its id and offsets
	maxTxns           = 4096 // with pending offsets, per group
	rememberedMarkers = 1024 // at least this many, and at most twice as many
)

var errMarkersForgotten = fmt.Errorf("%w: the request is older than the coordinator's markers", topology.ErrUnavailable)

// pendingOffset is an offset of an open transaction.
type pendingOffset struct {
	Offset
	Order      int64 `json:"order"` // grows with each transactional commit of the group
	Superseded bool  `json:"superseded,omitempty"`
}

// txnID is the stored encoding of core.KafkaTxn.
type txnID struct {
	TransactionalID string `json:"id"`
	ProducerID      int64  `json:"producerId"`
	Number          int64  `json:"number"`
}

// txn is a producer's open transaction in one group.
type txn struct {
	txnID
	offsets map[Partition]*pendingOffset // never empty
}

// txnChange is the stored encoding of one change to a txn.
type txnChange struct {
	txnID
	Offsets []pendingOffset `json:"offsets,omitempty"`
	Removed []Partition     `json:"removed,omitempty"`
	End     string          `json:"end,omitempty"` // txnCommit or txnAbort
}

const (
	txnCommit = "commit"
	txnAbort  = "abort"
)

// markers holds the highest transaction number that has ended for each recent producer.
type markers struct {
	newer, older map[int64]int64
	rotated      time.Time // when newer was begun
	since        time.Time // every marker that arrived later is remembered
}

func (k *markers) add(now time.Time, t core.KafkaTxn) {
	if k.newer == nil || len(k.newer) >= rememberedMarkers {
		if k.older != nil {
			k.since = k.rotated
		}
		k.older, k.newer, k.rotated = k.newer, map[int64]int64{}, now
	}
	if !k.hasEnded(t) {
		k.newer[t.ProducerID] = t.Number
	}
}

func (k *markers) hasEnded(t core.KafkaTxn) bool {
	number, ok := k.newer[t.ProducerID]
	if !ok {
		number, ok = k.older[t.ProducerID]
	}
	return ok && number >= t.Number
}

// CommitTxn is like Commit, but leaves the offsets pending. received is when the request arrived,
// which must be before the transaction registered the group.
func (m *Machine) CommitTxn(now, received time.Time, principal string, s core.KafkaSession, t core.KafkaTxn, offsets []Offset, reply Reply[map[Partition]bool]) {
	var rejected map[Partition]bool
	err := m.checkTxn(received, s, t, offsets)
	if err == nil {
		rejected = m.stage(now, ownerName(principal, s.ClientHost, s.ClientID), s.Group, txnID(t), offsets)
	}
	hold(m, reply)(rejected, err)
}

func (m *Machine) checkTxn(received time.Time, s core.KafkaSession, t core.KafkaTxn, offsets []Offset) error {
	g := cmp.Or(m.groups[s.Group], &group{})
	switch open := g.txns[t.ProducerID]; {
	case !received.After(m.markers.since):
		return errMarkersForgotten
	case m.markers.hasEnded(t), open != nil && open.Number > t.Number:
		return core.ErrTxnEnded
	case s.Generation < 0 && (len(g.Members) == 0 && !g.consumers.HasMembers() || s.KafkaIdentity == core.KafkaIdentity{}):
		return nil // producers from before KIP-447 name no member
	case !m.Has(s.Group):
		return core.ErrIllegalGeneration
	case g.consumers != nil:
		err := g.checkConsumerCommit(s, offsets)
		if errors.Is(err, core.ErrStaleMember) { // producers know only the classic error
			return core.ErrIllegalGeneration
		}
		return err
	}
	_, err := g.checkSession(s)
	return err
}

// stage stores all offsets as pending, or rejects all. It reserves their capacity, because the marker
// cannot fail.
func (m *Machine) stage(now time.Time, principal, name string, id txnID, offsets []Offset) (rejected map[Partition]bool) {
	if len(offsets) == 0 {
		return nil
	}
	g := cmp.Or(m.groups[name], &group{})
	open, growth, onlyKnown := g.txns[id.ProducerID], 0, true
	if open == nil || open.Number != id.Number {
		open, growth = &txn{}, txnOverhead+len(id.TransactionalID)
	}
	if !m.Has(name) {
		growth += groupOverhead + len(name)
	}
	pending := make([]pendingOffset, len(offsets))
	for i, o := range offsets {
		o.Time = now.UnixMilli()
		pending[i] = pendingOffset{Offset: o, Order: g.txnOrder + 1}
		growth += max(0, o.size()-open.offsets[o.Partition].size())
		onlyKnown = onlyKnown && g.offsets[o.Partition] != nil
	}
	if open.offsets == nil && len(g.txns) >= maxTxns || growth > 0 && !m.admits(g, principal, growth, onlyKnown) {
		rejected = map[Partition]bool{}
		for _, o := range offsets {
			rejected[o.Partition] = true
		}
		return rejected
	}
	m.ensure(name).usedBy(principal, growth > 0)
	for part := range slices.Chunk(pending, offsetsPerRecord) {
		m.write(record{Group: name, Txn: &txnChange{txnID: id, Offsets: part}})
	}
	return nil
}

func (p *pendingOffset) size() int {
	if p == nil {
		return 0
	}
	return p.Offset.size()
}

// EndTxn applies or drops the pending offsets of a transaction. It succeeds if there are none.
func (m *Machine) EndTxn(now time.Time, name string, t core.KafkaTxn, commit bool, reply Reply[struct{}]) {
	m.markers.add(now, t)
	if open := cmp.Or(m.groups[name], &group{}).txns[t.ProducerID]; open != nil && open.Number <= t.Number {
		end := txnAbort // also for an earlier transaction, which its coordinator has lost
		if commit && open.Number == t.Number {
			end = txnCommit
		}
		m.write(record{Group: name, Txn: &txnChange{txnID: open.txnID, End: end}})
	}
	hold(m, reply)(struct{}{}, nil)
}

// PendingTxn is a transaction that has pending offsets in a group.
type PendingTxn struct {
	core.KafkaTxn
	Group string
}

// PendingBefore returns the transactions that have an offset pending since before the given time.
func (m *Machine) PendingBefore(before time.Time) (list []PendingTxn) {
	for _, g := range sorted(m.groups) {
		for _, t := range g.sortedTxns() {
			if slices.ContainsFunc(t.sortedOffsets(), func(p pendingOffset) bool { return p.Time < before.UnixMilli() }) {
				list = append(list, PendingTxn{core.KafkaTxn(t.txnID), g.name})
			}
		}
	}
	return list
}

func (g *group) sortedTxns() []*txn {
	return slices.SortedFunc(maps.Values(g.txns), func(a, b *txn) int { return cmp.Compare(a.ProducerID, b.ProducerID) })
}

func (t *txn) sortedOffsets() (list []pendingOffset) {
	for _, p := range slices.SortedFunc(maps.Keys(t.offsets), Partition.Compare) {
		list = append(list, *t.offsets[p])
	}
	return list
}

// isPending reports whether an open transaction has an offset for p.
func (g *group) isPending(p Partition) bool {
	return slices.ContainsFunc(g.pending[p], func(o *pendingOffset) bool { return !g.machine.cfg.TopicDeleted(o.TopicID) })
}

// removePending removes the pending offsets that match.
func (g *group) removePending(match func(Offset) bool) {
	for _, t := range g.sortedTxns() {
		var removed []Partition
		for _, o := range t.sortedOffsets() {
			if match(o.Offset) {
				removed = append(removed, o.Partition)
			}
		}
		for part := range slices.Chunk(removed, offsetsPerRecord) {
			g.machine.write(record{Group: g.name, Txn: &txnChange{txnID: t.txnID, Removed: part}})
		}
	}
}

// supersede keeps the pending offsets of p up to the given order from being applied.
func (g *group) supersede(p Partition, order int64) {
	for _, o := range g.pending[p] {
		o.Superseded = o.Superseded || o.Order <= order
	}
}

func (g *group) applyTxn(c *txnChange) {
	t := g.txns[c.ProducerID]
	if t != nil && t.Number < c.Number {
		g.applyTxn(&txnChange{txnID: t.txnID, End: txnAbort})
		t = nil
	}
	if t == nil {
		if g.txns == nil {
			g.txns, g.pending = map[int64]*txn{}, map[Partition][]*pendingOffset{}
		}
		t = &txn{c.txnID, map[Partition]*pendingOffset{}}
		g.txns[t.ProducerID] = t
		g.offsetBytes += txnOverhead + len(t.TransactionalID)
	} else if t.Number > c.Number {
		return
	}
	for _, o := range c.Offsets {
		g.unstage(t, o.Partition)
		t.offsets[o.Partition], g.pending[o.Partition] = &o, append(g.pending[o.Partition], &o)
		g.offsetBytes += o.size()
		g.txnOrder = max(g.txnOrder, o.Order)
	}
	for _, p := range c.Removed {
		g.unstage(t, p)
	}
	if c.End != "" {
		for p, o := range t.offsets {
			if g.unstage(t, p); c.End == txnCommit && !o.Superseded {
				g.setOffset(o.Offset, o.Order)
			}
		}
	}
	if len(t.offsets) == 0 {
		g.offsetBytes -= txnOverhead + len(t.TransactionalID)
		if delete(g.txns, t.ProducerID); len(g.txns) == 0 {
			g.txns, g.pending = nil, nil
		}
	}
}

// unstage removes the pending offset of t for p, if there is one.
func (g *group) unstage(t *txn, p Partition) {
	o := t.offsets[p]
	g.offsetBytes -= o.size()
	delete(t.offsets, p)
	if g.pending[p] = slices.DeleteFunc(g.pending[p], func(other *pendingOffset) bool { return other == o }); len(g.pending[p]) == 0 {
		delete(g.pending, p)
	}
}

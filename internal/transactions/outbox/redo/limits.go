package redo

import (
	"container/list"
	"time"
)

// Estimates of memory.
const (
	effectBytes  = 4 << 10 // the driver runs a goroutine for each
	resultBytes  = 384
	receiptBytes = 64
)

func (t *transaction) backlogSize() int64 {
	n := effectBytes * (1 + len(t.Batches) + len(t.Holds))
	for i := range t.Batches {
		n += len(t.Batches[i].Bytes)
	}
	return int64(n)
}

func (t *transaction) resultSize() int64 {
	if !t.Repeatable {
		return 0
	}
	n := resultBytes + len(t.Principal) + len(t.Layout)
	for i := range t.Batches {
		n += receiptBytes + len(t.Batches[i].Topic)
	}
	for i := range t.Receipts {
		n += receiptBytes + len(t.Receipts[i].Topic)
	}
	return int64(n)
}

// admit reserves the memory of a new transaction, including that of its result.
//
// Only its result keeps a transaction without a poll from running twice, so that result is never
// evicted. A poll can be held only once, so the results of the others are optional.
func (m *Machine) admit(t *transaction) error {
	backlog, result := t.backlogSize(), t.resultSize()
	if err := m.cfg.Backlog.Reserve(t.Principal, backlog); err != nil {
		return err
	}
	for result > 0 && m.evictable[t.Principal] != nil && !m.cfg.Results.Allows(t.Principal, result) {
		m.remove(m.evictable[t.Principal].Front().Value.(*transaction))
	}
	if result > 0 {
		if err := m.cfg.Results.Reserve(t.Principal, result); err != nil && t.PollID == "" {
			m.cfg.Backlog.Release(t.Principal, backlog)
			return err
		} else if err != nil {
			result = 0
		}
	}
	t.backlogBytes, t.resultBytes = backlog, result
	m.bytes += backlog + result
	return nil
}

// charge sets what t holds of the pools.
func (m *Machine) charge(t *transaction, backlog, result int64) {
	m.cfg.Backlog.Charge(t.Principal, backlog-t.backlogBytes)
	m.cfg.Results.Charge(t.Principal, result-t.resultBytes)
	m.bytes += backlog - t.backlogBytes + result - t.resultBytes
	t.backlogBytes, t.resultBytes = backlog, result
}

func (m *Machine) keepResult(t *transaction) {
	t.inResults = m.results.PushBack(t)
	if t.PollID != "" {
		if m.evictable[t.Principal] == nil {
			m.evictable[t.Principal] = list.New()
		}
		t.inEvictable = m.evictable[t.Principal].PushBack(t)
	}
}

func (m *Machine) expiry(result *list.Element) time.Time {
	return time.UnixMilli(result.Value.(*transaction).Completed).Add(m.cfg.Window)
}

// remove forgets t. It needs no record: a result that a successor replays expires there too.
func (m *Machine) remove(t *transaction) {
	delete(m.byKey, t.Key)
	delete(m.pending, t.Key)
	m.charge(t, 0, 0)
	if t.inResults != nil {
		m.results.Remove(t.inResults)
	}
	if own := m.evictable[t.Principal]; t.inEvictable != nil {
		if own.Remove(t.inEvictable); own.Len() == 0 {
			delete(m.evictable, t.Principal)
		}
	}
}

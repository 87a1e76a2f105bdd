package main

import (
	"cmp"
	"sync"
	"time"
)

// A ledger tracks each record of a paced load by sequence number. It is safe for concurrent use.
type ledger struct {
	mu        sync.Mutex
	entries   []entry
	completed int // entries[:completed] are acknowledged and delivered
	closed    bool
}

type entry struct {
	due, acked, delivered time.Time
	deliveries            int // to the running consumer; delivered is the time of the first
	copies                int // found in the topic afterwards
}

// add registers the next record and returns its sequence number, unless the ledger is closed or full.
func (l *ledger) add(due time.Time) (n int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || len(l.entries) == poolSize {
		return 0, false
	}
	l.entries = append(l.entries, entry{due: due})
	return len(l.entries) - 1, true
}

func (l *ledger) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
}

func (l *ledger) ack(value []byte)   { l.update(value, func(e *entry) { e.acked = time.Now() }) }
func (l *ledger) found(value []byte) { l.update(value, func(e *entry) { e.copies++ }) }

func (l *ledger) deliver(value []byte) {
	l.update(value, func(e *entry) {
		e.delivered = cmp.Or(e.delivered, time.Now())
		e.deliveries++
	})
}

func (l *ledger) update(value []byte, change func(*entry)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if n := sequenceOf(value); n >= 0 && n < len(l.entries) {
		change(&l.entries[n])
	}
}

// progress splits the records at the first one that is not both acknowledged and delivered.
func (l *ledger) progress() (completed, pending int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries[l.completed:] {
		if e.acked.IsZero() || e.delivered.IsZero() {
			break
		}
		l.completed++
	}
	return l.completed, len(l.entries) - l.completed
}

func (l *ledger) sent() int {
	completed, pending := l.progress()
	return completed + pending
}

// latencies returns the seconds since each record was due, from record first on. None may be pending.
func (l *ledger) latencies(first int) (acks, deliveries []float64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range l.entries[first:] {
		acks = append(acks, e.acked.Sub(e.due).Seconds())
		deliveries = append(deliveries, e.delivered.Sub(e.due).Seconds())
	}
	return acks, deliveries
}

// audit counts the acknowledged records that were not found, and surplus copies and deliveries.
func (l *ledger) audit() figures {
	l.mu.Lock()
	defer l.mu.Unlock()
	f := figures{lost: 0, duplicated: 0, redelivered: 0}
	for _, e := range l.entries {
		if e.copies == 0 && !e.acked.IsZero() {
			f[lost]++
		}
		f[duplicated] += float64(max(0, e.copies-1))
		f[redelivered] += float64(max(0, e.deliveries-1))
	}
	return f
}

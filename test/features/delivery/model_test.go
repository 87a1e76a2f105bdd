//go:build integration || faults

package delivery

import (
	"fmt"
	"slices"
)

// The delivery contract is that a commit never passes a record that the consumer did not
// acknowledge. A consumer observes it as four rules:
//
//  1. A poll skips only records that were acknowledged or nacked, or that the consumer still holds.
//  2. Every record is delivered until it is acknowledged. A nack is not an acknowledgement.
//  3. After a successful commit that named a record, only a nack has it delivered again.
//  4. A poll is rejected only if it has no ack, and the consumer was sent records since it registered.
//
// Duplicates are otherwise allowed. The methods of member define what acknowledges a record. The
// model knows nothing about brokers, because the contract does not depend on which one is asked.

const (
	partitions          = 6
	recordsPerPartition = 6
)

type record struct {
	partition, offset int
	retry             bool // delivered because of a nack
}

func (r record) String() string { return fmt.Sprintf("%d@%d", r.partition, r.offset) }

type recordState struct {
	acked     bool // acknowledged since its last successful nack
	nacked    bool // a nack was sent, whatever its outcome
	committed bool // named by a successful commit
}

// group is the model of one consumer group.
type group [partitions][recordsPerPartition]recordState

func (g *group) state(r record) *recordState { return &g[r.partition][r.offset] }

// owed returns the records that rule 2 still requires to be delivered.
func (g *group) owed() (owed []record) {
	for partition := range g {
		for offset, s := range g[partition] {
			if !s.acked {
				owed = append(owed, record{partition: partition, offset: offset})
			}
		}
	}
	return owed
}

// response is a poll response, without the records that were since nacked or committed by offset.
type response struct {
	id      string
	records []record
}

// member is the model of one consumer.
type member struct {
	group    *group
	explicit bool        // false on PolarStreams' port, until the consumer is known to have left implicit mode
	held     []*response // received and neither acknowledged nor released, oldest first
	lost     []record    // of the last response, if it reached a proxy but not the consumer
}

// checkDelivery checks rules 1 and 3 for the records of a new response.
func (m *member) checkDelivery(records []record) error {
	have := slices.Clone(records)
	for _, r := range m.held {
		have = append(have, r.records...)
	}
	for _, r := range records {
		if r.retry {
			continue
		}
		if m.group.state(r).committed {
			return fmt.Errorf("record %v was delivered after its commit", r)
		}
		for offset, s := range m.group[r.partition][:r.offset] {
			earlier := record{partition: r.partition, offset: offset}
			if !s.acked && !s.nacked && !slices.Contains(have, earlier) {
				return fmt.Errorf("delivery of %v skips unacknowledged record %v", r, earlier)
			}
		}
	}
	return nil
}

// ack models ack=ID, which acknowledges held[i] and the responses held before it.
func (m *member) ack(i int) {
	for _, r := range m.held[:i+1] {
		m.ackRecords(r.records...)
	}
	m.held = m.held[i+1:]
}

// ackImplicitly models a poll, commit or goodbye without an ack. In explicit mode it acknowledges
// nothing. In implicit mode it acknowledges the last response, even if a proxy lost it.
func (m *member) ackImplicitly() {
	if !m.explicit {
		m.ack(len(m.held) - 1)
		m.ackRecords(m.lost...)
	}
}

// ackThrough models a commit of the offset after last, with retries excluded.
func (m *member) ackThrough(last record) {
	for _, held := range m.held {
		held.records = slices.DeleteFunc(held.records, func(r record) bool {
			covered := !r.retry && r.partition == last.partition && r.offset <= last.offset
			if covered {
				m.ackRecords(r)
			}
			return covered
		})
	}
}

func (m *member) ackRecords(records ...record) {
	for _, r := range records {
		m.group.state(r).acked = true
	}
}

// nack models a nack of the first n records of from. A later ack of from does not cover them.
func (m *member) nack(from *response, n int, succeeded bool) {
	for _, r := range from.records[:n] {
		s := m.group.state(r)
		s.nacked, s.acked = true, s.acked && !succeeded
	}
	from.records = from.records[n:]
}

// confirm models the success of a commit that named records.
func (m *member) confirm(records ...record) {
	for _, r := range records {
		m.group.state(r).committed = true
	}
}

// release models a poll without ahead, a commit with ack=none, a goodbye or a crash. No later
// request acknowledges the responses delivered so far.
func (m *member) release() { m.held, m.lost = nil, nil }

package consuming

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// delivery is a run of records of one partition in an answer.
type delivery struct {
	sub       *subscription
	partition topology.Partition
	start     token.Token // of the partition
	cursor    *cursor
	turn      uint64          // of cursor, when it was delivered
	to        topology.Offset // [cursor.committed, to) is delivered and not committed
	version   topology.Version

	retry    *offsets.Retry               // not nil: it is the record before to alone, which comes again; the position does not move
	excluded []topology.Offset            // ascending: offsets that are not part of it
	nacked   map[topology.Offset]struct{} // under group.mu: refused in this answer; nil when there are none
}

// answer is one answer to a poll. A session has at most one that is open, unless the client reads ahead (ahead.go).
type answer struct {
	id         string // what an ack names
	number     uint64
	oldest     uint64 // number of the first answer that was put together with it (mergeAhead); 0: none was
	deliveries []delivery
	conn       core.Conn        // it is written to; nil outside requests of a server
	relayed    bool             // another broker hands it on to the client, and says with an ack what became of it
	by         topology.Ordinal // that one; noPeer when there is none
	given      time.Time        // when it was

	// Under group.mu.
	state answerState
	done  chan struct{} // closed when the state is not writing any more
	stale bool          // only an ack can commit it: it belongs to an earlier session.life, or to explicit mode

	overtaken bool // the consumer has since polled another broker
}

type answerState uint8

const (
	writing answerState = iota
	written             // to its end
)

// reached tells whether the client has a, as far as the broker can know: it was written to its end, and the request that
// asks now comes over the same connection, or the one before has handed over all of it (F14.2), and the client has not begun
// anew since. The caller holds group.mu.
func (a *answer) reached(conn core.Conn) bool {
	return a.state == written && !a.relayed && !a.stale && (a.conn == conn || a.conn == nil || a.conn.Received())
}

// pollID is the receipt of poll number n of a session.
func (ses *session) pollID(n uint64) string { return ses.nonce + "-" + strconv.FormatUint(n, 10) }

// numberOf is the inverse of pollID; 0 when id is of no poll of this session.
func (ses *session) numberOf(id string) uint64 {
	if len(id) <= len(ses.nonce)+1 || id[:len(ses.nonce)] != ses.nonce || id[len(ses.nonce)] != '-' {
		return 0
	}
	n, err := strconv.ParseUint(id[len(ses.nonce)+1:], 10, 64)
	if err != nil || ses.pollID(n) != id {
		return 0
	}
	return n
}

// holds tells whether d is still the session's to commit. It is not when records were given back or changed hands since,
// another member owns the partition now, or it is led by another broker or under another version: then they come again, and to
// try once more is no use (ErrRevoked). Nor is it while this broker cannot tell (topology.ErrUnavailable). The caller holds
// group.mu.
func (s *Service) holds(d *delivery, ses *session) error {
	sub := d.sub
	if ses.gone || !d.isCurrent() {
		return core.ErrRevoked
	}
	v, err := s.serve(d.start)
	switch {
	case errors.Is(err, topology.ErrNotLeader), err == nil && v != d.cursor.version:
		return fmt.Errorf("%w (%s/%d has another leader since, which delivers its records again)", core.ErrRevoked, sub.name, d.partition)
	case err != nil:
		return fmt.Errorf("commit %s/%d: %w", sub.name, d.partition, err)
	case sub.owners.of(d.partition) != ses.member.id:
		return core.ErrRevoked
	}
	return nil
}

// giveBack ends what ses has open without a commit: its records are delivered again. The caller holds group.mu.
func (ses *session) giveBack() {
	list := ses.answersOpen()
	ses.open, ses.ahead = nil, nil
	for _, a := range list {
		for i := range a.deliveries {
			a.deliveries[i].giveBack()
		}
	}
}

// giveBack lets the records of d be delivered again, unless they changed hands since. The caller holds group.mu.
func (d *delivery) giveBack() {
	if d.isCurrent() {
		d.sub.rewind(d.partition, d.cursor)
	}
}

// takeBack lets the records of d, which is current, be delivered again, and leaves open what else is open of its partition. The
// caller holds group.mu.
func (d *delivery) takeBack() {
	c := d.cursor
	if d.retry != nil {
		if d.isOut() {
			delete(c.out, d.to-1)
		}
		d.sub.moveTo(d.partition, c, c.next)
	} else {
		d.sub.moveTo(d.partition, c, c.committed)
	}
	d.sub.feed.set(d.partition)
}

// isOut tells whether the retry of d is open as d has it, and was not refused or delivered anew since. The caller holds group.mu.
func (d *delivery) isOut() bool { return d.retry != nil && d.cursor.out[d.to-1] == d.retry }

// isCurrent tells whether the records of d were not given back and did not change hands since. The caller holds group.mu.
func (d *delivery) isCurrent() bool {
	return d.sub.bound && d.sub.cursors[d.partition] == d.cursor && d.cursor.turn == d.turn
}

// commitOpen commits the open responses of ses up to a, in memory, and closes them. It returns the
// deliveries that ses no longer holds, and an error if that is all of them. The caller holds
// group.mu and has called reassignOpen.
func (s *Service) commitOpen(ses *session, a *answer, why offsets.Reason) (refused []delivery, err error) {
	list := ses.answersOpen()
	n := slices.Index(list, a) + 1
	if n == 0 {
		return nil, nil
	}
	if n == len(list) {
		ses.ahead, ses.open = nil, nil
	} else {
		ses.ahead = slices.Clone(ses.ahead[n:])
	}
	var last error
	done := 0
	for _, a := range list[:n] {
		for i := range a.deliveries {
			d := &a.deliveries[i]
			if err := s.holds(d, ses); err != nil {
				d.giveBack()
				refused, last = append(refused, *d), err
				continue
			}
			s.commitTo(ses, d, d.to, why)
			done++
		}
	}
	s.metrics.committed(why, done, len(refused))
	if done == 0 {
		return refused, last
	}
	ses.committed = a.number
	return refused, nil
}

// commitTo moves the position under d, which holds, to offset: forward, or wherever a reset says. The caller holds
// group.mu.
func (s *Service) commitTo(ses *session, d *delivery, offset topology.Offset, why offsets.Reason) {
	if d.retry != nil {
		s.finishRetry(ses, d)
		return
	}
	if offset <= d.cursor.committed && d.cursor.stored && why != offsets.ByReset {
		return
	}
	d.sub.commitTo(d.partition, d.cursor, offset)
	l := s.positions.Set(d.sub.positions, d.partition, ses.group.name, offsets.Change{Entry: offsets.Entry{
		Offset: offset, Version: d.version, Timestamp: s.cfg.Now().UnixMilli(), Reason: why, Member: ses.id, Epoch: ses.group.epoch,
	}})
	ses.toWrite(l)
}

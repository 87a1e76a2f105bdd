package consuming

import (
	"cmp"
	"context"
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
	epoch     uint64          // of cursor, when it was delivered
	to        topology.Offset // [cursor.committed, to) is delivered and not committed
	version   topology.Version

	retry    *offsets.Retry               // not nil: it is the record before to alone, which comes again; the position does not move
	excluded []topology.Offset            // ascending: offsets that are not part of it
	nacked   map[topology.Offset]struct{} // under group.mu: refused in this answer; nil when there are none
}

// response is one answer to a poll. A session has at most one that is open, unless the client reads ahead (delivery.go).
type response struct {
	id         string // what an ack names
	number     uint64
	oldest     uint64 // number of the first answer that was put together with it (mergeOldest); 0: none was
	deliveries []delivery
	conn       core.Conn        // it is written to; nil outside requests of a server
	proxied    bool             // another broker hands it on to the client, and says with an ack what became of it
	proxy      topology.Ordinal // that one; noPeer when there is none
	created    time.Time        // when it was

	// Under group.mu.
	state responseState
	done  chan struct{} // closed when the state is not writing any more
	stale bool          // only an ack can commit it: it belongs to an earlier session.epoch, or to explicit mode

	overtaken bool // the consumer has since polled another broker
}

type responseState uint8

const (
	writing responseState = iota
	written               // to its end
)

// received tells whether the client has a, as far as the broker can know: it was written to its end, and the request that
// asks now comes over the same connection, or the one before has handed over all of it (F14.2), and the client has not begun
// anew since. The caller holds group.mu.
func (a *response) received(conn core.Conn) bool {
	return a.state == written && !a.proxied && !a.stale && (a.conn == conn || a.conn == nil || a.conn.Received())
}

// pollID is the receipt of poll number n of a session.
func (u *unacked) pollID(n uint64) string { return u.pollIDPrefix + "-" + strconv.FormatUint(n, 10) }

// numberOf is the inverse of pollID; 0 when id is of no poll of this session.
func (u *unacked) numberOf(id string) uint64 {
	if len(id) <= len(u.pollIDPrefix)+1 || id[:len(u.pollIDPrefix)] != u.pollIDPrefix || id[len(u.pollIDPrefix)] != '-' {
		return 0
	}
	n, err := strconv.ParseUint(id[len(u.pollIDPrefix)+1:], 10, 64)
	if err != nil || u.pollID(n) != id {
		return 0
	}
	return n
}

// releaseAll ends what the session has open without a commit: its records are delivered again. The caller holds group.mu.
func (u *unacked) releaseAll() {
	list := u.responses()
	u.latest, u.prefetched = nil, nil
	for _, a := range list {
		for i := range a.deliveries {
			a.deliveries[i].rewind()
		}
	}
}

// rewind lets the records of d be delivered again, unless they changed hands since. The caller holds group.mu.
func (d *delivery) rewind() {
	if d.isCurrent() {
		d.sub.rewind(d.partition, d.cursor)
	}
}

// release lets the records of d, which is current, be delivered again, and leaves open what else is open of its partition. The
// caller holds group.mu.
func (d *delivery) release() {
	c := d.cursor
	if d.retry != nil {
		if d.isRetryInFlight() {
			delete(c.retries, d.to-1)
		}
		d.sub.moveTo(d.partition, c, c.next)
	} else {
		d.sub.moveTo(d.partition, c, c.committed)
	}
	d.sub.feed.set(d.partition)
}

// isRetryInFlight tells whether the retry of d is open as d has it, and was not refused or delivered anew since. The caller holds group.mu.
func (d *delivery) isRetryInFlight() bool {
	return d.retry != nil && d.cursor.retries[d.to-1] == d.retry
}

// isCurrent tells whether the records of d were not given back and did not change hands since. The caller holds group.mu.
func (d *delivery) isCurrent() bool {
	return d.sub.bound && d.sub.cursors[d.partition] == d.cursor && d.cursor.epoch == d.epoch
}

// abandon releases a, the latest response, which did not reach the client. The caller holds group.mu.
func (ses *session) abandon(a *response) {
	ses.latest = nil
	ses.releaseResponse(a)
	ses.wakeSiblings()
}

// unacked tracks the responses of a session that are neither committed nor released.
type unacked struct {
	pollIDPrefix string                    // immutable
	latest       *response                 // the newest local response, or nil
	prefetched   []*response               // earlier responses that the client is still processing, oldest first
	relayed      *response                 // the last response, if it came from a peer
	lost         bool                      // records were released when the session expired; the next commit reports that
	committed    uint64                    // number of the last committed response
	empty        uint64                    // number of the last response, if it had no records
	unflushed    map[*offsets.Log]struct{} // logs that the next durable commit must flush
}

// A client may read ahead of what it has consumed: a poll with ahead=ID keeps open what was delivered up to that answer, which
// is the newest one that the client has, and goes on behind it. So a session has a list of open answers, and an ack commits
// those up to the one it names. What was delivered after ID never reached the client and is delivered again.

// maxPrefetched bounds the answers that a session has open one by one; of more than that the oldest are put together, so that
// they hold no more than one delivery for each partition.
const maxPrefetched = 32

// answers are those that the session has open, oldest first. The caller holds group.mu.
func (u *unacked) responses() []*response {
	if u.latest == nil {
		return u.prefetched
	}
	return append(u.prefetched[:len(u.prefetched):len(u.prefetched)], u.latest)
}

// response is the open answer with that id, nil when there is none. The caller holds group.mu.
func (u *unacked) response(id string) *response {
	for _, a := range u.responses() {
		if a.id == id {
			return a
		}
	}
	return nil
}

// responseContaining is the open answer that has what the one with that id had: that one, or the one that it was put together with. The caller
// holds group.mu.
func (u *unacked) responseContaining(id string) *response {
	n := u.numberOf(id)
	for _, a := range u.responses() {
		if a.id == id || a.oldest > 0 && a.oldest <= n && n < a.number {
			return a
		}
	}
	return nil
}

// newestOf is the highest number of answers of the session with ids; 0 when there is none.
func (u *unacked) newestOf(ids []string) (newest uint64) {
	for _, id := range ids {
		newest = max(newest, u.numberOf(id))
	}
	return newest
}

// keepPrefetched keeps open what the client has, up to one of ids, and gives back the rest. Whoever has an answer has all that are
// open and older: an answer that did not arrive was given back by the poll after it. The caller holds group.mu.
func (u *unacked) keepPrefetched(ids []string) {
	newest := u.newestOf(ids)
	list, keep := u.responses(), 0
	for keep < len(list) && list[keep].number <= newest {
		keep++
	}
	u.prefetched, u.latest = list[:keep:keep], nil
	for _, a := range list[keep:] {
		u.releaseResponse(a)
	}
	u.mergeOldest()
}

// releaseResponse gives back a, which is none of the open answers any more: the group reads on where those end that are older.
// The caller holds group.mu.
func (u *unacked) releaseResponse(a *response) {
	kept := byPartition(u.prefetched)
	for i := range a.deliveries {
		d := &a.deliveries[i]
		at := kept[topicPartition{d.sub.name, d.partition}]
		if d.isCurrent() && (d.retry != nil || at != nil && at.run == nil) { // what is kept of the partition stays open
			d.release()
			continue
		}
		var k *delivery
		if at != nil {
			k = at.run
		}
		if k == nil || k.cursor != d.cursor || k.epoch != d.epoch || k.to < d.cursor.committed {
			d.rewind()
			continue
		}
		if d.isCurrent() && d.cursor.next > k.to {
			d.sub.moveTo(d.partition, d.cursor, k.to)
			d.sub.feed.set(d.partition)
		}
	}
}

// mergeOldest puts the oldest answers together where there are too many. The id of the newer one names both.
func (u *unacked) mergeOldest() {
	for len(u.prefetched) > maxPrefetched {
		older, newer := u.prefetched[0], u.prefetched[1]
		merged := *newer
		merged.oldest, merged.deliveries = cmp.Or(older.oldest, older.number), nil
		for _, at := range byPartition([]*response{older, newer}) {
			for _, d := range at.all() {
				merged.deliveries = append(merged.deliveries, *d)
			}
		}
		u.prefetched = append([]*response{&merged}, u.prefetched[2:]...)
	}
}

// byPartition finds the newest delivery of each partition in answers, which are in their order, and all retries.
func byPartition(responses []*response) map[topicPartition]*partitionDeliveries {
	found := map[topicPartition]*partitionDeliveries{}
	for _, a := range responses {
		for i := range a.deliveries {
			d := &a.deliveries[i]
			name := topicPartition{d.sub.name, d.partition}
			at := found[name]
			if at == nil {
				at = &partitionDeliveries{}
				found[name] = at
			}
			if d.retry != nil {
				at.retried = append(at.retried, d)
			} else if k := at.run; k == nil || k.cursor != d.cursor || k.epoch != d.epoch || k.to < d.to {
				at.run = d
			}
		}
	}
	return found
}

// extendLastDelivery makes the newest open delivery of a partition end at to: what lies between has no records, and is passed once what
// is open before it is committed. It tells whether there is one. The caller holds group.mu.
func (u *unacked) extendLastDelivery(sub *subscription, p topology.Partition, c *cursor, to topology.Offset) bool {
	list := u.responses()
	for i := len(list) - 1; i >= 0; i-- {
		for j := range list[i].deliveries {
			if d := &list[i].deliveries[j]; d.retry == nil && d.sub == sub && d.partition == p && d.cursor == c && d.epoch == c.epoch {
				d.to = to
				sub.moveTo(p, c, to)
				return true
			}
		}
	}
	return false
}

// markUnflushed notes that l has a change that a commit of the session is to wait for. The caller holds group.mu.
func (u *unacked) markUnflushed(l *offsets.Log) {
	if u.unflushed == nil {
		u.unflushed = map[*offsets.Log]struct{}{}
	}
	u.unflushed[l] = struct{}{}
}

// writeGrace is how long a poll or commit waits for the answer before it to be written to its end. A client that has read it all
// may be faster with its next request than the goroutine that wrote it.
const writeGrace = time.Second

// receiveGrace is how long a poll or commit over another connection waits for the client's machine to confirm the answer before it:
// confirmations may be put off for 40 ms, and longer by slow networks.
const receiveGrace = 300 * time.Millisecond

// awaitReceived gives the open answer of ses some time to reach the client, whose next request may be faster than what tells of
// that. Only the end of ctx is an error. The caller holds group.mu, which is released meanwhile.
func (ses *session) awaitReceived(ctx context.Context) error {
	g := ses.group
	if a := ses.latest; a != nil && a.state == writing {
		g.mu.Unlock()
		err := a.awaitWritten(ctx)
		g.mu.Lock()
		if err != nil {
			return err
		}
	}
	if a := ses.latest; a != nil && a.state == written && !a.proxied && !a.stale && !a.received(core.CallerFrom(ctx).Conn) {
		g.mu.Unlock()
		a.waitReceived(ctx, receiveGrace)
		g.mu.Lock()
	}
	return nil
}

// waitReceived waits until the connection of a, which is written, has handed over all of it, at most for d.
func (a *response) waitReceived(ctx context.Context, d time.Duration) {
	end := time.NewTimer(d)
	defer end.Stop()
	look := time.NewTicker(10 * time.Millisecond)
	defer look.Stop()
	for !a.conn.Received() {
		select {
		case <-look.C:
		case <-end.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// recordResult notes the number of the answer that a poll gives.
func (ses *session) recordResult(number uint64, records bool) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.empty = 0
	if !records {
		ses.empty = number
	}
}

// awaitWritten waits up to writeGrace for the transport to finish a. Only the end of ctx is an error.
func (a *response) awaitWritten(ctx context.Context) error {
	select {
	case <-a.done:
	case <-time.After(writeGrace):
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

package consuming

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// delivery is a run of records from one partition in a response.
type delivery struct {
	sub       *subscription
	partition topology.Partition
	start     token.Token // of the partition
	cursor    *cursor
	epoch     uint64          // of cursor, when it was delivered
	to        topology.Offset // [cursor.committed, to) is delivered and not committed
	version   topology.Version
	records   int  // in the response; 0 for a retry
	shortened bool // the consumer has released the records from to on

	retry    *offsets.Retry               // if set, redelivers only record to-1; the committed offset stays
	excluded []topology.Offset            // ascending: offsets that are not part of it
	nacked   map[topology.Offset]struct{} // under group.mu; may be nil
}

// response is the result of one poll. It is open until it is committed or released. A session has
// at most one open response unless the client prefetches.
type response struct {
	id         string // poll id
	number     uint64
	oldest     uint64 // first response merged into this one (mergeOldest), or 0
	deliveries []delivery
	conn       core.Conn        // destination; nil for in-process callers
	proxied    bool             // a peer relays it and reports the outcome with an ack
	proxy      topology.Ordinal // that peer, or noPeer
	implicit   bool             // requested in implicit mode
	created    time.Time

	// Under group.mu.
	written bool          // completely
	done    chan struct{} // closed when writing ends
	stale   bool          // only an ack can commit it: it belongs to an earlier session.epoch, or to explicit mode

	overtaken bool // the consumer has since polled another broker
}

// pollID returns the id of the session's nth poll.
func (u *unacked) pollID(n uint64) string { return u.pollIDPrefix + "-" + strconv.FormatUint(n, 10) }

// numberOf is the inverse of pollID. It returns 0 if id does not belong to this session.
func (u *unacked) numberOf(id string) uint64 {
	number, isOwn := strings.CutPrefix(id, u.pollIDPrefix+"-")
	if !isOwn {
		return 0
	}
	n, err := strconv.ParseUint(number, 10, 64)
	if err != nil || u.pollID(n) != id {
		return 0
	}
	return n
}

// releaseAll releases all open responses for redelivery. The caller holds group.mu.
func (u *unacked) releaseAll() {
	list := u.responses()
	u.latest, u.prefetched = nil, nil
	for _, a := range list {
		for i := range a.deliveries {
			a.deliveries[i].rewind()
		}
	}
}

// rewind resets the partition to its committed offset if d is current. The caller holds group.mu.
func (d *delivery) rewind() {
	if d.isCurrent() {
		d.sub.rewind(d.partition, d.cursor)
	}
}

// release makes the records of d, which must be current, available for redelivery. Other deliveries
// of the partition stay open. The caller holds group.mu.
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

// isRetryInFlight reports whether d is a retry that has not been nacked or redelivered since. The
// caller holds group.mu.
func (d *delivery) isRetryInFlight() bool {
	return d.retry != nil && d.cursor.retries[d.to-1] == d.retry
}

// isCurrent reports whether d has not been rewound. The caller holds group.mu.
func (d *delivery) isCurrent() bool {
	return d.sub.bound && d.sub.cursors[d.partition] == d.cursor && d.cursor.epoch == d.epoch
}

// abandon releases a, the latest response, which did not reach the client. The caller holds group.mu.
func (ses *session) abandon(a *response) {
	ses.latest = nil
	ses.releaseResponse(a)
	ses.member.wake(ses)
}

// unacked tracks the responses of a session that are neither committed nor released.
type unacked struct {
	pollIDPrefix string        // immutable
	latest       *response     // the newest local response, or nil
	prefetched   []*response   // earlier responses that the client is still processing, oldest first
	relayed      *response     // the last response, if it came from a peer
	lost         bool          // records were released by an expiry or a failed commit; the next commit reports that
	committed    uint64        // number of the last committed response
	rejected     []delivery    // the part of it that was not committed
	empty        uint64        // number of the last response, if it had no records
	unflushed    unflushedLogs // that the next durable commit must flush
}

// A client prefetches by polling with ahead=ID, where ID is the newest response that it has.
// Responses up to ID stay open and the poll continues after them. Later responses never arrived and
// are redelivered. An ack commits all open responses up to the one that it names.

// maxPrefetched limits the open responses of a session. Beyond it the oldest are merged, leaving
// one run per partition.
const maxPrefetched = 32

// responses returns the open responses, oldest first. The caller holds group.mu.
func (u *unacked) responses() []*response {
	if u.latest == nil {
		return u.prefetched
	}
	return append(slices.Clip(u.prefetched), u.latest)
}

// closeOldest removes the n oldest open responses. The caller holds group.mu.
func (u *unacked) closeOldest(n int) {
	if n == len(u.responses()) {
		u.prefetched, u.latest = nil, nil
	} else {
		u.prefetched = slices.Clone(u.prefetched[n:])
	}
}

// response returns the open response with the given id, or nil. The caller holds group.mu.
func (u *unacked) response(id string) *response {
	for _, a := range u.responses() {
		if a.id == id {
			return a
		}
	}
	return nil
}

// responseContaining is like response, but also finds the response into which id was merged. The
// caller holds group.mu.
func (u *unacked) responseContaining(id string) *response {
	n := u.numberOf(id)
	for _, a := range u.responses() {
		if a.id == id || a.oldest > 0 && a.oldest <= n && n < a.number {
			return a
		}
	}
	return nil
}

// newestOf returns the highest poll number among the ids that belong to this session, or 0.
func (u *unacked) newestOf(ids []string) (newest uint64) {
	for _, id := range ids {
		newest = max(newest, u.numberOf(id))
	}
	return newest
}

// keepPrefetched keeps responses up to the newest of ids open and releases the rest. A client that
// has a response also has all older open ones, because the poll after a lost response releases it.
// The caller holds group.mu.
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

// releaseResponse releases a, which was already removed from the open responses. Reading resumes
// after the older open ones. The caller holds group.mu.
func (u *unacked) releaseResponse(a *response) {
	kept := byPartition(u.prefetched)
	for i := range a.deliveries {
		d := &a.deliveries[i]
		at := kept[topicPartition{d.sub.name, d.partition}]
		if d.isCurrent() && (d.retry != nil || at != nil && at.run == nil) { // keep the partition's other deliveries open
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

// mergeOldest enforces maxPrefetched. A merged response has the id of the newer one.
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

// byPartition returns each partition's newest run and all its retries. responses is oldest first.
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

// extendLastDelivery extends the newest open delivery of p over a range without records, so that
// committing it skips the range. It reports whether there was one. The caller holds group.mu.
func (u *unacked) extendLastDelivery(sub *subscription, p topology.Partition, c *cursor, to topology.Offset) bool {
	for _, a := range slices.Backward(u.responses()) {
		for i := range a.deliveries {
			if d := &a.deliveries[i]; d.retry == nil && d.sub == sub && d.partition == p && d.cursor == c && d.epoch == c.epoch {
				d.to = to
				sub.moveTo(p, c, to)
				return true
			}
		}
	}
	return false
}

// recordResult records whether the given poll returned no records.
func (ses *session) recordResult(number uint64, records bool) {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.empty = 0
	if !records {
		ses.empty = number
	}
}

package fair

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/memory"
)

// Memory for requests that are still arriving.
//
// A sender decides how long its request takes to arrive, so every port reserves the memory for it
// with Lease.Receive, which adds these rules to those of the pool:
//
//  1. The larger a request is, the less of the pool it may fill (see ceilingsFor). Whatever large
//     requests do, smaller ones find room.
//  2. A request grows in steps as its bytes arrive, so that a declared length alone holds little.
//     Such partial leases may have to wait again, so together they hold only a part of the pool.
//     That part is small if rule 3 would reserve just the request's size. For an open-ended request,
//     rule 3 reserves the limit of its route, so its steps may use up to half of the pool, if that
//     leaves room for the largest request (see SetLargestRequest).
//  3. When no further step fits, the request reserves all that it can need at once. It then
//     completes or is rejected, so those that wait cannot deadlock.
//  4. The large requests of a principal do so in the order in which they first had to wait.
//  5. If partial leases leave too little for rule 3, a request reserves what they leave, and takes
//     the excess as it arrives. It waits for the excess only while running requests can free it.
//
// With steps alone, slow senders each hold a part and none completes. With whole reservations alone,
// a few senders that declare a length and then stall keep all other large requests out.

// Sizes of requests, in bytes.
const (
	// TinyRequest is the most that a transport may receive before it reserves memory. A tiny request
	// is therefore complete when it takes its part of a pool, and may use all of it.
	TinyRequest  = 4 << 10
	smallRequest = 64 << 10
)

// Need describes the memory of a request that is still arriving, in bytes. The request is open-ended
// if Most exceeds Declared, as when its body has no length or is compressed.
type Need struct {
	Now      int64 // in total, to receive its next bytes
	Declared int64 // for what the sender has announced; not positive if that is nothing
	Most     int64 // in total, to complete

	// SharesConnection is set while other requests use the same connection. Only one of them may wait,
	// so their steps may use most of the room that open-ended requests leave for others.
	SharesConnection bool
}

// Whole is the Need of a request that reserves its memory in one step.
func Whole(size int64) Need { return Need{Now: size, Declared: size, Most: size} }

// ceilings limit what a pool may hold once it has admitted a request. They are limits in the sense
// of Allows, so each has a reserve for lighter principals.
type ceilings struct {
	used    int64
	partial int64 // of all partial leases
	margin  int64 // what the additional steps of an open-ended request leave for smaller ones
	isLarge bool
}

func (p *Pool) ceilingsFor(size int64) ceilings {
	sixteenth := p.limit / 16
	raised := p.additionalPartial()
	switch {
	case size <= TinyRequest:
		return ceilings{used: p.limit, partial: 6 * sixteenth}
	case size <= smallRequest:
		return ceilings{used: 15*sixteenth + raised/4, partial: 6 * sixteenth}
	case size <= p.limit/128:
		return ceilings{used: 14*sixteenth + raised/2, partial: 5 * sixteenth, margin: sixteenth}
	case size <= p.limit/32:
		return ceilings{used: 14*sixteenth + raised/2, partial: 4 * sixteenth, margin: sixteenth + p.limit/64}
	default:
		return ceilings{used: 12*sixteenth + raised, partial: 2 * sixteenth, margin: 2*sixteenth + p.limit/32, isLarge: true}
	}
}

// stepCeilings returns the ceilings for a request's next step.
func (p *Pool) stepCeilings(need Need) ceilings {
	size := max(need.Now, need.Declared)
	ceiling := p.ceilingsFor(size)
	if need.Most <= need.Declared {
		return ceiling
	}
	if need.SharesConnection {
		ceiling.margin /= 4
	} else if size > smallRequest {
		// Slow open-ended requests leave room for those that can reserve their size.
		ceiling.used = min(ceiling.used, p.limit/16*14) - p.limit/32
	}
	ceiling.partial = max(ceiling.partial, p.openEndedShare()-ceiling.margin)
	return ceiling
}

// openEndedShare returns what partial leases may hold after the step of an open-ended request.
func (p *Pool) openEndedShare() int64 { return min(p.limit-p.largestRequest, p.limit/2) }

// additionalPartial returns about how much partial leases hold only because of openEndedShare. It
// raises the ceilings, because all of those requests may be waiting. A modest flow of others would
// otherwise keep every one of them from completing.
func (p *Pool) additionalPartial() int64 {
	partial := min(p.partialUsed, p.openEndedShare()-p.limit/16)
	return max(partial-p.limit/4, 0)
}

// SetLargestRequest sets the most memory that one request can need. The additional steps of
// open-ended requests leave that much free. It must be called before the pool is used.
func (p *Pool) SetLargestRequest(size int64) { p.largestRequest = size }

// receiver is a blocked call of Receive. The pool changes its lease under mu.
type receiver struct {
	lease      Lease
	need       Need
	isAdmitted bool
	done       chan struct{} // closed when the pool admits or rejects the request
}

// TryReceive is Receive without waiting. It reports whether l has grown.
func (l *Lease) TryReceive(need Need) bool {
	p := l.pool
	if p == nil || need.Now <= l.held {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	isFirst := p.receiving[l.principal] == 0
	return p.admitReceiver(l, need, isFirst)
}

// Receive raises l to at least need.Now for a request that is still arriving. It fails with
// memory.ErrBusy when the timeout expires or ctx ends. Once the request has arrived, the caller
// calls Resize or Release, unless the need was Whole.
//
// A request that needs more than large ones may hold gets all that they may hold, and the rest as it
// arrives. A Whole one is not charged for the rest.
func (l *Lease) Receive(ctx context.Context, need Need, timeout time.Duration) error {
	if l.TryReceive(need) {
		return nil
	}
	p := l.pool
	r := &receiver{lease: *l, need: need, done: make(chan struct{})}
	p.enqueue(r)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	select {
	case <-r.done:
	case <-ctx.Done():
	}
	isAdmitted := p.dequeue(r)
	*l = r.lease
	if !isAdmitted {
		return p.rejectReceiver()
	}
	return nil
}

func (p *Pool) rejectReceiver() error {
	p.rejections.Inc()
	return fmt.Errorf("%w: other requests hold the part of the pool %s that one of this size may use; retry, or send smaller requests",
		memory.ErrBusy, p.name)
}

// enqueue adds r behind the requests that first waited before it did.
func (p *Pool) enqueue(r *receiver) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.lease.ticket == 0 {
		p.tickets++
		r.lease.ticket = p.tickets
	}
	at := len(p.receivers)
	for at > 0 && p.receivers[at-1].lease.ticket > r.lease.ticket {
		at--
	}
	p.receivers = slices.Insert(p.receivers, at, r)
	adjust(p.receiving, r.lease.principal, 1)
	p.partialWaiting += r.lease.partial
	p.admitReceivers()
}

// dequeue ends the wait of r, and reports whether it was admitted.
func (p *Pool) dequeue(r *receiver) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := slices.Index(p.receivers, r)
	if at < 0 {
		return r.isAdmitted
	}
	p.receivers = slices.Delete(p.receivers, at, at+1)
	adjust(p.receiving, r.lease.principal, -1)
	p.partialWaiting -= r.lease.partial
	p.admitReceivers() // the next one may need less
	return false
}

// admitReceivers wakes the waiting requests that now fit, or that may wait no longer. The caller
// holds mu, as for the methods below.
func (p *Pool) admitReceivers() {
	if len(p.receivers) == 0 {
		return
	}
	isBehind := map[string]bool{} // by principal: an earlier request still waits
	var wholeWaiting int64        // held by the earlier whole leases that still wait
	p.receivers = slices.DeleteFunc(p.receivers, func(r *receiver) bool {
		l := &r.lease
		partial := l.partial
		r.isAdmitted = p.admitReceiver(l, r.need, !isBehind[l.principal])
		canFit := p.partialWaiting+wholeWaiting+r.need.Now <= p.limit
		mayWait := !l.isWhole || canFit // rule 5
		if r.isAdmitted || !mayWait {
			adjust(p.receiving, l.principal, -1)
			p.partialWaiting -= partial
			close(r.done)
			return true
		}
		isBehind[l.principal] = true
		wholeWaiting += l.held - l.partial
		return false
	})
}

// admitReceiver grows l if the rules allow it. isFirst means that no earlier request of its
// principal waits.
func (p *Pool) admitReceiver(l *Lease, need Need, isFirst bool) bool {
	if l.isWhole {
		return p.takeExcess(l, need.Now)
	}
	if need.Now < need.Most && p.takeStep(l, need) {
		return true
	}
	return p.takeWhole(l, max(need.Now, need.Most), isFirst)
}

func (p *Pool) takeStep(l *Lease, need Need) bool {
	if need.Declared > p.limit/2 {
		return false // a few parts of such requests would keep each other from completing
	}
	ceiling := p.stepCeilings(need)
	more := need.Now - l.held
	morePartial := need.Now - l.partial
	fitsPool := Allows(ceiling.used, p.used, p.held[l.principal], more)
	fitsPartial := Allows(ceiling.partial, p.partialUsed, p.partial[l.principal], morePartial)
	if !fitsPool || !fitsPartial {
		return false
	}
	p.setLease(l, need.Now, need.Now)
	return true
}

func (p *Pool) takeWhole(l *Lease, size int64, isFirst bool) bool {
	ceiling := p.ceilingsFor(size)
	if ceiling.isLarge {
		if !isFirst {
			return false
		}
		// Partial leases may be waiting too, so their memory is not worth waiting for.
		available := p.limit/16*12 - (p.partialUsed - l.partial)
		size = max(l.held, min(size, available))
	}
	if size > p.limit/2 {
		ceiling.used += (p.limit - ceiling.used) / 2 // or it would have to wait for an empty pool
	}
	more := size - l.held
	held := p.held[l.principal]
	fits := Allows(ceiling.used, p.used, held, more)
	fitsAsOnlyRequest := held == l.held && p.used+more <= p.limit
	if !fits && !fitsAsOnlyRequest {
		return false
	}
	p.setLease(l, size, 0)
	l.isWhole = true
	return true
}

// takeExcess grows a lease beyond its whole reservation, by the pool's ordinary rule.
func (p *Pool) takeExcess(l *Lease, size int64) bool {
	size = max(l.held, min(size, p.limit))
	if !Allows(p.limit, p.used, p.held[l.principal], size-l.held) {
		return false
	}
	p.setLease(l, size, 0)
	return true
}

// setLease sets what l holds, and how much of that counts as partial. It wakes nobody.
func (p *Pool) setLease(l *Lease, held, partial int64) {
	p.used += held - l.held
	adjust(p.held, l.principal, held-l.held)
	p.partialUsed += partial - l.partial
	adjust(p.partial, l.principal, partial-l.partial)
	l.held = held
	l.partial = partial
}

// adjust adds n to a principal's count, and keeps no entry for 0.
func adjust(counts map[string]int64, principal string, n int64) {
	if n == 0 {
		return
	}
	counts[principal] += n
	if counts[principal] == 0 {
		delete(counts, principal)
	}
}

package ownership

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/pages"
)

// rpc sends requests and matches their responses. A request to this broker is queued and served like
// a peer's, so its own vote is also persisted before it counts. Large tables travel as pages (O18),
// but the other parts see only complete messages.
type rpc struct {
	*knowledge

	pending  map[uint64]responseHandler // by call id; each runs at most once
	lastCall uint64                     // ids are not reused within an incarnation
	local    []localMessage             // in order; each Step delivers all of them
	early    []earlyPromise             // each is handled by its deadline
}

type responseHandler = func(resp any, err error)

func ignoreResponse(any, error) {}

// caller is the sender of a request that awaits a response.
type caller struct {
	broker  topology.Ordinal
	id      uint64 // of the Request or, if local, of the call
	local   bool
	missing pages.Missing // pages that a promise must carry in full
}

// localMessage is a request or a response from this broker to itself.
type localMessage struct {
	call      uint64
	req, resp any
}

// call sends a request to a broker, which may be this one. It never calls done before it returns.
func (c *rpc) call(to topology.Ordinal, req any, timeout time.Duration, done responseHandler) {
	if to == c.cfg.Self {
		c.local = append(c.local, localMessage{call: c.expect(done), req: req})
	} else {
		c.send(exchange{to: to, req: req, timeout: timeout, done: done})
	}
}

// expect registers the handler of a call's response and returns the call's id.
func (c *rpc) expect(done responseHandler) uint64 {
	c.lastCall++
	c.pending[c.lastCall] = done
	return c.lastCall
}

func (c *rpc) complete(call uint64, resp any, err error) {
	if done := c.pending[call]; done != nil {
		delete(c.pending, call)
		done(resp, err)
	}
}

// reply sends a response. Decisions in a response are sent in full.
func (c *rpc) reply(to caller, resp any) {
	if to.local {
		c.local = append(c.local, localMessage{call: to.id, resp: resp})
		return
	}
	if p, ok := resp.(topology.Promise); ok && c.encoder.paged(len(p.States)) {
		p.Pages, p.States = c.encoder.cache.Pack(pages.States(p.States), to.missing.Has), nil
		resp = p
	}
	c.emit(Reply{to.id, c.packDecisions(resp, pages.All)})
}

// deliverLocal delivers this broker's messages to itself until none is left.
func (c *rpc) deliverLocal(serve func(caller, any)) {
	for len(c.local) > 0 {
		msg := c.local[0]
		c.local = c.local[1:]
		if msg.req != nil {
			serve(caller{broker: c.cfg.Self, id: msg.call, local: true}, msg.req)
		} else {
			c.complete(msg.call, msg.resp, nil)
		}
	}
}

// receiveRequest restores and serves a peer's request, or responds with the pages that it lacks.
func (c *rpc) receiveRequest(ev Request, serve func(caller, any)) {
	from := caller{broker: ev.From, id: ev.ID}
	req, err := c.restore(ev.Req)
	if p, ok := req.(topology.Propose); ok {
		from.missing = p.Missing
	}
	switch _, commit := ev.Req.(topology.Commit); {
	case err == nil:
		serve(from, req)
	case commit:
		c.reply(from, topology.Committed{Outcome: topology.OutcomeFailed, Missing: pages.MissingIn(err)})
	default:
		c.reply(from, topology.Accepted{Outcome: topology.OutcomeFailed, Missing: pages.MissingIn(err), Text: err.Error()})
	}
}

// exchange is a call to a peer, which is repeated once if either side lacks pages.
type exchange struct {
	to      topology.Ordinal
	req     any
	timeout time.Duration
	done    responseHandler
	missing pages.Missing // nil for the first call
}

func (c *rpc) send(x exchange) {
	req := c.packDecisions(x.req, x.missing.Has)
	propose, ok := req.(topology.Propose)
	if ok {
		propose.Missing = x.missing
		req = propose
	}
	id := c.expect(func(resp any, err error) {
		if err != nil {
			x.done(resp, err)
		} else if p, ok := resp.(topology.Promise); ok && p.Pages != nil && x.missing == nil {
			c.early = append(c.early, earlyPromise{x, p, propose.Closing, c.now.Add(c.cfg.FinishWait)})
		} else {
			c.receive(x, resp)
		}
	})
	c.emit(Call{id, x.to, req, x.timeout})
}

func (c *rpc) receive(x exchange, resp any) {
	resp, err := c.restore(resp)
	missing := pages.MissingIn(err)
	switch r := resp.(type) {
	case topology.Accepted:
		missing = r.Missing
	case topology.Committed:
		missing = r.Missing
	}
	if len(missing) == 0 || x.missing != nil {
		x.done(resp, err)
		return
	}
	x.missing = missing
	c.send(x)
}

// earlyPromise is a promise that waits for the proposer's own seal, which supplies most pages.
type earlyPromise struct {
	call     exchange
	promise  topology.Promise
	closing  []topology.Generation
	deadline time.Time
}

// receivePromises handles the early promises that need not wait any longer.
func (c *rpc) receivePromises(sealing func(topology.Generation) bool) {
	early := c.early
	c.early = nil
	for _, e := range early {
		if c.now.Before(e.deadline) && slices.ContainsFunc(e.closing, sealing) {
			c.early = append(c.early, e)
		} else {
			c.receive(e.call, e.promise)
		}
	}
}

func (c *rpc) packDecisions(msg any, full func(pages.Hash) bool) any {
	return mapDecisions(msg, func(d *topology.Decision) {
		if c.encoder.paged(len(d.Ends)) {
			d.Pages, d.Ends = c.encoder.cache.Pack(pages.Ends(d.Ends), full), nil
		}
	})
}

// restore replaces the pages in a peer's message with their contents. It returns no message if
// that fails.
func (c *rpc) restore(msg any) (_ any, err error) {
	if p, ok := msg.(topology.Promise); ok && p.Pages != nil {
		if p.States, err = c.encoder.cache.UnpackStates(p.Pages); err != nil {
			return nil, err
		}
		p.Pages = nil
		msg = p
	}
	msg = mapDecisions(msg, func(d *topology.Decision) {
		if d.Pages != nil && err == nil {
			d.Ends, err = c.encoder.cache.UnpackEnds(d.Pages)
			d.Pages = nil
		}
	})
	if err != nil {
		return nil, err
	}
	return msg, nil
}

// mapDecisions returns a copy of msg in which change has been applied to every decision.
func mapDecisions(msg any, change func(*topology.Decision)) any {
	one := func(d *topology.Decision) *topology.Decision {
		if d == nil {
			return nil
		}
		copied := *d
		change(&copied)
		return &copied
	}
	each := func(list []topology.Decision) []topology.Decision {
		list = slices.Clone(list)
		for i := range list {
			change(&list[i])
		}
		return list
	}
	switch msg := msg.(type) {
	case topology.Accept:
		change(&msg.Decision)
		return msg
	case topology.Commit:
		change(&msg.Decision)
		return msg
	case topology.Promise:
		msg.Accepted, msg.Known, msg.Joint = one(msg.Accepted), each(msg.Known), slices.Clone(msg.Joint)
		for i, d := range msg.Joint {
			msg.Joint[i] = one(d)
		}
		return msg
	case topology.Accepted:
		msg.Known = each(msg.Known)
		return msg
	case topology.Decisions:
		msg.Decisions, msg.Derived = each(msg.Decisions), each(msg.Derived)
		return msg
	}
	return msg
}

package ownership

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/topology"
)

// Exchange of log ends (O18).
//
// Replicas agree on every log that was not written recently, so they need not send it:
//
//  1. A replica caches the pages of its log states when it seals.
//  2. A promise, accept or commit carries only the hash of each page.
//  3. A receiver that lacks pages names them, and the call is repeated once with those in full.
//
// A message is restored completely or not handled at all, so the rest of the Machine sees only
// complete promises and decisions. Decisions that were differences from their predecessors would
// make new replicas, splits, joins and recovery depend on a chain of earlier decisions.

// paged reports whether a table of so many logs is sent and stored as pages.
func (m *Machine) paged(logs int) bool {
	return logs >= m.cfg.PagedFrom && m.cfg.Level() >= topology.Level3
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

func (m *Machine) packDecisions(msg any, full func(pageHash) bool) any {
	return mapDecisions(msg, func(d *topology.Decision) {
		if m.paged(len(d.Ends)) {
			d.Pages, d.Ends = m.pages.pack(endTable(d.Ends), full), nil
		}
	})
}

// packResponse prepares a response for a peer. Decisions in a response are sent in full.
func (m *Machine) packResponse(resp any, missing missingPages) any {
	if p, ok := resp.(topology.Promise); ok && m.paged(len(p.States)) {
		p.Pages, p.States = m.pages.pack(stateTable(p.States), missing.has), nil
		resp = p
	}
	return m.packDecisions(resp, allPages)
}

// restore replaces the pages in a peer's message with their contents. It returns no message if
// that fails.
func (m *Machine) restore(msg any) (_ any, err error) {
	if p, ok := msg.(topology.Promise); ok && p.Pages != nil {
		if p.States, err = unpack(&m.pages, p.Pages, asState); err != nil {
			return nil, err
		}
		p.Pages = nil
		msg = p
	}
	msg = mapDecisions(msg, func(d *topology.Decision) {
		if d.Pages != nil && err == nil {
			d.Ends, err = unpack(&m.pages, d.Pages, asEnd)
			d.Pages = nil
		}
	})
	if err != nil {
		return nil, err
	}
	return msg, nil
}

// askedByPeer restores and handles a request.
func (m *Machine) askedByPeer(ev Asked) {
	a := ask{id: ev.ID, from: ev.From}
	req, err := m.restore(ev.Req)
	if p, ok := req.(topology.Propose); ok {
		a.missing = p.Missing
	}
	switch _, commit := ev.Req.(topology.Commit); {
	case err == nil:
		m.asked(a, req)
	case commit:
		m.reply(a, topology.Committed{Outcome: topology.OutcomeFailed, Missing: missingIn(err)})
	default:
		m.reply(a, topology.Accepted{Outcome: topology.OutcomeFailed, Missing: missingIn(err), Text: err.Error()})
	}
}

// exchange is a call to a peer, which is repeated once if either side lacks pages.
type exchange struct {
	to      topology.Ordinal
	req     any
	timeout time.Duration
	done    func(resp any, err error)
	missing missingPages // nil for the first call
}

func (m *Machine) send(x exchange) {
	req := m.packDecisions(x.req, x.missing.has)
	propose, ok := req.(topology.Propose)
	if ok {
		propose.Missing = x.missing
		req = propose
	}
	id := m.expect(x.to, func(resp any, err error) {
		if err != nil {
			x.done(resp, err)
		} else if p, ok := resp.(topology.Promise); ok && p.Pages != nil && x.missing == nil {
			m.early = append(m.early, earlyPromise{x, p, propose.Closing, m.now.Add(m.cfg.FinishWait)})
		} else {
			m.receive(x, resp)
		}
	})
	m.emit(Call{id, x.to, req, x.timeout})
}

func (m *Machine) receive(x exchange, resp any) {
	resp, err := m.restore(resp)
	missing := missingIn(err)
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
	m.send(x)
}

// earlyPromise is a promise that waits for the proposer's own seal, which supplies most pages.
type earlyPromise struct {
	call     exchange
	promise  topology.Promise
	closing  []topology.Generation
	deadline time.Time
}

// receivePromises handles the early promises that need not wait any longer.
func (m *Machine) receivePromises() {
	sealing := func(g topology.Generation) bool { r := m.registers[g.ID()]; return r != nil && r.sealing }
	early := m.early
	m.early = nil
	for _, e := range early {
		if m.now.Before(e.deadline) && slices.ContainsFunc(e.closing, sealing) {
			m.early = append(m.early, e)
		} else {
			m.receive(e.call, e.promise)
		}
	}
}

package ownership

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Phase two (O2, O3) makes the decision final:
//
//  1. The proposer sends the decision to the generation's replicas (requestAccepts).
//  2. Each replica persists it, unless it has promised a higher ballot meanwhile (acceptor.accept).
//  3. Once a quorum has accepted it, the decision is final, whether or not the proposer lives to hear
//     that. The promises for any higher ballot include one of those replicas, so its proposer adopts it.
//  4. The proposer commits the decision (learner.learn), and announces it to all peers. Only a broker
//     that knows it to be final truncates its logs and opens the successors.

func (p *proposer) requestAccepts(at *attempt) { p.broadcast(at, accepting, p.sendAccept) }

func (p *proposer) sendAccept(at *attempt, to topology.Ordinal) {
	p.callReplica(at, to, topology.Accept{Closing: at.closes, Decision: *at.decision}, func(resp any, err error) {
		a, ok := resp.(topology.Accepted)
		p.observe(a.Ballot)
		switch {
		case !p.inPhase(at, accepting):
			p.learner.learnAll(a.Known)
		case err != nil || !ok:
			p.exclude(at, to, fmt.Sprint(err))
		case a.Outcome != topology.OutcomeAccepted:
			p.rejected(at, to, rejection{a.Outcome, a.Have, a.Known, a.Text}, p.sendAccept)
		case a.Ballot != at.ballot:
			p.exclude(at, to, "replica accepted another ballot")
		default:
			at.accepts[to] = true
			if isQuorum(p, at, at.accepts) {
				p.commit(at)
			}
		}
	})
}

// commit persists the final decision before any peer hears that it is final, and before the first append.
func (p *proposer) commit(at *attempt) {
	id := at.gen().ID()
	p.forget(id)
	if err := p.learner.learn(*at.decision, at.pollsFrom); err != nil {
		p.log(Warn, "failed to apply a local decision", Field{"tx", at.decision.Tx}, Field{"error", err})
		return
	}
	for _, o := range sortedOrdinals(p.members.peers) {
		p.announcer.announce(o, nil, p.history.ClosedBy(id))
	}
}

package ownership

import "github.com/google/uuid"

// A split is an ordinary decision with two successors (O9). One register holds both, so the split is
// atomic. testdata/split.trace shows one.
//
//  1. A broker whose natural range starts inside a generation sends SplitStart to that generation's
//     leader (scaler.requestSplits).
//  2. The leader starts an attempt when it has no other (scaler.splitFor). It first checks that the new
//     broker responds, while the range still takes writes (invite).
//  3. Both phases run as usual. The leader keeps the first part, and the new broker leads the second
//     (planner.split). Only the old replicas vote. The new leader needs no records to start at the
//     decided ends.
//  4. If the new broker disappears after the seal, the attempt cannot be undone. It continues with one
//     successor instead (cancelSplit).

func (p *proposer) invite(at *attempt) {
	p.probe(at, at.splitFor, p.cfg.ProposeTimeout, func(at *attempt) {
		if at.present[at.splitFor] == uuid.Nil { // nothing is sealed, and the broker will ask again
			p.onSplitFailed(at.splitFor)
			p.forget(at.gen().ID())
			return
		}
		p.requestPromises(at)
	})
}

func (p *proposer) cancelSplit(at *attempt) {
	p.onSplitFailed(at.splitFor)
	at.reason = reasonFinish
}

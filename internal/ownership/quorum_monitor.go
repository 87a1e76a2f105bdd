package ownership

import (
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// quorumMonitor logs the generations that have lacked a quorum for a failure timeout, the brokers that
// they wait for, and their recovery (O14).
type quorumMonitor struct {
	*triggers

	outages byGeneration[*outage] // only of open generations, and of genesis
}

type outage struct {
	since  time.Time
	logged string // the missing brokers, as last logged
}

// forget drops the outage of a closed generation. That of genesis stays until check has logged its end.
func (q *quorumMonitor) forget(id topology.GenerationID) {
	if id != topology.Genesis {
		delete(q.outages, id)
	}
}

// check examines the given generations. bootstrap is what genesis waits for.
func (q *quorumMonitor) check(bootstrap string, open []*topology.Generation) {
	q.update(topology.Genesis, bootstrap, "cluster has not formed yet; rejecting writes", "cluster formed")
	for _, g := range open {
		q.update(g.ID(), q.members.waitingFor(g), "quorum lost; range is rejecting writes", "quorum restored")
	}
}

func (q *quorumMonitor) update(id topology.GenerationID, missing, lostMsg, restoredMsg string) {
	switch o := q.outages[id]; {
	case missing == "" && o == nil:
	case missing == "":
		delete(q.outages, id)
		if o.logged != "" {
			q.log(Info, restoredMsg, about(id, Field{"seconds", q.since(o.since).Seconds()})...)
		}
	case o == nil:
		q.outages[id] = &outage{since: q.now}
	case o.logged != missing && q.since(o.since) >= q.cfg.FailureTimeout:
		o.logged = missing
		q.log(Warn, lostMsg, about(id, Field{"waits", missing})...)
	}
}

package ownership

import (
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/history"
)

// The parts of a Machine form three layers. A part embeds its layer if it needs other parts, and each
// layer embeds the one below. A part can therefore use those beside and below it, but none above it.

// knowledge is the lowest layer: what this broker knows of the cluster, and its means to call peers.
// Nothing in it votes or decides.
type knowledge struct {
	*env
	history   *history.History // the committed decisions
	registers registerSet      // this broker's votes on the open generations
	size      *clusterSize     // how many brokers there should be
	disks     *diskRegistry    // which disks may still vote
	members   *members         // which brokers are up, and which generations have a quorum
	planner   *planner         // the placement, and the successors that approach it
	detector  *detector        // which leaders have failed
	backoff   *backoff         // when this broker may propose again
	recovery  *recovery        // an operator's request to force decisions
	encoder   *encoder         // the stored form of log ends
	rpc       *rpc             // calls to peers and to this broker
}

// protocol is the middle layer: it makes decisions and spreads them. Unless a decision is forced,
// its safety does not depend on which attempts are started, or when.
type protocol struct {
	*knowledge
	proposer  *proposer  // runs both phases for a change
	acceptor  *acceptor  // votes in both phases
	learner   *learner   // commits the decisions that a quorum has accepted
	announcer *announcer // pushes new decisions to peers
	gossiper  *gossiper  // exchanges digests, and fetches missed decisions
	deriver   *deriver   // reconstructs lost log ends
	pruner    *pruner    // bounds the history
}

// triggers is the top layer: it decides when to propose, and what.
type triggers struct {
	*protocol
	policy       *policy        // chooses the next change of each generation
	scaler       *scaler        // finds the splits, drains and joins that are due
	handover     *handover      // asks a follower to take over from this leader
	bootstrapper *bootstrapper  // proposes genesis
	monitor      *quorumMonitor // logs the generations that lack a quorum
}

func newKnowledge(cfg Config, st State) *knowledge {
	e := &env{cfg: cfg.withDefaults(), warned: map[string]time.Time{}}
	k := &knowledge{env: e, history: history.New(st.Cluster), registers: restoreRegisters(st.Registers)}
	configured := Size{cfg.Size, cfg.Epoch}
	k.size = &clusterSize{knowledge: k, latest: configured, discovered: configured, reported: st.Reported}
	k.disks = newDiskRegistry(e, st)
	k.members = &members{knowledge: k, peers: map[topology.Ordinal]*peer{}}
	k.planner = newPlanner(k, st.Zones)
	k.detector = &detector{
		knowledge:   k,
		silentSince: byGeneration[time.Time]{},
		downSince:   byGeneration[time.Time]{},
		suspicions:  map[suspicionKey]*suspicion{},
	}
	k.backoff = &backoff{knowledge: k, timers: byGeneration[retryTimers]{}}
	k.recovery = &recovery{knowledge: k}
	k.encoder = &encoder{env: e}
	k.rpc = &rpc{knowledge: k, pending: map[uint64]responseHandler{}}
	return k
}

func newProtocol(k *knowledge) *protocol {
	p := &protocol{knowledge: k}
	p.proposer = &proposer{protocol: p, attempts: byGeneration[*attempt]{}}
	p.acceptor = &acceptor{protocol: p}
	p.learner = &learner{protocol: p, untruncated: map[uuid.UUID]bool{}, pollsFrom: byGeneration[time.Time]{}}
	p.announcer = &announcer{protocol: p, outboxes: map[topology.Ordinal]*outbox{}}
	p.gossiper = &gossiper{protocol: p, fetching: map[topology.Ordinal]bool{}, fetchFailures: map[topology.Ordinal]int{}}
	p.deriver = &deriver{protocol: p, pending: byGeneration[*derivation]{}}
	p.pruner = &pruner{protocol: p}
	return p
}

func newTriggers(p *protocol) *triggers {
	t := &triggers{protocol: p}
	t.policy = &policy{triggers: t, tenures: map[token.Token]tenure{}}
	t.scaler = &scaler{triggers: t, splits: map[topology.Ordinal]splitRequest{}, drainSince: byGeneration[time.Time]{}}
	t.handover = &handover{
		triggers:     t,
		resigned:     byGeneration[string]{},
		requestedAt:  byGeneration[time.Time]{},
		invitedUntil: byGeneration[time.Time]{},
		renewing:     byGeneration[bool]{},
	}
	t.bootstrapper = &bootstrapper{triggers: t}
	t.monitor = &quorumMonitor{triggers: t, outages: byGeneration[*outage]{}}
	return t
}

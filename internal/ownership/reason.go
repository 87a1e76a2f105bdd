package ownership

import "github.com/skeinmq/skein/internal/core/topology"

// reason is why a generation is closed. The zero value means that there is none.
//
// To add a reason, add a row to the table below, and return it from policy.reasonToLead (policy.go).
// Scheduling and the metric follow from the row. The name is stored and sent to peers, so it must never
// change. A broker treats a name that it does not know like a resignation, which is safe.
type reason struct {
	name   string // the successors' Generation.Reason, and a label of skein_ownership_decisions_total
	traits trait  // any combination
}

type trait int

const (
	// voluntary: the generation works until it is closed, so the change waits for a quiet moment (O7).
	voluntary trait = 1 << iota
	// scalingStep: more steps toward the placement may follow, so the range gets a longer rest (R5).
	scalingStep
	// forced: a majority of the disks is superseded, so all that remain vote instead (O17, O21).
	// Each such reason also needs a case in proposer.quorum, and its margin in decide.go.
	forced
)

// The table of reasons.
var (
	reasonGenesis   = define("genesis", 0)                      // the cluster is created (O11)
	reasonFailover  = define("failover", 0)                     // the leader has failed (O8)
	reasonRestart   = define("restart", 0)                      // the leader is a new incarnation (O15)
	reasonGoodbye   = define("goodbye", 0)                      // the leader asked a follower to take over (O8)
	reasonNewDisk   = define("new disk", 0)                     // a follower's disk was replaced (O12)
	reasonFinish    = define("finish", 0)                       // an abandoned change left it sealed (O7)
	reasonCatchUp   = define("catch-up", voluntary)             // a follower skips a long backlog (P3)
	reasonReturn    = define("return", voluntary|scalingStep)   // the natural leader fails back (O8)
	reasonReplicas  = define("replicas", voluntary|scalingStep) // the natural followers are restored (R4)
	reasonDrain     = define("drain", voluntary|scalingStep)    // a replica is decommissioning (O10)
	reasonSplit     = define("split", voluntary|scalingStep)    // a natural range starts inside it (O9)
	reasonJoin      = define("join", voluntary|scalingStep)     // no natural range starts at its end (O10)
	reasonRecover   = define(topology.ReasonRecover, forced)    // an operator declared disks lost (O17)
	reasonPowerLoss = define(topology.ReasonPowerLoss, forced)  // a majority lost unflushed records (O21)
)

// reasons is the table by name. It lacks one kind of reason: a leader that resigns and then closes its
// own generation stores its complaint as the name. That has no traits, and the metric calls it "lost".
var reasons = map[string]reason{}

func define(name string, traits trait) reason {
	reasons[name] = reason{name, traits}
	return reasons[name]
}

func (r reason) is(t trait) bool { return r.traits&t != 0 }

package ownership

import "time"

const (
	// syncsPerVote is how many syncs the local database needs for one durable write.
	syncsPerVote = 2
	// votesPerPhase is how many writes a phase can wait for: a running one and its own, first at the
	// proposer and then at a replica.
	votesPerPhase = 4
	// openVotes is how long a broker leaves its disk to a new generation before it starts a voluntary
	// change of another range, in votes. Each replica must store the decision and truncate its logs.
	openVotes = 6
	// maxOpenTime bounds that wait, because scaling takes dozens of changes.
	maxOpenTime = 3 * time.Second
	// settleVotes is the pause between voluntary changes of one range. It is about twice as long as a change.
	settleVotes = 12
	// settlePauses is the same pause after a step of scaling, in multiples of that step's duration.
	settlePauses = 4
	// minSettleTime is added to that, so that clients that back off find the range open between two steps.
	minSettleTime = time.Second
	// maxSettleTime bounds that pause.
	maxSettleTime = 5 * time.Second
	// staggerSteps is how many different delays stagger gives to the brokers.
	staggerSteps = 6
	// maxVoteTime keeps one very long write from suspending all timeouts.
	maxVoteTime = 3 * time.Second
	// voteTimeTTL is how long the duration of the latest write counts.
	voteTimeTTL = 10 * time.Second
)

// voteTime estimates how long a replica needs to persist a vote.
func (e *env) voteTime() time.Duration {
	estimate := syncsPerVote * e.health.Sync
	if e.since(e.lastWriteAt) < voteTimeTTL {
		estimate = max(estimate, e.lastWrite)
	}
	return min(estimate, maxVoteTime)
}

// slack is added to every wait for another broker's step (O7). Fixed timeouts would let replicas with
// slow disks or little CPU time outbid each other forever. On a healthy broker it is negligible.
func (e *env) slack() time.Duration { return votesPerPhase*e.voteTime() + e.health.Patience }

// openTime is how long a broker starts no voluntary change after it has learned of a new generation.
func (e *env) openTime() time.Duration { return min(openVotes*e.voteTime(), maxOpenTime) }

// stagger is how long this broker leaves a voluntary change to others. One event can end the waits of
// all brokers, and each must hear of an earlier one's proposal before it makes its own.
func (e *env) stagger() time.Duration {
	return time.Duration(e.cfg.Self%staggerSteps) * e.voteTime() / 2
}

// roundTimeout is how long one round of votes may take.
func (e *env) roundTimeout() time.Duration { return e.cfg.ProposeTimeout + e.slack() }

// turn is how long a candidate has to take over a generation before the next one steps in.
func (e *env) turn() time.Duration { return 2*e.cfg.FailureTimeout + e.slack() }

package ledger

import "time"

// A job that crashes its worker also ends the leases of its neighbors, and the ledger cannot tell them
// apart (Q5):
//
//  1. A crash is the expiry of a lease whose job had started. A job counts its crashes until a worker
//     reports a result.
//  2. From its third crash on, it is a suspect. It is alone in its response, and its worker gives it a turn
//     in which no other job can be blamed.
//  3. Only the crash of a suspect can be fatal: its sixth, or that of its last delivery. Any other job
//     gets its last delivery again.
//
// An expiry is no crash if the holder has rules of its own, or if the brokers may have caused it.
//
// Suspects run one at a time, so two kills of a worker, as by a failed rollout, must not make any.
//
// Counting deliveries would need no state of its own. But a job that has only failed during an outage would
// then be a suspect after one kill, and one that does crash would do so until its deliveries are used up.

const (
	suspectCrashes = 3
	fatalCrashes   = 6
	maxTurn        = time.Hour
)

// reasonCrashes is the reason of a job that has died of its crashes.
const reasonCrashes = "the lease expired %d times in a row; the job may crash its worker"

func (f *fields) isSuspect() bool { return f.Crashes >= suspectCrashes }

// IsAtMostOnce reports whether the queue repeats no job that has started, whatever has ended its lease.
func (d *Definition) IsAtMostOnce() bool { return d.MaxDeliveries == 1 }

// countsCrashes reports whether those rules apply to a lease. Kafka, SQS and webhooks have their own.
func (d *Definition) countsCrashes(e *entry) bool {
	return e.Session == 0 && !e.TimesOut && !d.IsAtMostOnce()
}

// countCrash is step 1, for a lease that has expired. A job that crashes its worker does so after about
// the same time in each run, so twice that time is enough for its turn.
func (f *fields) countCrash() {
	f.Crashes = min(f.Crashes+1, fatalCrashes)
	if f.isSuspect() {
		f.Turn = int32(min(2*(f.Due-f.Started), maxTurn.Milliseconds()))
	}
}

// forgetCrashes follows a result, which shows that the job does not crash its worker.
func (f *fields) forgetCrashes() {
	f.Expired = false
	f.Crashes = 0
	f.Turn = 0
}

// hasCrashedTooOften is step 3, for a suspect whose crash has been counted.
func (d *Definition) hasCrashedTooOften(e *entry) bool {
	isUnlimited := d.MaxDeliveries == 0
	if isUnlimited {
		return false
	}
	return e.Crashes >= fatalCrashes || d.hasLeftAtMost(e, 0)
}

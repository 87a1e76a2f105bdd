package journal

import "time"

// Effect is a call that a machine makes to the rest of the cluster. The driver repeats it until it
// succeeds or the generation ends, so it must be idempotent. Effects are not stored: a successor
// derives the unfinished ones from its state in Start. They run concurrently and in any order.
type Effect struct {
	// Call describes the call to the driver, which uses it without the machine's lock. It must not
	// alias state that the machine changes. If it is a pointer, it can carry a result to Done.
	Call any
	// Done runs at most once, after the call has succeeded. It may change the machine.
	Done func(now time.Time)
}

// Send queues an effect. Like a response, it waits for the records queued before it (K2).
func (j *Journal) Send(call any, done func(now time.Time)) {
	j.unfinished++
	e := Effect{call, func(now time.Time) {
		j.unfinished--
		done(now)
	}}
	Hold(j, func(e Effect, err error) {
		if err == nil {
			j.effects = append(j.effects, e)
		}
	})(e, nil)
}

// Effects takes the effects that may start.
func (j *Journal) Effects() []Effect {
	ready := j.effects
	j.effects = nil
	return ready
}

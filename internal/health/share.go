package health

import (
	"math"
	"time"
)

// Share is the part of recent time during which a broker's work has stalled, from 0 to maxShare. It
// is an exponential moving average.
type Share float64

const (
	stallingShare Share = 0.1  // a broker below it is healthy
	impairedShare Share = 0.25 // no single operation reaches it
	maxShare      Share = 0.4  // bounds how long a verdict outlasts its fault
)

// meter measures the Share of one resource. Stalls that overlap count once.
type meter struct {
	share        Share
	countedUntil time.Time
}

// count adds a stall to a meter.
func (l *limits) count(m *meter, began time.Time, lasted time.Duration) {
	ended := began.Add(lasted)
	if !ended.After(m.countedUntil) {
		return
	}
	uncounted := min(lasted, ended.Sub(m.countedUntil))
	m.countedUntil = ended
	m.share = min(m.share+Share(uncounted)/Share(l.memory), maxShare)
}

// decay returns what remains of a share after some time.
func (l *limits) decay(s Share, elapsed time.Duration) Share {
	const negligible = 0.001
	if s < negligible {
		return 0
	}
	return s * Share(math.Exp(-float64(elapsed)/float64(l.memory)))
}

// toScore encodes a share as the duration that Vitals carries.
func (l *limits) toScore(s Share) time.Duration { return time.Duration(s * Share(l.memory/4)) }

func (l *limits) fromScore(score time.Duration) Share {
	return min(Share(score)/Share(l.memory/4), maxShare)
}

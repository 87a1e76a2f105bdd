package push

import "time"

// paceWindow is how much of a sender's work it leases ahead.
const paceWindow = 50 * time.Millisecond

// pace estimates how many requests a sender completes in a paceWindow. It is not safe for concurrent use.
type pace struct {
	start             time.Time // of the current window
	current, previous int
}

// add counts a request. Slow ones predict nothing, although many of them can end in the same window.
func (p *pace) add(began, ended time.Time) {
	if ended.Sub(began) < paceWindow {
		p.advance(ended)
		p.current++
	}
}

func (p *pace) perWindow(now time.Time) int {
	p.advance(now)
	return max(p.current, p.previous)
}

func (p *pace) advance(now time.Time) {
	switch age := now.Sub(p.start); {
	case age >= 2*paceWindow:
		*p = pace{start: now}
	case age >= paceWindow:
		*p = pace{start: p.start.Add(paceWindow), previous: p.current}
	}
}

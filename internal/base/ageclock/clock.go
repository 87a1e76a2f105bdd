// Package ageclock measures the age of stored data, so that a wrong clock expires nothing early.
//
// Data carries the wall time of the broker that wrote it. Subtracting that from the current wall time
// overstates its age if this clock is ahead now, or if the writer's was behind then. A broker cannot know
// which clock is right, so it does not choose:
//
//  1. It reads its own wall clock and those of its peers. Readings that advance with its uptime form a
//     timeline. A clock that steps, or that differs from the others, begins another timeline.
//  2. A timeline that is no longer read keeps advancing with the uptime.
//  3. The age of a timestamp is the lowest by any timeline that can have produced it.
//  4. Timelines survive restarts. A long stop looks just like a step ahead, so it adds nothing to ages
//     unless a peer's timeline spans it.
//
// A step therefore delays only the expiry of what was written before it, until that is really due.
// Ignoring a step for a fixed time would be simpler, but would delete everything if nobody noticed in time.
package ageclock

import (
	"slices"
	"sync"
	"time"
)

const (
	// tolerance is how far the readings of one timeline may differ. It exceeds askTimeout.
	tolerance = 5 * time.Second
	// maxUnseen is how long a clock may run without being read. A timeline can have produced timestamps
	// for so long beyond its readings, and a stop of that length needs no confirmation.
	maxUnseen = 10 * time.Minute
	// maxTimelines bounds the state. The timeline that was read least recently is forgotten first.
	maxTimelines = 256
)

// timeline is a series of readings of a wall clock without a step.
type timeline struct {
	first, last time.Time // readings
	seen        time.Time // the uptime at last
}

// at returns what the clock shows at an uptime, or would have shown.
func (l timeline) at(uptime time.Time) time.Time { return l.last.Add(uptime.Sub(l.seen)) }

func agree(a, b time.Time) bool { return a.Sub(b).Abs() <= tolerance }

// Clock is safe for concurrent use.
type Clock struct {
	cfg Config

	mu        sync.Mutex
	timelines []timeline
	unsaved   bool // a timeline has begun or moved since the last save
	stop      *stop
}

// stop is the time before this start, while it is unconfirmed.
type stop struct {
	from, to time.Time // wall times
	uptime   time.Time // at to
}

// read returns the wall time, without the monotonic reading that would hide its steps, and the uptime.
func (c *Clock) read() (wall, uptime time.Time) { return c.cfg.Wall().Round(0), c.cfg.Uptime() }

// Age returns how long ago a broker's clock showed t. While all clocks are right, that is time.Since(t).
// It is negative for a future time that no clock has shown.
func (c *Clock) Age(t time.Time) time.Duration {
	wall, uptime := c.read()
	age := wall.Sub(t)
	isFuture := age < -maxUnseen

	c.mu.Lock()
	defer c.mu.Unlock()
	var ages []time.Duration
	for _, l := range c.timelines {
		switch now := l.at(uptime); {
		case agree(now, wall):
		case t.Sub(l.last) > maxUnseen:
		case isFuture && l.first.Sub(t) > maxUnseen:
		default:
			ages = append(ages, max(0, now.Sub(t)))
		}
	}
	switch {
	case len(ages) == 0:
		return age
	case isFuture:
		return slices.Min(ages)
	}
	return min(age, slices.Min(ages))
}

// Earliest returns the earliest current time by any clock that was read within a period. Unlike Age, it
// lets one wrong reading delay all expiry for that period, so it suits data that is cheap to keep.
func (c *Clock) Earliest(period time.Duration) time.Time {
	wall, uptime := c.read()
	c.mu.Lock()
	defer c.mu.Unlock()
	earliest := wall
	for _, l := range c.timelines {
		now := l.at(uptime)
		isRecent := uptime.Sub(l.seen)-maxUnseen <= period
		if isRecent && now.Before(earliest) && !agree(now, wall) {
			earliest = now
		}
	}
	return earliest
}

// Reading is a broker's wall time.
type Reading struct {
	Now   int64 `json:"now"`   // Unix ms
	Since int64 `json:"since"` // Unix ms; the first reading of its timeline
}

// Read records and returns this broker's wall time.
func (c *Clock) Read() Reading {
	wall, uptime := c.read()
	c.mu.Lock()
	defer c.mu.Unlock()
	return Reading{Now: wall.UnixMilli(), Since: c.record(wall, uptime).first.UnixMilli()}
}

// observe records the Reading of a peer.
func (c *Clock) observe(r Reading) {
	now, uptime := time.UnixMilli(r.Now), c.cfg.Uptime()
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.stop; s != nil {
		sameTimeline := agree(now, s.to.Add(uptime.Sub(s.uptime)))
		if sameTimeline && r.Since <= s.from.UnixMilli() {
			c.confirmStop()
		}
	}
	c.record(now, uptime)
}

// confirmStop adds the stop to the timelines from before it. The caller holds mu.
func (c *Clock) confirmStop() {
	for i := range c.timelines {
		l := &c.timelines[i]
		if l.seen.Before(c.stop.uptime) {
			l.seen = l.seen.Add(-c.stop.to.Sub(c.stop.from))
		}
	}
	c.stop = nil
	c.unsaved = true
}

// record adds a reading to its timeline, which it moves to the end of the list. The caller holds mu.
func (c *Clock) record(wall, uptime time.Time) timeline {
	current := timeline{first: wall, last: wall, seen: uptime}
	others := c.timelines[:0]
	for _, l := range c.timelines {
		if !agree(l.at(uptime), wall) {
			others = append(others, l)
		} else if l.first.Before(current.first) {
			current.first = l.first
		}
	}
	if len(others) == len(c.timelines) {
		c.unsaved = true
	}
	excess := max(0, len(others)+1-maxTimelines)
	c.timelines = append(others[excess:], current)
	return current
}

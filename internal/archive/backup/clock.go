package backup

import "time"

const (
	// A difference of stepSize between the wall clock and the uptime is a step of the clock. Cuts
	// follow it once it has lasted for stepHold.
	stepSize = 2 * time.Second
	stepHold = 10 * time.Minute
)

// steadyClock is the wall clock without brief steps (A21). Cut times never decrease, so a single cut
// from the future would misdate all cuts until the clock has caught up with it.
type steadyClock struct {
	cfg          *Config
	wall, uptime time.Time // when the wall clock was last followed
}

func (c *steadyClock) now() time.Time {
	wall, uptime := c.cfg.Now().UTC().Round(0), c.cfg.Uptime()
	elapsed := uptime.Sub(c.uptime)
	if steady := c.wall.Add(elapsed); !c.wall.IsZero() && elapsed < stepHold && wall.Sub(steady).Abs() > stepSize {
		return steady
	}
	c.wall, c.uptime = wall, uptime
	return wall
}

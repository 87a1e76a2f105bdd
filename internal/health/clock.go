package health

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	clockInterval  = 15 * time.Second
	clockWitnesses = 4 // peers
	// maxClockOffset is far beyond the error of NTP, and enough to disturb leases and delays of jobs.
	maxClockOffset = 5 * time.Second
)

// ClockConfig configures a Clock.
type ClockConfig struct {
	Now   func() time.Time          // reads the wall clock
	Peers func() []topology.Ordinal // the live peers that Ask can reach
	// Ask reads a peer's wall clock, to the millisecond.
	Ask func(ctx context.Context, peer topology.Ordinal) (time.Time, error)

	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: metrics are not exported
}

// Clock reports a wall clock that jumps, or differs from those of most peers. It moves no range.
type Clock struct {
	cfg    ClockConfig
	offset atomic.Int64 // nanoseconds ahead of the peers
	known  atomic.Bool  // a peer responded in the latest comparison
}

// NewClock returns a Clock. It starts nothing.
func NewClock(cfg ClockConfig) *Clock {
	c := &Clock{cfg: cfg}
	metric.With(cfg.Registerer).GaugeFunc("skein_clock_offset_seconds",
		"How far this broker's clock is known to be ahead of most of its peers'; negative if it is behind, NaN if no peer responds.",
		c.offsetSeconds)
	return c
}

// Offset returns how far the clock was ahead of most peers' in the latest comparison, or 0 without peers.
func (c *Clock) Offset() time.Duration { return time.Duration(c.offset.Load()) }

func (c *Clock) offsetSeconds() float64 {
	if !c.known.Load() {
		return math.NaN()
	}
	return c.Offset().Seconds()
}

// Run compares the clocks until ctx ends.
func (c *Clock) Run(ctx context.Context) error {
	for {
		began := time.Now()
		wall := c.cfg.Now().Round(0) // without its monotonic reading
		if !wait.Sleep(ctx, clockInterval) {
			return nil
		}
		c.compare(ctx)
		step := c.cfg.Now().Sub(wall) - time.Since(began)
		if step.Abs() >= maxClockOffset {
			c.cfg.Logger.Warn().Dur("step", step).Msg("clock has jumped")
		}
	}
}

func (c *Clock) compare(ctx context.Context) {
	peers := c.cfg.Peers()
	peers = peers[:min(len(peers), clockWitnesses)]
	results := call.Each(peers, func(peer topology.Ordinal) (time.Duration, error) { return c.offsetFrom(ctx, peer) })
	var offsets []time.Duration
	for _, r := range results {
		if r.Err == nil {
			offsets = append(offsets, r.Value)
		}
	}
	offset := majorityOffset(offsets)
	previous := time.Duration(c.offset.Swap(int64(offset)))
	c.known.Store(len(offsets) > 0)
	if offset.Abs() >= maxClockOffset && previous.Abs() < maxClockOffset {
		c.cfg.Logger.Error().Dur("offset", offset).Msg("clock differs from those of the other brokers")
	}
}

// offsetFrom returns the part of the difference to a peer's clock that the call's duration cannot explain.
func (c *Clock) offsetFrom(ctx context.Context, peer topology.Ordinal) (time.Duration, error) {
	sent := c.cfg.Now().Truncate(time.Millisecond)
	theirs, err := c.cfg.Ask(ctx, peer)
	if err != nil {
		return 0, err
	}
	if theirs.Before(sent) {
		return sent.Sub(theirs), nil
	}
	return min(0, c.cfg.Now().Sub(theirs)), nil
}

// majorityOffset returns the largest offset, in either direction, that more than half of the offsets reach.
func majorityOffset(offsets []time.Duration) time.Duration {
	if len(offsets) == 0 {
		return 0
	}
	slices.Sort(offsets)
	if ahead := offsets[(len(offsets)-1)/2]; ahead > 0 {
		return ahead
	}
	return min(0, offsets[len(offsets)/2])
}

// Troubles describes a wrong clock for the cluster status.
func (c *Clock) Troubles() []topology.Trouble {
	offset := c.Offset()
	if offset.Abs() < maxClockOffset {
		return nil
	}
	direction := "ahead of"
	if offset < 0 {
		direction = "behind"
	}
	return []topology.Trouble{{
		What: fmt.Sprintf("its clock is %v %s the other brokers'", offset.Abs().Round(time.Second), direction),
		Do:   "Check the host's time synchronization. Timestamps, delays and schedules follow the clock of their leader.",
	}}
}

// Package scrub verifies all stored records in the background, so that damage is found while the other
// replicas still have a good copy. It only reads: the store records the damage, and replication
// repairs it like any other gap (P6).
//
// A pass visits the logs in the order of their ids, each up to the high watermark that it has when the
// pass reaches it. A pass that could not read some log does not count as complete.
package scrub

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

const (
	stepBytes = 1 << 20 // verified between two pauses
	// minStepBytes is the least that a step is charged, so that the rate also limits I/O on tiny logs.
	minStepBytes = 128 << 10

	startDelay = time.Minute // leaves the disk to recovery and catch-up
	savePeriod = 30 * time.Second

	// The store treats a bad block as damage only after repeated errors.
	maxAttempts = 5
	retryDelay  = time.Second
)

var progressKey = []byte("s/progress")

// Store is the part of data.Store that a Scrubber uses.
type Store interface {
	Logs() []topology.LogID // by topic and partition
	Info(log topology.LogID) data.LogInfo
	Scrub(log topology.LogID, from topology.Offset, maxBytes int) (data.ScrubResult, error)
}

// KV stores the progress.
type KV interface {
	Get(key []byte) ([]byte, error)
	Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error
}

// Config configures a Scrubber.
type Config struct {
	Store      Store
	KV         KV
	Rate       int64         // bytes per second; must be positive
	Interval   time.Duration // the least time between the starts of two passes
	Logger     zerolog.Logger
	Registerer prometheus.Registerer // may be nil
}

// progress survives restarts.
type progress struct {
	Enabled  time.Time `json:"enabled"`           // when this disk was first scrubbed
	Complete time.Time `json:"complete,omitzero"` // when the last complete pass began
	Pass     *pass     `json:"pass,omitempty"`    // the unfinished one
}

type pass struct {
	Began  time.Time       `json:"began"`
	Topic  uuid.UUID       `json:"topic"`
	Part   int32           `json:"partition"`
	Next   topology.Offset `json:"next"`
	Failed bool            `json:"failed,omitempty"`
}

// Scrubber verifies the logs of one store.
type Scrubber struct {
	cfg                      Config
	bytes, damaged, failures prometheus.Counter
	saved                    time.Time

	mu       sync.Mutex // for Enabled and Complete, which metrics read; only Run writes
	progress progress
}

// New returns a Scrubber with the stored progress.
func New(cfg Config) (*Scrubber, error) {
	s := &Scrubber{cfg: cfg}
	stored, err := cfg.KV.Get(progressKey)
	if err != nil {
		return nil, fmt.Errorf("load scrub progress: %w", err)
	}
	// Times in the future come from a wrong clock, and would make an old pass look recent.
	p, now := &s.progress, time.Now()
	if json.Unmarshal(stored, p) != nil || p.Enabled.After(now) || p.Complete.After(now) || p.Pass != nil && p.Pass.Began.After(now) {
		*p = progress{Enabled: now}
	}

	with := metric.With(cfg.Registerer)
	age := func(name, help string, t *time.Time) {
		with.GaugeFunc(name, help, func() float64 { return s.secondsSince(t) })
	}
	s.bytes = with.Counter("skein_scrub_bytes_total", "Stored bytes that the scrubber has verified.")
	s.damaged = with.Counter("skein_scrub_damaged_records_total", "Damaged records that the scrubber has met, counted in each pass until they are repaired.")
	s.failures = with.Counter("skein_scrub_failures_total", "Logs that the scrubber could not read. Such a pass does not count as complete.")
	age("skein_scrub_age_seconds", "Time since the start of the last complete scrub pass; +Inf if there was none.", &p.Complete)
	age("skein_scrub_enabled_seconds", "Time since the scrubber first ran on this disk.", &p.Enabled)
	return s, nil
}

func (s *Scrubber) secondsSince(t *time.Time) float64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.IsZero() {
		return math.Inf(1)
	}
	return time.Since(*t).Seconds()
}

// Run makes passes until ctx ends. The first one resumes the stored pass, if there is one.
func (s *Scrubber) Run(ctx context.Context) error {
	defer s.save()
	pause := min(startDelay, s.cfg.Interval)
	if s.progress.Pass == nil {
		pause = max(pause, time.Until(s.progress.Complete.Add(s.cfg.Interval)))
	}
	for wait.Sleep(ctx, pause) {
		if s.progress.Pass == nil {
			s.progress.Pass = &pass{Began: time.Now(), Part: math.MinInt32}
		}
		p := s.progress.Pass
		if !s.runPass(ctx, p) {
			break
		}
		s.mu.Lock()
		if s.progress.Pass = nil; !p.Failed {
			s.progress.Complete = p.Began
		}
		s.mu.Unlock()
		s.save()
		pause = s.cfg.Interval - time.Since(p.Began)
	}
	return nil
}

// runPass advances p, and reports whether it has visited all logs.
func (s *Scrubber) runPass(ctx context.Context, p *pass) bool {
	for _, log := range s.cfg.Store.Logs() {
		switch order := bytes.Compare(log.Topic[:], p.Topic[:]); {
		case order < 0 || order == 0 && int32(log.Partition) < p.Part:
			continue
		case order > 0 || int32(log.Partition) > p.Part:
			p.Topic, p.Part, p.Next = log.Topic, int32(log.Partition), 0
		}
		err := s.scrubLog(ctx, log, p)
		if ctx.Err() != nil {
			return false
		}
		if err != nil {
			p.Failed = true
			s.failures.Inc()
			s.cfg.Logger.Error().Err(err).Stringer("topic", log.Topic).Int32("partition", int32(log.Partition)).Msg("failed to scrub log")
		}
	}
	return true
}

// scrubLog verifies log from p.Next on.
func (s *Scrubber) scrubLog(ctx context.Context, log topology.LogID, p *pass) error {
	for end, attempts := s.cfg.Store.Info(log).HighWatermark, 0; p.Next < end; {
		res, err := s.cfg.Store.Scrub(log, p.Next, stepBytes)
		pause := time.Duration(max(res.Bytes, minStepBytes)) * time.Second / time.Duration(s.cfg.Rate)
		if err != nil {
			if attempts++; attempts == maxAttempts {
				return err
			}
			pause = max(pause, retryDelay)
		} else {
			s.bytes.Add(float64(res.Bytes))
			for _, d := range res.Damaged {
				s.damaged.Add(float64(d.To - d.From))
			}
			if res.Next <= p.Next { // the log was dropped or truncated
				return nil
			}
			p.Next, attempts = res.Next, 0
		}
		if time.Since(s.saved) >= savePeriod {
			s.save()
		}
		if !wait.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
	return nil
}

// save stores the progress. Losing it only repeats work, so it needs no sync.
func (s *Scrubber) save() {
	s.saved = time.Now()
	value, err := json.Marshal(&s.progress)
	if err == nil {
		err = s.cfg.KV.Update(false, func(put func(key, value []byte), _ func(key []byte)) { put(progressKey, value) })
	}
	if err != nil {
		s.cfg.Logger.Debug().Err(err).Msg("failed to save scrub progress")
	}
}

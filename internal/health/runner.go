package health

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/base/stopwatch"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Config configures a Runner. All functions are required, and only Probe may block.
type Config struct {
	Self           topology.Ordinal
	FailureTimeout time.Duration
	Calls          *call.Set

	Probe    func() error                     // syncs a small write to the data directory
	DiskWait func() time.Duration             // the age of the oldest running read or write
	Ranges   func() (pairs []Pair, leads int) // see Sample
	OnChange func(Assessment)

	Logger     zerolog.Logger
	Registerer prometheus.Registerer // nil: metrics are not exported
}

// Runner drives a Monitor with real time, a disk and peers. It is safe for concurrent use.
type Runner struct {
	cfg       Config
	vitals    call.Call[Vitals, Vitals]
	probing   stopwatch.Stopwatch
	probeTime prometheus.Histogram
	stalls    *prometheus.GaugeVec

	mu         sync.Mutex // guards the fields below, and is never held during I/O
	monitor    *Monitor
	assessment Assessment
	changed    chan struct{}
	probeErr   error // of the latest probe
}

// New returns a Runner and registers its peer call. It starts nothing.
func New(cfg Config) *Runner {
	r := &Runner{cfg: cfg, monitor: NewMonitor(cfg.Self, cfg.FailureTimeout), changed: make(chan struct{})}
	r.vitals = call.NewFrom(cfg.Calls, "cluster/vitals", r.serveVitals).WithTimeout(r.monitor.limits.window)

	with := metric.With(cfg.Registerer)
	r.probeTime = with.Histogram("skein_disk_probe_seconds",
		"Time to write and sync one sector of the data directory.", prometheus.ExponentialBuckets(100e-6, 4, 9))
	with.GaugeFunc("skein_disk_stall_seconds",
		"Age of the oldest disk read or write that has not returned.", func() float64 { return r.diskWait().Seconds() })
	with.Flag("skein_broker_withdrawn",
		"1 while this broker has withdrawn from the cluster because its disk has stalled.", func() bool { return r.Assessment().Withdrawn })
	r.stalls = with.GaugeVec("skein_broker_stall_ratio",
		"Share of recent time for which this broker's work has stalled, up to 0.4, under its main cause: cpu, network, disk-slow.", "cause")
	r.exportStall(stall{})
	return r
}

func (r *Runner) exportStall(own stall) {
	for _, cause := range []topology.ImpairmentCause{topology.CauseCPU, topology.CauseNetwork, topology.CauseDiskSlow} {
		var share Share
		if cause == own.cause {
			share = own.share
		}
		r.stalls.WithLabelValues(string(cause)).Set(float64(share))
	}
}

// Run measures until ctx ends.
func (r *Runner) Run(ctx context.Context) error {
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { r.probeDisk(ctx) })
	for {
		pause := wait.UntilAligned(r.monitor.TickInterval())
		due := time.Now().Add(pause)
		if !wait.Sleep(ctx, pause) {
			return nil
		}
		// The runtime runs a timer's goroutine first. Yielding makes it queue like one that has
		// waited for a disk or a socket.
		runtime.Gosched()
		for _, peer := range r.tick(time.Since(due)) {
			work.Go(func() { r.exchange(ctx, peer) })
		}
	}
}

func (r *Runner) diskWait() time.Duration { return max(r.probing.Elapsed(), r.cfg.DiskWait()) }

func (r *Runner) probeDisk(ctx context.Context) {
	for {
		r.probing.Start()
		err := r.cfg.Probe()

		// The stall ends and the result appears in one step, so that no tick sees neither.
		r.mu.Lock()
		took := r.probing.Stop()
		pause := r.monitor.Probed(time.Now(), took)
		r.probeErr = err
		r.mu.Unlock()

		if err == nil {
			r.probeTime.Observe(took.Seconds())
		} else {
			r.cfg.Logger.Debug().Err(err).Msg("disk probe failed")
		}
		if !wait.Sleep(ctx, wait.UntilAligned(pause)) {
			return
		}
	}
}

func (r *Runner) tick(lag time.Duration) (exchange []topology.Ordinal) {
	sample := Sample{Lag: lag, Work: r.cfg.DiskWait()}
	sample.Pairs, sample.Leads = r.cfg.Ranges()

	r.mu.Lock()
	sample.Probe = r.probing.Elapsed()
	exchange = r.monitor.Tick(time.Now(), sample)
	r.exportStall(r.monitor.own)
	previous := r.assessment
	current := r.monitor.Assess()
	changed := !current.Equal(previous)
	if changed {
		r.assessment = current
		close(r.changed)
		r.changed = make(chan struct{})
	}
	r.mu.Unlock()

	if changed {
		r.cfg.OnChange(current)
		r.logChanges(previous, current) // last, because the log may be on the stalled disk
	}
	return exchange
}

func (r *Runner) logChanges(previous, current Assessment) {
	log := &r.cfg.Logger
	for o, found := range current.Impaired {
		if previous.Impaired[o].Cause != found.Cause {
			log.Warn().Int("ordinal", int(o)).Str("cause", string(found.Cause)).Str("detail", found.Detail).
				Msg("broker is impaired")
		}
	}
	for o := range previous.Impaired {
		if _, still := current.Impaired[o]; !still {
			log.Info().Int("ordinal", int(o)).Msg("broker is no longer impaired")
		}
	}
	if current.Probation > previous.Probation {
		log.Warn().Dur("delay", current.Probation).Msg("broker has relapsed; delaying its failback")
	}
	switch {
	case current.Withdrawn && !previous.Withdrawn:
		log.Error().Msg("disk has stalled; withdrawing from the cluster until it responds")
	case previous.Withdrawn && !current.Withdrawn:
		log.Info().Msg("disk responds again; rejoining the cluster")
	}
}

// exchange swaps vitals with a peer.
func (r *Runner) exchange(ctx context.Context, peer topology.Ordinal) {
	theirs, err := r.vitals.At(ctx, peer, r.ownVitals())
	if err == nil { // otherwise a later tick repeats the call
		r.record(peer, theirs)
	}
}

func (r *Runner) serveVitals(_ context.Context, from topology.Ordinal, theirs Vitals) (Vitals, error) {
	r.record(from, theirs)
	return r.ownVitals(), nil
}

func (r *Runner) ownVitals() Vitals {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.monitor.Vitals()
}

func (r *Runner) record(peer topology.Ordinal, v Vitals) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.monitor.Reported(time.Now(), peer, v)
}

// PeerUp is Monitor.PeerUp.
func (r *Runner) PeerUp(peer topology.BrokerInfo) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.monitor.PeerUp(peer.Ordinal, peer.Run)
}

// PeerDown is Monitor.PeerDown.
func (r *Runner) PeerDown(peer topology.Ordinal) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.monitor.PeerDown(peer)
}

// Pinged is Monitor.Pinged.
func (r *Runner) Pinged(peer topology.Ordinal, took time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.monitor.Pinged(time.Now(), peer, took)
}

// Assessment returns the current conclusions. The caller must not modify them.
func (r *Runner) Assessment() Assessment {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.assessment
}

// ProbeFailure returns the error of the latest disk probe, or nil.
func (r *Runner) ProbeFailure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.probeErr
}

// Changed is closed at the next change of the assessment. Call it before reading that.
func (r *Runner) Changed() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed
}

// CheckServing returns an error that wraps topology.ErrUnavailable while this broker is withdrawn.
func (r *Runner) CheckServing() error {
	a := r.Assessment()
	if !a.Withdrawn {
		return nil
	}
	found := a.Impaired[r.cfg.Self]
	return fmt.Errorf("%w: broker %d has withdrawn from the cluster (%s): %s",
		topology.ErrUnavailable, r.cfg.Self, found.Cause, found.Detail)
}

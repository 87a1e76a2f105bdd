package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	streamHeartbeat = 15 * time.Second // the broker's default
	feedTimeout     = 30 * time.Second // for a response, the last deliveries, or all streams to resume
	// baselineTimeout is for the last deliveries of a baseline, which may be minutes behind.
	baselineTimeout = 2 * time.Second
	// handshakeTime is allowed for each reader of a crowd, before the measurement begins.
	handshakeTime = 20 * time.Millisecond
)

var errSaturated = errors.New("saturated")

var (
	feedValues      = sync.OnceValue(func() *pool { return newPool(100) })
	unwantedRecords = sync.OnceValue(func() *pool { return newPool(1024) })
)

// A feedRound is one measurement of a load, on servers of its own. Write n goes to feed n%feeds.
type feedRound struct {
	feedLoad
	cfg        config
	system     string
	cluster    *cluster
	token      struct{ Secret string }
	client     *http.Client
	backend    *http.Client // creates feed tokens, on connections that no stream takes over
	writeAddrs []string
	tasks      *tasks
	values     *pool

	streams []*feedReader
	writes  []*feedWrite

	pending       atomic.Int64 // writes without a response
	failed        atomic.Int64 // writes to the feeds
	otherFailed   atomic.Int64 // writes to otherTopic
	unwantedAcked atomic.Int64
	resumed       atomic.Int64 // readers that have reconnected
}

type feedWrite struct {
	sent  time.Time
	took  atomic.Int64 // until the response, as a time.Duration
	acked atomic.Bool
}

// measureFeeds runs a round. With errSaturated it may also return figures.
func measureFeeds(ctx context.Context, cfg config, row *feedRow, turn int) (figures, error) {
	timeout := 2*time.Minute + 2*cfg.Window
	if row.load.crowd {
		timeout += time.Duration(row.load.readers) * handshakeTime
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("%w: the round timed out", errSaturated))
	defer cancel()
	dir, err := os.MkdirTemp(cfg.Work, "round-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	ctx, t := newTasks(ctx)
	defer t.stop()
	r := &feedRound{feedLoad: row.load, cfg: cfg, system: row.system, cluster: &cluster{}, tasks: t, values: feedValues()}
	defer func() {
		t.cancel(nil)
		for i := range r.cluster.brokers {
			r.cluster.kill(ctx, i)
		}
	}()

	subnet := fmt.Sprintf("127.1.%d.", turn%256) // closed connections still hold the ports of earlier ones
	if r.system == nchan {
		err = r.startNchan(dir, subnet)
	} else {
		err = r.startSkein(ctx, dir, subnet)
	}
	if err != nil {
		return nil, err
	}
	transport := &http.Transport{
		TLSClientConfig: r.cluster.tls, DisableCompression: true, MaxIdleConnsPerHost: 64, ResponseHeaderTimeout: feedTimeout,
	}
	defer transport.CloseIdleConnections()
	r.client = &http.Client{Transport: transport}
	r.backend = &http.Client{Transport: transport.Clone()}
	defer r.backend.CloseIdleConnections()
	r.writeAddrs = r.cluster.addrs
	if err := r.prime(ctx); err != nil {
		return nil, err
	}
	if r.idle {
		return r.measureIdle(ctx)
	}
	return r.measureLive(ctx)
}

// prime writes before there are readers, so that opening logs and connections is not measured. Every
// load writes equally often, which leaves the servers equally warm.
func (r *feedRound) prime(ctx context.Context) error {
	writes := 1000
	if r.cfg.Smoke {
		writes = r.feeds
	}
	return inParallel(writes, func(n int) error {
		path, _ := r.paths(n % r.feeds)
		write := func(ctx context.Context, _ topic) error { return r.post(ctx, path, n%r.feeds, []byte("{}")) }
		return r.cluster.retry(ctx, write, topic{})
	})
}

// openStreams spreads the readers over addrs.
func (r *feedRound) openStreams(ctx context.Context, addrs []string) error {
	for i := range r.readers {
		r.streams = append(r.streams, &feedReader{round: r, feed: i % r.feeds, addr: addrs[i%len(addrs)], received: map[int]time.Time{}})
	}
	return inParallel(r.readers, func(i int) (err error) {
		r.streams[i].token, err = r.tokenOf(ctx, r.streams[i].feed, addrs[(i+1)%len(addrs)])
		if err != nil {
			return err
		}
		stream, err := r.streams[i].connect(ctx)
		if err != nil {
			return fmt.Errorf("%w: %w", errSaturated, err)
		}
		r.tasks.start(func() error { return r.streams[i].follow(ctx, stream) })
		return nil
	})
}

// openCrowd is openStreams, but fails if any log has grown meanwhile.
func (r *feedRound) openCrowd(ctx context.Context, addrs []string) error {
	before, err := r.logEnds(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := r.openStreams(ctx, addrs); err != nil {
		return err
	}
	took := time.Since(began)
	after, err := r.logEnds(ctx)
	if err != nil {
		return err
	}
	for name, end := range after {
		if end != before[name] {
			return fmt.Errorf("opening the streams wrote %d records to the log %s", end-before[name], name)
		}
	}
	log.Printf("%s: %d streams opened in %.1f s, and none of %d logs has grown", r.name, r.readers, took.Seconds(), len(after))
	return nil
}

func (r *feedRound) measureLive(ctx context.Context) (figures, error) {
	open := r.openStreams
	if r.crowd {
		open = r.openCrowd
	}
	if err := open(ctx, r.cluster.addrs); err != nil {
		return nil, err
	}
	write := func() { r.writeNext(ctx) }
	if r.unwanted > 0 {
		p, err := r.unwantedProducer(ctx)
		if err != nil {
			return nil, err
		}
		defer p.close()
		records := unwantedRecords()
		write = func() {
			batch := r.unwanted / r.rate
			for i := range batch {
				r.tasks.check(p.send(records.record(len(r.writes)*batch + i)))
			}
			r.writeNext(ctx)
		}
	}
	m := newMeter(r.cluster)
	sample := func() sample { return m.sample(len(r.writes) + int(r.unwantedAcked.Load())) }
	r.pace(ctx, r.cfg.Warmup, write, nil)
	first, from := len(r.writes), sample()
	r.pace(ctx, r.cfg.Window, write, nil)
	to := sample()

	deliveryErr := r.awaitDeliveries(ctx)
	f, err := m.figures(from, to)
	if err != nil {
		return nil, errors.Join(deliveryErr, err)
	}
	f[machineShare] = (to.brokers - from.brokers + to.client - from.client) / to.at.Sub(from.at).Seconds() / float64(runtime.NumCPU())
	f[failedWrites] = float64(r.failed.Load())
	f[reconnected] = float64(r.resumed.Load())
	if r.readers > r.feeds {
		f[cpuPerEvent] = f[cpuPerMillion] * float64(r.feeds) / float64(r.readers)
	}
	if millis, _ := r.deliveries(first); len(millis) > 0 {
		f[deliveryMedian], f[deliveryP99] = quantile(millis, 0.5), quantile(millis, 0.99)
	}
	if millis := r.acknowledgements(first); len(millis) > 0 {
		f[ackP99] = quantile(millis, 0.99)
	}
	return f, deliveryErr
}

// unwantedProducer sends compressed batches with Skein's Go client.
func (r *feedRound) unwantedProducer(ctx context.Context) (producer, error) {
	load := round{workload: workload{codec: "zstd", linger: 5 * time.Millisecond}, cluster: r.cluster, topic: topic{name: feedTopic}}
	return skeinDriver{}.producer(ctx, load, func(_ []byte, err error) {
		if err != nil {
			r.failed.Add(1)
			return
		}
		r.unwantedAcked.Add(1)
	})
}

// measureIdle measures the cluster without and with idle streams on broker 0, and then restarts it.
func (r *feedRound) measureIdle(ctx context.Context) (figures, error) {
	m := newMeter(r.cluster)
	usage := func(window time.Duration) (corePercent, residentKiB float64) {
		sleep(ctx, r.cfg.Warmup)
		from := m.sample(0)
		sleep(ctx, window)
		to := m.sample(0)
		for _, pid := range m.pids {
			residentKiB += m.number(fmt.Sprintf("/proc/%d/status", pid), `VmRSS:\s*(\d+)`)
		}
		return 100 * (to.brokers - from.brokers) / to.at.Sub(from.at).Seconds(), residentKiB
	}
	emptyCPU, emptyKiB := usage(r.cfg.Window)
	if err := r.openStreams(ctx, r.cluster.addrs[:1]); err != nil {
		return nil, err
	}
	window := r.cfg.Window
	if !r.cfg.Smoke { // whole intervals, in which all streams send equally many heartbeats
		window = (window + streamHeartbeat - 1).Truncate(streamHeartbeat)
	}
	cpu, kiB := usage(window)
	if m.err != nil {
		return nil, m.err
	}
	f := figures{streamKiB: (kiB - emptyKiB) / float64(r.readers), idleCPU: cpu, addedIdleCPU: cpu - emptyCPU}
	if n := r.resumed.Load(); n > 0 {
		return f, fmt.Errorf("%w: %d idle streams ended", errSaturated, n)
	}
	return f, r.measureRestart(ctx, f)
}

// measureRestart stops broker 0 gracefully and starts it again, while the others receive writes.
func (r *feedRound) measureRestart(ctx context.Context, f figures) error {
	r.writeAddrs = r.cluster.addrs[1:]
	write := func() {
		r.writeNext(ctx)
		r.send(ctx, &r.otherFailed, func() error { return r.post(ctx, "/v1/topic/"+otherTopic+"/messages", 0, []byte("{}")) })
	}
	b := r.cluster.brokers[0]
	began := time.Now()
	if err := b.process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	r.pace(ctx, feedTimeout, write, func() bool { return !b.running() })
	if b.running() {
		return fmt.Errorf("%w: the broker did not stop in %v", errSaturated, feedTimeout)
	}
	f[stopSeconds] = time.Since(began).Seconds()
	if err := b.start(); err != nil {
		return err
	}
	waiting := func() int { return r.readers - int(r.resumed.Load()) }
	r.pace(ctx, feedTimeout, write, func() bool { return waiting() == 0 })
	f[resumeSeconds] = time.Since(began).Seconds()
	var resumeErr error
	if n := waiting(); n > 0 {
		resumeErr = fmt.Errorf("%w: %d streams did not resume", errSaturated, n)
	}
	r.pace(ctx, r.cfg.Window, write, nil) // the resumed streams catch up meanwhile
	deliveryErr := r.awaitDeliveries(ctx)
	f[failedWrites] = float64(r.failed.Load())
	f[failedOtherWrites] = float64(r.otherFailed.Load())
	if cause := context.Cause(ctx); cause != nil {
		return cause
	}
	return errors.Join(resumeErr, deliveryErr)
}

// pace calls write r.rate times a second, until d has passed or done, which may be nil, returns true.
func (r *feedRound) pace(ctx context.Context, d time.Duration, write func(), done func() bool) {
	began := time.Now()
	interval := time.Second / time.Duration(r.rate)
	for elapsed := interval; elapsed <= d && ctx.Err() == nil; elapsed += interval {
		if done != nil && done() {
			return
		}
		write()
		time.Sleep(time.Until(began.Add(elapsed)))
	}
}

func (r *feedRound) writeNext(ctx context.Context) {
	n := len(r.writes)
	path, _ := r.paths(n % r.feeds)
	_, value := r.values.record(n)
	w := &feedWrite{sent: time.Now()}
	r.writes = append(r.writes, w)
	r.send(ctx, &r.failed, func() error {
		err := r.post(ctx, path, n%r.feeds, value)
		w.took.Store(int64(time.Since(w.sent)))
		w.acked.Store(err == nil)
		return err
	})
}

// send makes a write in the background, so that a slow server does not lower the rate. It logs the
// first of the failures.
func (r *feedRound) send(ctx context.Context, failures *atomic.Int64, write func() error) {
	r.pending.Add(1)
	r.tasks.running.Go(func() {
		defer r.pending.Add(-1)
		err := write()
		if err == nil || ctx.Err() != nil {
			return
		}
		if failures.Add(1) == 1 {
			log.Printf("a write failed: %v", err)
		}
	})
}

// awaitDeliveries waits until every write has a response, and every reader its acknowledged records.
func (r *feedRound) awaitDeliveries(ctx context.Context) error {
	timeout := feedTimeout
	if r.system == baseline {
		timeout = baselineTimeout
	}
	deadline := time.Now().Add(timeout)
	var pending, missing int
	err := await(ctx, func() bool {
		pending = int(r.pending.Load())
		_, missing = r.deliveries(0)
		return pending+missing == 0 || time.Now().After(deadline)
	})
	if err != nil || pending+missing == 0 {
		return err
	}
	return fmt.Errorf("%w: %d events and %d responses were missing after %v", errSaturated, missing, pending, timeout)
}

// acknowledgements returns the latency of each acknowledged write from first on.
func (r *feedRound) acknowledgements(first int) (millis []float64) {
	for _, w := range r.writes[first:] {
		if w.acked.Load() {
			millis = append(millis, 1000*time.Duration(w.took.Load()).Seconds())
		}
	}
	return millis
}

// deliveries returns the latency of each event of the writes from first on, and the number of
// missing events. A write that was not acknowledged need not arrive.
func (r *feedRound) deliveries(first int) (millis []float64, missing int) {
	for _, rd := range r.streams {
		rd.mu.Lock()
		for n := rd.feed; n < len(r.writes); n += r.feeds {
			at, arrived := rd.received[n]
			switch {
			case n < first:
			case arrived:
				millis = append(millis, 1000*at.Sub(r.writes[n].sent).Seconds())
			case r.writes[n].acked.Load():
				missing++
			}
		}
		rd.mu.Unlock()
	}
	return millis, missing
}

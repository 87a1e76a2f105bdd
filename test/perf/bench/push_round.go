package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"
)

const (
	pushRate        = 100 // live records a second
	pushNeighbors   = 20
	neighborBacklog = 128 // records of the topic that all neighbors' queues read
)

// A pushRound is one measurement of a load, on a broker of its own.
type pushRound struct {
	pushLoad
	cfg      config
	system   string
	cluster  *cluster
	receiver pushReceiver
	url      string // of the receiver
}

func measurePush(ctx context.Context, cfg config, row *pushRow, turn int) (figures, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, time.Minute+cfg.Window, errors.New("the round timed out"))
	defer cancel()
	dir, err := os.MkdirTemp(cfg.Work, "round-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	addr := fmt.Sprintf("127.1.%d.1", turn%256) // closed connections still hold the ports of earlier ones
	listener, err := net.Listen("tcp", addr+":0")
	if err != nil {
		return nil, err
	}
	r := &pushRound{pushLoad: row.load, cfg: cfg, system: row.system, cluster: &cluster{}, url: "http://" + listener.Addr().String()}
	r.cluster.addrs = []string{addr}
	server := &http.Server{Handler: &r.receiver}
	go server.Serve(listener)
	defer server.Close()

	if err := r.start(ctx, dir); err != nil {
		return nil, err
	}
	defer r.cluster.kill(ctx, 0)
	switch {
	case r.system == floor:
		return r.measureDrain(ctx)
	case r.backlogQueues == 0:
		return r.measureLive(ctx)
	}
	if err := r.fill(ctx, "backlog", cfg.Backlog/r.backlogQueues); err != nil {
		return nil, err
	}
	err = inParallel(r.backlogQueues, func(i int) error { return r.createQueue(ctx, fmt.Sprint("q", i), "backlog", "backlog") })
	if err != nil {
		return nil, err
	}
	return r.measureDrain(ctx)
}

// start starts the process that posts to the receiver.
func (r *pushRound) start(ctx context.Context, dir string) (err error) {
	b := &broker{logFile: filepath.Join(r.cfg.Out, r.name+"-"+r.system+".log")}
	r.cluster.brokers = []*broker{b}
	if r.system == floor {
		b.args = []string{"/proc/self/exe", pushFloorCommand, r.url + backlogPath}
		return b.start()
	}
	file, err := r.writeWebhooks(dir)
	if err != nil {
		return err
	}
	admin := skeinAdmin{access: r.cluster.access, binary: r.cfg.Skein, flags: []string{"--bind=" + r.cluster.addrs[0], "--webhooks-file=" + file}}
	if r.system == baseline {
		admin.binary = r.cfg.Baseline
	}
	r.cluster.admin = admin
	b.args, err = admin.configure(ctx, 0, filepath.Join(dir, "data"))
	if err != nil {
		return err
	}
	return b.start()
}

// writeWebhooks writes a webhooks file with default settings, and returns its path.
func (r *pushRound) writeWebhooks(dir string) (string, error) {
	const entry = "  - {name: %s, url: %q, secret-file: secret, queues: ['*'], topics: ['*']}\n"
	text := fmt.Appendf(nil, "webhooks:\n"+entry+entry, "backlog", r.url+backlogPath, "live", r.url+livePath)
	for i := range pushNeighbors {
		text = fmt.Appendf(text, entry, fmt.Sprint("neighbor", i), r.url+r.neighbors)
	}
	file := filepath.Join(dir, "webhooks.yaml")
	secret := []byte("whsec_b25seSBmb3IgdGhpcyBzYW5kYm94")
	return file, errors.Join(os.WriteFile(file, text, 0o600), os.WriteFile(filepath.Join(dir, "secret"), secret, 0o600))
}

// fill creates a topic with n records.
func (r *pushRound) fill(ctx context.Context, name string, n int) error {
	t := topic{name: name, partitions: partitions}
	if err := r.cluster.retry(ctx, r.cluster.createTopic, t); err != nil {
		return err
	}
	ctx, tasks := newTasks(ctx)
	defer tasks.stop()
	acked := make(chan struct{}, n)
	load := round{workload: workload{codec: "zstd", linger: 5 * time.Millisecond}, cluster: r.cluster, topic: t}
	p, err := skeinDriver{}.producer(ctx, load, func(_ []byte, err error) {
		tasks.check(err)
		acked <- struct{}{}
	})
	if err != nil {
		return err
	}
	defer p.close()
	for i := range n {
		key, _ := feedValues().record(i)
		tasks.check(p.send(key, pushValue(i, r.recordBytes)))
	}
	return await(ctx, func() bool { return len(acked) == n })
}

func (r *pushRound) createQueue(ctx context.Context, name, topic, webhook string) error {
	body := fmt.Sprintf(`{"topics":[%q],"push":%q,"from":"earliest"}`, topic, webhook)
	return r.cluster.callHTTP(ctx, "PUT", r.cluster.addrs[0]+":9250/v1/queues/"+name, body, nil)
}

// measureDrain measures after the first twentieth of the backlog, and before the last.
func (r *pushRound) measureDrain(ctx context.Context) (figures, error) {
	drained := func() int { return int(r.receiver.drained.Load()) }
	margin := r.cfg.Backlog / 20
	if err := await(ctx, func() bool { return drained() >= margin }); err != nil {
		return nil, err
	}
	m := newMeter(r.cluster)
	from := m.sample(drained())
	if r.cfg.Smoke {
		from.records = 0 // its backlog may have ended already
	}
	err := await(ctx, func() bool { return drained() >= r.cfg.Backlog-margin || time.Since(from.at) >= r.cfg.Window })
	if err != nil {
		return nil, err
	}
	return m.figures(from, m.sample(drained()))
}

// A liveWrite is a record for the healthy webhook.
type liveWrite struct {
	sent, acked time.Time
	err         error
}

// measureLive times records from the start of their writes to their arrival.
func (r *pushRound) measureLive(ctx context.Context) (figures, error) {
	if err := r.fill(ctx, "live", 0); err != nil {
		return nil, err
	}
	if err := r.createQueue(ctx, "live", "live", "live"); err != nil {
		return nil, err
	}
	if err := r.startNeighbors(ctx); err != nil {
		return nil, err
	}
	warmup := int(r.cfg.Warmup * pushRate / time.Second)
	writes := make([]liveWrite, warmup+int(r.cfg.Window*pushRate/time.Second))
	r.writeLive(ctx, writes, 0, warmup)
	m := newMeter(r.cluster)
	from := m.sample(warmup)
	r.writeLive(ctx, writes, warmup, len(writes))
	f, err := m.figures(from, m.sample(len(writes)))
	if err != nil {
		return nil, err
	}

	deadline := time.Now().Add(feedTimeout)
	if r.system == baseline {
		deadline = time.Now().Add(baselineTimeout)
	}
	var acks, deliveries []float64
	for n := warmup; n < len(writes); n++ {
		w := writes[n]
		if w.err != nil {
			return nil, w.err
		}
		acks = append(acks, 1000*w.acked.Sub(w.sent).Seconds())
		at, arrived := r.awaitArrival(ctx, n, deadline)
		if !arrived {
			f[missingPushes]++
			continue
		}
		deliveries = append(deliveries, 1000*at.Sub(w.sent).Seconds())
	}
	f[ackP99] = quantile(acks, 0.99)
	if len(deliveries) > 0 {
		f[deliveryMedian] = quantile(deliveries, 0.5)
		f[deliveryP99] = quantile(deliveries, 0.99)
	}
	return f, nil
}

// startNeighbors gives each of the load's other webhooks a backlog, and waits for the first request.
func (r *pushRound) startNeighbors(ctx context.Context) error {
	if r.neighbors == "" {
		return nil
	}
	if err := r.fill(ctx, "neighbors", neighborBacklog); err != nil {
		return err
	}
	err := inParallel(pushNeighbors, func(i int) error {
		name := fmt.Sprint("neighbor", i)
		return r.createQueue(ctx, name, "neighbors", name)
	})
	if err != nil {
		return err
	}
	return await(ctx, func() bool { return r.receiver.neighbors.Load() > 0 })
}

// writeLive makes writes[from:to] at pushRate. A write does not wait for the previous one.
func (r *pushRound) writeLive(ctx context.Context, writes []liveWrite, from, to int) {
	url := "http://" + r.cluster.addrs[0] + ":9250/v1/topic/live/messages"
	client := &http.Client{Timeout: feedTimeout}
	var running sync.WaitGroup
	defer running.Wait()
	tick := time.NewTicker(time.Second / pushRate)
	defer tick.Stop()
	for n := from; n < to && ctx.Err() == nil; n++ {
		value := pushValue(n, r.recordBytes)
		<-tick.C
		running.Go(func() {
			w := &writes[n]
			w.sent = time.Now()
			_, w.err = readBody(client.Post(url, "application/json", bytes.NewReader(value)))
			w.acked = time.Now()
		})
	}
}

func (r *pushRound) awaitArrival(ctx context.Context, n int, deadline time.Time) (at time.Time, arrived bool) {
	await(ctx, func() bool {
		value, _ := r.receiver.arrivals.Load(n)
		at, arrived = value.(time.Time)
		return arrived || time.Now().After(deadline)
	})
	return at, arrived
}

// pushValue returns JSON of at least size bytes, which starts with the sequence number n.
func pushValue(n, size int) []byte {
	_, small := feedValues().record(n)
	if size <= len(small) {
		return small
	}
	value := fmt.Appendf(make([]byte, 0, size+2*len(small)), `{"seq":"%06d","items":[%s`, n, small)
	for i := n + 1; len(value) < size; i++ {
		_, item := feedValues().record(i)
		value = append(append(value, ','), item...)
	}
	return append(value, "]}"...)
}

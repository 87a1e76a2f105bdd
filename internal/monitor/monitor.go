package monitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/lag/notify"
	"github.com/skeinmq/skein/internal/transport/console"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/laghttp"
	"golang.org/x/sync/errgroup"
)

// Monitor watches the clusters of a settings file. Run it once.
type Monitor struct {
	settings *Settings
	log      zerolog.Logger
	clusters map[string]*watched
	router   *notify.Router // nil without notifiers
	alone    *notify.Alone  // what notifiers have told; nil with a lease, which keeps it
	server   *httpd.Server
}

// New makes all that a settings file asks for. It connects to nothing. log makes the logger once its level and format are known. Errors: [Mistakes].
func New(text []byte, makers Makers, log func(LogSettings) zerolog.Logger) (*Monitor, error) {
	s, b := parse(text)
	s.Listen = cmp.Or(s.Listen, "127.0.0.1:8000")
	s.Log.Level = b.choice("log.level", s.Log.Level, "info", "debug", "info", "warn", "error")
	s.Log.Format = b.choice("log.format", s.Log.Format, "json", "json", "console")
	b.log, b.makers = log(s.Log), makers
	m := &Monitor{settings: s, log: b.log, clusters: map[string]*watched{}}
	if len(s.Clusters) == 0 {
		b.wrong(b.lines["clusters"], "", "no clusters configured")
	}
	if s.Judge.MinimumComplete > 1 || s.Judge.MinimumComplete < 0 {
		b.report("judge.minimum-complete", fmt.Errorf("must be between 0 and 1, got %g", s.Judge.MinimumComplete))
		s.Judge.MinimumComplete = 0
	}
	b.allow, b.deny = b.pattern("judge.groups.allow", s.Judge.Groups.Allow), b.pattern("judge.groups.deny", s.Judge.Groups.Deny)
	for name, c := range s.Clusters {
		m.clusters[name] = b.cluster(name, c, &s.Judge)
	}
	var routes []*notify.Route
	for name, n := range s.Notify {
		routes = append(routes, b.route(name, n))
	}
	var lease lag.Lease
	var err error
	if s.Lease != nil {
		lease, err = makers.Lease(*s.Lease, b.log)
		b.report("zookeeper-lease", err)
	}
	if s.SkeinLease != nil {
		if s.Lease != nil {
			b.report("skein-lease", errors.New("cannot be combined with zookeeper-lease"))
		}
		lease, err = newSkeinLease(*s.SkeinLease, b.log)
		b.report("skein-lease", err)
	}
	if lease == nil {
		m.alone = &notify.Alone{}
		if s.Snapshots != "" {
			m.alone.File = filepath.Join(s.Snapshots, "incidents.json")
		}
		lease = m.alone
	}
	if len(routes) > 0 {
		m.router = notify.New(notify.Config{
			Routes: routes, Look: m.all, Unread: m.unread, Partial: m.partial,
			Every: shortest(s.Notify), Lease: lease, Logger: b.log,
		})
	}
	token := b.secret("token", s.Token, s.TokenFile)
	wrap := b.listenerTLS(s.TLS)
	if err := b.settle(); err != nil {
		return nil, err
	}
	return m, m.open(token, wrap)
}

// shortest is the time between two looks that suits all notifiers; 0 without any.
func shortest(notifiers map[string]*Notify) (every time.Duration) {
	for _, n := range notifiers {
		if n == nil {
			continue // which is a mistake
		}
		if own := cmp.Or(n.Every, time.Minute); every == 0 || own < every {
			every = own
		}
	}
	return every
}

// open creates the server for the API, the metrics and the console.
func (m *Monitor) open(token string, wrap func(net.Listener) net.Listener) error {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	views := map[string]laghttp.Cluster{}
	pages := console.Config{
		Lag:    map[string]console.LagSource{},
		Health: func(cluster string) lag.Health { return m.clusters[cluster].state.Report().Health },
	}
	var states []laghttp.Watched
	for name, c := range m.clusters {
		views[name] = laghttp.Local{State: c.state}
		pages.Lag[name] = laghttp.Local{State: c.state}
		states = append(states, c.state)
	}
	registry.MustRegister(laghttp.NewCollector(states...))
	api := laghttp.New(laghttp.Config{
		Clusters: views, AllowOrigin: m.settings.AllowOrigin, Token: token, Modules: m.modules(), Main: m.main(),
		Ready:   func() bool { return len(m.unread()) == 0 }, // all clusters have been read once
		Metrics: promhttp.HandlerFor(registry, promhttp.HandlerOpts{ErrorHandling: promhttp.ContinueOnError, MaxRequestsInFlight: 4}),
	})
	var err error
	handler := console.Mount(pages, httpd.Origins(strings.Fields(m.settings.AllowOrigin)).Protect(api.Handler()))
	// With TLS, a browser rejects the certificate under a foreign name, and clients need the certificate's own.
	isProtected := token != "" || m.settings.TLS != nil
	if isLoopback(m.settings.Listen) && !isProtected {
		handler = httpd.RequireLocalHost(handler, "the monitor listens on loopback without a token, so it serves only localhost "+
			"and IP addresses; use one of those, or set token or token-file in its configuration")
	}
	m.server, err = httpd.New(httpd.Config{Name: "monitor", Addr: m.settings.Listen, Handler: handler, Wrap: wrap, Logger: m.log, Registerer: registry})
	return err
}

// isLoopback reports whether a listen address is reachable only from this machine.
func isLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr) // the listener reports a malformed address
	return strings.EqualFold(host, "localhost") || net.ParseIP(host).IsLoopback()
}

// all judges all groups of all clusters.
func (m *Monitor) all() (list []lag.GroupStatus) {
	for _, c := range m.clusters {
		list = append(list, c.state.All()...)
	}
	return list
}

// unread are the clusters that have not been read once. What is known of their groups may be long out of date.
func (m *Monitor) unread() (list []string) {
	for name, c := range m.clusters {
		if !c.state.Report().Health.Ready {
			list = append(list, name)
		}
	}
	return list
}

// partial returns the clusters whose list of groups may lack some.
func (m *Monitor) partial() (list []string) {
	for name, c := range m.clusters {
		if c.state.CheckComplete() != nil {
			list = append(list, name)
		}
	}
	return list
}

// Listen binds the port, so that its address is known. Run does it otherwise.
func (m *Monitor) Listen() (addr string, err error) {
	err = m.server.Listen()
	return m.server.Addr(), err
}

// Run watches until ctx ends. Answers begin first and notifiers end first.
func (m *Monitor) Run(ctx context.Context) error {
	if err := m.server.Listen(); err != nil {
		return err
	}
	m.restore()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return m.server.Run(ctx) })
	if m.router != nil {
		g.Go(func() error { return m.router.Run(ctx) })
	}
	var watching sync.WaitGroup
	for name, c := range m.clusters {
		for _, s := range c.sources {
			watching.Go(func() { m.watch(ctx, name, s, c.sinkFor(s)) })
			if d, ok := s.Source.(lag.Dater); ok {
				watching.Go(func() { m.date(ctx, d, c.state) })
			}
		}
	}
	g.Go(func() error {
		for wait.Sleep(ctx, time.Minute) {
			m.save()
		}
		watching.Wait()
		m.save()
		return nil
	})
	return g.Wait()
}

// Pauses before a source that has failed is run again.
const (
	firstPause = time.Second
	lastPause  = time.Minute
)

// watch runs a source, and again when it fails: the other clusters are watched meanwhile.
func (m *Monitor) watch(ctx context.Context, cluster string, s lag.Source, out lag.Sink) {
	for pause := firstPause; ctx.Err() == nil; pause = min(2*pause, lastPause) {
		err := s.Run(ctx, out)
		if ctx.Err() != nil {
			return
		}
		out.Observe(lag.Health{Err: err})
		m.log.Error().Err(err).Str("cluster", cluster).Dur("pause", pause).Msg("cluster monitoring failed; retrying")
		wait.Sleep(ctx, pause)
	}
}

const (
	dateInterval = 30 * time.Second
	datePlaces   = 500 // records that are asked for at one time
)

// date asks how old the records are that wait for groups.
func (m *Monitor) date(ctx context.Context, d lag.Dater, state *lag.State) {
	for wait.Sleep(ctx, dateInterval) {
		for waiting := range slices.Chunk(undated(state), datePlaces) {
			places := make([]lag.Place, len(waiting))
			for i, w := range waiting {
				places[i] = lag.Place{Topic: w.Topic, Partition: w.Partition, Offset: w.Offset}
			}
			times, err := d.Written(ctx, places)
			if err != nil || len(times) != len(places) {
				m.log.Debug().Err(err).Str("cluster", state.Cluster()).Msg("cannot read record timestamps; estimating time lag")
				break
			}
			for i := range times {
				waiting[i].Since = times[i]
			}
			state.Observe(lag.Backlogs{Backlogs: waiting})
		}
	}
}

// undated lists the positions with records behind them whose age is not known, of partitions that are not well: for the others an estimate will do,
// as a question costs a read of the log.
func undated(state *lag.State) (list []lag.Backlog) {
	for _, g := range state.All() {
		for i := range g.Partitions {
			p := &g.Partitions[i]
			if at, ok := p.Committed(); ok && p.Status != lag.OK && p.Lag > 0 && p.Method != "exact" {
				list = append(list, lag.Backlog{Group: g.Group, Topic: p.Topic, Partition: p.Partition, Offset: at.Offset})
			}
		}
	}
	return list
}

func (m *Monitor) file(cluster string) string {
	return filepath.Join(m.settings.Snapshots, url.PathEscape(cluster)+".lag")
}

// restore takes over the windows of an earlier run.
func (m *Monitor) restore() {
	if m.settings.Snapshots == "" {
		return
	}
	for name, c := range m.clusters {
		if err := c.state.Load(m.file(name)); err != nil {
			m.log.Warn().Err(err).Str("cluster", name).Msg("cannot restore lag snapshot; starting with empty windows")
		}
	}
}

// save keeps the windows that have changed.
func (m *Monitor) save() {
	if m.settings.Snapshots == "" {
		return
	}
	for name, c := range m.clusters {
		if err := c.state.Save(m.file(name)); err != nil {
			m.log.Error().Err(err).Str("cluster", name).Msg("cannot save lag snapshot")
		}
	}
}

// modules are the settings as /v3/config shows them, without secrets.
func (m *Monitor) modules() map[string]map[string]any {
	clusters, consumers, notifiers := map[string]any{}, map[string]any{}, map[string]any{}
	for name, c := range m.settings.Clusters {
		view := map[string]any{"class-name": "skein"}
		if c.Skein != nil {
			var servers []string
			for _, broker := range c.Skein.Brokers {
				servers = append(servers, withoutUserinfo(broker))
			}
			view["servers"] = servers
		}
		if k := c.Kafka; k != nil {
			view = map[string]any{
				"class-name": "kafka", "servers": k.Servers, "offset-refresh": int(cmp.Or(k.OffsetRefresh, 10*time.Second).Seconds()),
				"topic-refresh":  int(cmp.Or(k.TopicRefresh, time.Minute).Seconds()),
				"client-profile": map[string]any{"name": "", "client-id": cmp.Or(k.ClientID, "skein-monitor"), "kafka-version": "", "tls": nil, "sasl": nil},
			}
			consumers[name] = map[string]any{"class-name": "kafka", "cluster": name, "servers": k.Servers, "offsets-topic": cmp.Or(k.OffsetsTopic, "__consumer_offsets"), "start-latest": k.StartLatest}
		}
		clusters[name] = view
	}
	for name, n := range m.settings.Notify {
		class := "http"
		if n.Mail != nil {
			class = "email"
		}
		notifiers[name] = map[string]any{"class-name": class, "group-allowlist": n.Groups.Allow, "interval": int(cmp.Or(n.Every, time.Minute).Seconds()), "threshold": n.Threshold}
	}
	j := &m.settings.Judge
	return map[string]map[string]any{
		"cluster": clusters, "consumer": consumers, "notifier": notifiers,
		"storage": {"default": map[string]any{
			"class-name": "inmemory", "intervals": cmp.Or(j.Intervals, 10), "min-distance": int(j.MinDistance.Seconds()), "group-allowlist": j.Groups.Allow,
			"expire-group": int(cmp.Or(j.ExpireGroup, 7*24*time.Hour).Seconds()),
		}},
		"evaluator": {"default": map[string]any{"class-name": "caching", "expire-cache": 0}},
	}
}

func (m *Monitor) main() map[string]any {
	return map[string]any{
		"general":    map[string]any{"access-control-allow-origin": m.settings.AllowOrigin},
		"logging":    map[string]any{"level": m.settings.Log.Level},
		"httpserver": map[string]any{"default": map[string]any{"address": m.settings.Listen}},
	}
}

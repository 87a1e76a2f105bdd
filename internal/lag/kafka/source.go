package kafka

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"
)

// Source watches an Apache Kafka cluster. It implements [lag.Source] and [lag.Dater].
type Source struct {
	settings lag.KafkaSettings
	opts     []kgo.Opt
	log      zerolog.Logger
	now      atomic.Pointer[watch] // while Run works
}

var _ lag.Dater = (*Source)(nil)

// New checks the settings and fills in their defaults. It connects to nothing. The error joins a [lag.SettingError] for each mistake.
func New(settings lag.KafkaSettings, log zerolog.Logger) (*Source, error) {
	opts, err := ClientOptions(&settings)
	if err != nil {
		return nil, err
	}
	return &Source{settings: settings, opts: opts, log: log.With().Str("component", "lag-kafka").Logger()}, nil
}

// watch is one run of a source.
type watch struct {
	lag.KafkaSettings
	out   lag.Sink
	log   zerolog.Logger
	cl    *kgo.Client
	admin *kadm.Client
	opts  []kgo.Opt

	polling atomic.Bool   // commits are asked for, as the topic is out of reach
	nudge   chan struct{} // look at the groups now
	looking chan struct{} // holds one while ends are asked for, so that they are told in order
	topics  topics
	groups  groups
	reading reading

	translator translator

	mu     sync.Mutex // guards health, and is held while it is told
	health lag.Health
	told   bool
}

// Run implements [lag.Source].
func (s *Source) Run(ctx context.Context, out lag.Sink) error {
	cl, err := kgo.NewClient(s.opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	w := &watch{KafkaSettings: s.settings, out: out, log: s.log, opts: s.opts, cl: cl, admin: kadm.NewClient(cl), nudge: make(chan struct{}, 1), looking: make(chan struct{}, 1)}
	w.groups.members, w.groups.polled, w.groups.ids = map[string][]lag.Member{}, map[string]map[string]map[int32]held{}, map[string][16]byte{}
	w.groups.recent = map[string]bool{}
	w.topics.silent = map[int32]time.Time{}
	w.translator = translator{
		topic: w.topicName, current: func(c Record) bool { return w.current(ctx, c) },
		orders: map[int32]int64{}, members: map[string]map[string]lag.Member{},
	}
	w.polling.Store(w.Mode == modeAdmin)
	s.now.Store(w)
	defer s.now.Store(nil)

	// Topics and ends come first, so that commits find something to be compared with.
	for !w.lookAtTopics(ctx) || !w.lookAtEnds(ctx) {
		if !wait.Sleep(ctx, min(w.OffsetRefresh, firstRetry)) {
			return nil
		}
	}
	var g errgroup.Group
	g.Go(func() error { w.watchEnds(ctx); return nil })
	g.Go(func() error { w.watchGroups(ctx); return nil })
	g.Go(func() error { w.readCommits(ctx); return nil })
	g.Go(func() error { w.watchBacklogs(ctx); return nil })
	return g.Wait()
}

// firstRetry is how soon a cluster that was not there at the start is asked again.
const firstRetry = 5 * time.Second

// answerTimeout bounds one question to the cluster with all its retries.
const answerTimeout = 30 * time.Second

// refusal is the number of the error that the cluster answered with; 0 when there is none, as when nobody answers.
func refusal(err error) int16 {
	if answer, ok := errors.AsType[*kerr.Error](err); ok {
		return answer.Code
	}
	return 0
}

// up tells whether the cluster answers, if that has changed, or why not.
func (w *watch) up(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return // it is we who are leaving
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	was := w.health
	w.health.Up, w.health.Err = err == nil, err
	if w.told && was.Up == w.health.Up && refusal(was.Err) == refusal(err) {
		return
	}
	w.told = true
	w.out.Observe(w.health)
	if err != nil {
		w.log.Warn().Err(err).Msg("Kafka cluster is unreachable; retrying")
	} else {
		w.log.Info().Msg("connected to Kafka cluster")
	}
}

// ready reports that the initial load is complete. That enables alerts, so gaps are scanned first.
func (w *watch) ready(ctx context.Context) {
	if !w.state().Ready {
		w.scanBacklogs(ctx)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.health.Ready {
		w.health.Ready = true
		w.out.Observe(w.health)
	}
}

func (w *watch) state() lag.Health {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.health
}

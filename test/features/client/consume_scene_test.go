//go:build integration

package client

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// A scene is a cluster in virtual time, on which members of the group g call Consume.
type scene struct {
	*testing.T
	cluster *nodetest.Cluster
	broker  *nodetest.Broker
	client  *client.Client
	members []*member

	mu      sync.Mutex
	log     bytes.Buffer
	handled map[client.TopicPartition][]int64 // the offsets of the calls that succeeded
}

type member struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

// stop returns the result of Consume.
func (m *member) stop() error {
	m.cancel()
	<-m.done
	return m.err
}

func withScene(t *testing.T, brokers int, test func(*scene)) {
	nodetest.Bubble(t, func(t *testing.T) {
		s := &scene{T: t, cluster: nodetest.StartCluster(t, brokers), handled: map[client.TopicPartition][]int64{}}
		s.broker = s.cluster.Broker(0)
		s.connect(client.Direct)
		defer func() {
			for _, m := range s.members {
				_ = m.stop() // tests that care have checked the result
			}
			if t.Failed() {
				t.Logf("%.4000s", s.log.String())
			}
		}()
		test(s)
	})
}

func (s *scene) connect(via client.Via) {
	s.client = s.cluster.Client(client.Config{Via: via, Logger: slog.New(slog.NewTextHandler(logWriter{s}, nil))})
}

type logWriter struct{ s *scene }

func (w logWriter) Write(line []byte) (int, error) {
	w.s.mu.Lock()
	defer w.s.mu.Unlock()
	return w.s.log.Write(line)
}

// wantLog requires a log line with all the parts.
func (s *scene) wantLog(parts ...string) {
	s.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for line := range strings.Lines(s.log.String()) {
		if !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) }) {
			return
		}
	}
	s.Errorf("no log line has %q", parts)
}

func (s *scene) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// create makes a topic with so many records in each partition.
func (s *scene) create(topic string, partitions, records int) {
	s.broker.Create(topic, partitions)
	s.produce(topic, partitions, records, []byte("v"))
}

// produce adds so many records to each of the first partitions.
func (s *scene) produce(topic string, partitions, records int, value []byte) {
	producer, err := s.client.Producer(client.ProducerConfig{Manual: true, Compression: client.None})
	s.check(err)
	var list []client.Record
	for p := range partitions {
		list = append(list, slices.Repeat([]client.Record{{Topic: topic, Partition: int32(p), Value: value}}, records)...)
	}
	if len(list) > 0 {
		_, err = producer.Send(s.Context(), list...)
		s.check(err)
	}
	s.check(producer.Close(s.Context()))
}

// join starts a member. By default it reads the topic t. With MaxBatchRecords, a call succeeds if handler does
// for each of its records.
func (s *scene) join(cfg client.ConsumerConfig, handler func(context.Context, *client.Record) error) *member {
	cfg.Group = "g"
	if cfg.Topics == nil {
		cfg.Topics = []string{"t"}
	}
	ctx, cancel := context.WithCancel(s.Context())
	m := &member{cancel: cancel, done: make(chan struct{})}
	s.members = append(s.members, m)
	go func() {
		defer close(m.done)
		handleAll := func(ctx context.Context, records []*client.Record) error {
			for _, r := range records {
				if err := handler(ctx, r); err != nil {
					return err
				}
			}
			for _, r := range records {
				s.note(r)
			}
			return nil
		}
		if cfg.MaxBatchRecords > 0 {
			m.err = s.client.ConsumeBatches(ctx, cfg, handleAll)
			return
		}
		m.err = s.client.Consume(ctx, cfg, func(ctx context.Context, r *client.Record) error { return handleAll(ctx, []*client.Record{r}) })
	}()
	return m
}

func (s *scene) note(r *client.Record) {
	s.mu.Lock()
	defer s.mu.Unlock()
	at := client.TopicPartition{Topic: r.Topic, Partition: r.Partition}
	s.handled[at] = append(s.handled[at], r.Offset)
}

func (s *scene) offsets(topic string, partition int) []int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.handled[client.TopicPartition{Topic: topic, Partition: int32(partition)}])
}

// wantHandled requires that each of the partitions of t was handled exactly once and in order up to end.
func (s *scene) wantHandled(end int, partitions ...int) {
	s.Helper()
	for _, p := range partitions {
		got := s.offsets("t", p)
		if len(got) != end || !isSequence(got) {
			s.Errorf("partition %d: %d calls succeeded, want %d in order: %v", p, len(got), end, got[:min(len(got), 300)])
		}
	}
}

func isSequence(offsets []int64) bool {
	for i, offset := range offsets {
		if offset != int64(i) {
			return false
		}
	}
	return true
}

func (s *scene) wantCommitted(end int, partitions ...int) {
	s.Helper()
	for _, p := range partitions {
		if got := s.broker.Committed("g", "t", p); got != end {
			s.Errorf("partition %d is committed up to %d, want %d", p, got, end)
		}
	}
}

func isAt(r *client.Record, partition int32, offset int64) bool {
	return r.Partition == partition && r.Offset == offset
}

// taking returns a handler that succeeds after d.
func taking(d time.Duration) func(context.Context, *client.Record) error {
	return func(context.Context, *client.Record) error {
		time.Sleep(d)
		return nil
	}
}

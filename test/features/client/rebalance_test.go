//go:build integration

package client

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const (
	backlogPartitions = 6
	backlogRecords    = 250 // per partition
	reactionLimit     = 5 * time.Second
)

// backlog is a topic that the group g works off, at 100 ms a record until finish.
type backlog struct {
	*testing.T
	cluster *nodetest.Cluster
	members sync.WaitGroup
	ctx     context.Context
	stop    context.CancelFunc

	mu      sync.Mutex
	pace    time.Duration
	offsets [backlogPartitions][]int64 // as handled
	busy    [backlogPartitions]bool
	handled map[string]int // by member
}

func withBacklog(t *testing.T, brokers int, test func(*backlog)) {
	nodetest.Bubble(t, func(t *testing.T) {
		b := &backlog{T: t, cluster: nodetest.StartCluster(t, brokers), pace: 100 * time.Millisecond, handled: map[string]int{}}
		b.cluster.Broker(0).Create("t", backlogPartitions)
		for p := range backlogPartitions {
			b.cluster.Broker(0).Add("t", p, slices.Repeat([]client.Record{{Value: []byte("v")}}, backlogRecords)...)
		}
		b.ctx, b.stop = context.WithCancel(t.Context())
		defer b.members.Wait()
		defer b.stop()
		test(b)
	})
}

// A memberLoop consumes until the backlog's context ends.
type memberLoop func(*backlog, *client.Client, client.ConsumerConfig) error

func (b *backlog) join(id string, via client.Via, loop memberLoop) {
	c := b.cluster.Client(client.Config{Via: via, Logger: slog.New(slog.DiscardHandler)})
	b.members.Go(func() {
		err := loop(b, c, client.ConsumerConfig{Group: "g", Topics: []string{"t"}, ID: id, StartAt: client.Earliest})
		stopped := b.ctx.Err() != nil && (err == nil || errors.Is(err, context.Canceled))
		if !stopped || errors.Is(err, client.ErrNotWritten) {
			b.Errorf("member %s: %v", id, err)
		}
	})
}

func (b *backlog) handle(id string, r *client.Record) {
	b.mu.Lock()
	if b.busy[r.Partition] {
		b.Errorf("two members are working on partition %d", r.Partition)
	}
	b.busy[r.Partition] = true
	b.offsets[r.Partition] = append(b.offsets[r.Partition], r.Offset)
	b.handled[id]++
	pace := b.pace
	b.mu.Unlock()
	time.Sleep(pace)
	b.mu.Lock()
	b.busy[r.Partition] = false
	b.mu.Unlock()
}

func (b *backlog) count(id string) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.handled[id]
}

// finish requires that every record is handled in order, with at most so many repetitions per partition.
func (b *backlog) finish(repeats int) {
	b.mu.Lock()
	b.pace = 0
	b.mu.Unlock()
	time.Sleep(reactionLimit)
	b.stop()
	b.members.Wait()
	for p, offsets := range b.offsets {
		distinct := slices.Compact(slices.Clone(offsets))
		if !slices.IsSorted(offsets) || len(distinct) != backlogRecords || len(offsets) > backlogRecords+repeats {
			b.Errorf("partition %d was handled as %v", p, offsets)
		}
	}
}

func consumeEach(b *backlog, c *client.Client, cfg client.ConsumerConfig) error {
	return c.Consume(b.ctx, cfg, func(_ context.Context, r *client.Record) error {
		b.handle(cfg.ID, r)
		return nil
	})
}

func consumeWithOnLost(b *backlog, c *client.Client, cfg client.ConsumerConfig) error {
	cfg.OnLost = func([]client.TopicPartition) {}
	return consumeEach(b, c, cfg)
}

func pollAndCommit(b *backlog, c *client.Client, cfg client.ConsumerConfig) error {
	cfg.Commit = client.ManualCommit
	k, err := c.Consumer(cfg)
	if err != nil {
		return err
	}
	defer k.Close(b.ctx)
	for {
		records, err := k.Poll(b.ctx, 7)
		if err != nil {
			return err
		}
		for _, r := range records {
			b.handle(cfg.ID, r)
		}
		err = k.Commit(b.Context())
		if err != nil {
			return err
		}
	}
}

func TestBusyMemberHandsOverItsBacklog(t *testing.T) {
	integration.Simulation(t)
	for name, c := range map[string]struct {
		brokers int
		via     client.Via
		loop    memberLoop
		repeats int
	}{
		"one broker":    {1, client.Direct, consumeEach, 0},
		"direct":        {3, client.Direct, consumeEach, 0},
		"through":       {3, client.Through, consumeEach, 0},
		"manual commit": {3, client.Direct, pollAndCommit, 0},
		"OnLost":        {3, client.Direct, consumeWithOnLost, 5}, // the running record, in each rebalance
	} {
		t.Run(name, func(t *testing.T) {
			withBacklog(t, c.brokers, func(b *backlog) {
				for _, id := range []string{"a", "b", "c", "d", "e", "f"} {
					b.join(id, c.via, c.loop)
					time.Sleep(3250 * time.Millisecond)
					if b.count(id) == 0 {
						b.Errorf("member %s is not working", id)
					}
				}
				b.finish(c.repeats)
			})
		})
	}
}

func TestBusyMemberNoticesASeek(t *testing.T) {
	withBacklog(t, 3, func(b *backlog) {
		b.join("a", client.Direct, func(b *backlog, c *client.Client, cfg client.ConsumerConfig) error {
			_ = consumeEach(b, c, cfg) // it reports the commits that the seek has prevented
			return b.ctx.Err()
		})
		time.Sleep(2 * time.Second)
		b.cluster.Broker(0).Do("POST /v1/groups/g/seek", `{"topic":"t","to":"latest","force":true}`, nil)
		before := b.count("a")
		time.Sleep(reactionLimit)
		if late := b.count("a") - before; before == 0 || late > 11 {
			b.Errorf("%d records were handled before the seek, and %d after it", before, late)
		}
	})
}

func TestConsumeKeepsAFailingRecordForTheNextOwner(t *testing.T) {
	withBacklog(t, 1, func(b *backlog) {
		b.pace = 0
		healed := time.Now().Add(20 * time.Second)
		failing := func(b *backlog, c *client.Client, cfg client.ConsumerConfig) error {
			return c.Consume(b.ctx, cfg, func(_ context.Context, r *client.Record) error {
				failsAt := []int64{3, 0, backlogRecords - 1}[r.Partition%3]
				if r.Offset == failsAt && time.Now().Before(healed) {
					time.Sleep(time.Second)
					return errors.New("the database is down")
				}
				b.handle(cfg.ID, r)
				return nil
			})
		}
		for _, id := range []string{"a", "b", "c", "d", "e", "f"} {
			b.join(id, client.Direct, failing)
			time.Sleep(3700 * time.Millisecond)
		}
		b.finish(0)
	})
}

func TestProcessInterruptsABatchForANewMember(t *testing.T) {
	withBacklog(t, 1, func(b *backlog) {
		b.join("a", client.Direct, func(b *backlog, c *client.Client, member client.ConsumerConfig) error {
			cfg := client.ProcessConfig{Group: member.Group, Topics: member.Topics, StartAt: client.Earliest, MaxRecords: 2000, Interrupt: true}
			return c.Process(b.ctx, cfg, func(ctx context.Context, _ []*client.Record) ([]client.Record, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			})
		})
		time.Sleep(time.Second)
		b.join("b", client.Direct, consumeEach)
		time.Sleep(reactionLimit)
		if b.count("b") == 0 {
			b.Error("the new member is not working")
		}
	})
}

package push

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// Limits of the wait for results to share a commit. The webhook's other places let requests go on during it.
const (
	gatherTime    = 10 * time.Millisecond
	gatherResults = maxAhead / 2
)

// settlementOf returns the settlement of one record. Records of a partition get one each, because a lost
// lease, as of a canceled job, fails all runs that are settled with it.
func settlementOf(m *message, s core.Settlement) core.PartitionSettlement {
	run := core.SettledRun{From: m.offset, To: m.offset + 1, Settlement: s}
	return core.PartitionSettlement{TopicID: m.topicID, Partition: m.partition, Runs: []core.SettledRun{run}}
}

// storeResults stores s.results until that is closed. Those that arrive during a commit share the next one.
func (s *sender) storeResults(ctx context.Context) {
	for first := range s.results {
		batch := s.gather(first)
		s.settle(ctx, batch)
		for range batch {
			<-s.webhook.unsettled
		}
	}
}

// gather returns a result and those that follow it. It waits for them only while the sender has further
// records to send, so the last result of a lease, which may free a key, is stored at once.
func (s *sender) gather(first core.PartitionSettlement) []core.PartitionSettlement {
	batch := []core.PartitionSettlement{first}
	timeout := time.After(gatherTime)
	for s.hasUnsent.Load() && len(batch) < gatherResults {
		select {
		case result, ok := <-s.results:
			if !ok {
				return batch
			}
			batch = append(batch, result)
		case <-timeout:
			return batch
		}
	}
	for range len(s.results) {
		batch = append(batch, <-s.results)
	}
	return batch
}

// giveBack releases records that were not sent, and counts no delivery. They are ready after the delay.
func (s *sender) giveBack(ctx context.Context, messages []*message, delay time.Duration) {
	var batch []core.PartitionSettlement
	for _, m := range messages {
		batch = append(batch, settlementOf(m, core.Settlement{Verdict: core.VerdictRelease, Delay: &delay}))
	}
	s.settle(ctx, batch)
}

// settle also runs while the sender stops. If it fails, the records are delivered again.
func (s *sender) settle(ctx context.Context, batch []core.PartitionSettlement) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	s.service.Queues.SettleOffsets(ctx, s.caller, s.queue.Name, s.holder, batch)
	for _, p := range batch {
		if p.Err != nil {
			s.log.WithLevel(s.warned.Fail()).Err(p.Err).Msg("cannot settle a pushed record")
		}
	}
}

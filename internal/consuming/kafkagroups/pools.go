package kafkagroups

import (
	"cmp"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core/topology"
)

// pools holds the memory limits of a broker's shards, and reports when they reject a request.
type pools struct {
	shardBytes int // a fixed part of the total, because one broker may come to lead every shard
	members    *fair.Pool

	groupRejections prometheus.Counter
	log             zerolog.Logger
}

// newPools registers the metrics. fullest returns the size of the largest shard.
func newPools(cfg *Config, fullest func() int64) *pools {
	total := cmp.Or(cfg.MemoryBytes, 120<<20)
	p := &pools{
		shardBytes: int(total) / topology.GroupsTopic.Partitions,
		members:    fair.NewPool(string(groupmachine.MemberPool), total/4),
		log:        cfg.Logger.Sample(&zerolog.BurstSampler{Burst: 3, Period: time.Minute}),
	}
	p.members.Register(cfg.Registerer)
	p.groupRejections = fair.RegisterMetrics(cfg.Registerer, string(groupmachine.GroupPool), int64(p.shardBytes), fullest)
	return p
}

// MemberPool returns the pool for the memory of members, which those of share groups also use.
func (co *Coordinator) MemberPool() *fair.Pool { return co.pools.members }

func (p *pools) rejected(pool groupmachine.Pool, shard topology.Partition, principal string) {
	if pool == groupmachine.MemberPool {
		p.members.CountRejection()
	} else {
		p.groupRejections.Inc()
	}
	p.log.Warn().Str("pool", string(pool)).Int32("shard", int32(shard)).Str("principal", principal).
		Msg("Kafka group memory is full; rejecting new state. Delete unused groups, set group-retention or raise kafka-group-memory")
}

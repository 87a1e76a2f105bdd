package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// metadataTopic is the log that Kafka's tools ask about.
const metadataTopic = "__cluster_metadata"

// Quorum is the state of a replicated log, as confirmed by its leader.
type Quorum struct {
	Generation    topology.Generation
	HighWatermark topology.Offset
	Ends          map[topology.Ordinal]topology.Offset // of the replicas that responded
}

// describeQuorum serves kafka-metadata-quorum. Skein has no controller, and each range has a quorum of its
// own. It reports the one that all clients can depend on, which stores the users and ACLs.
func describeQuorum(ctx context.Context, c *call, req *kmsg.DescribeQuorumRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeQuorumResponse()
	if !c.mayDescribeCluster() {
		resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		return resp
	}
	for _, t := range req.Topics {
		out := kmsg.DescribeQuorumResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			result := kmsg.DescribeQuorumResponseTopicPartition{Partition: p.Partition, ErrorCode: kerr.UnknownTopicOrPartition.Code}
			if len(req.Topics) == 1 && len(t.Partitions) == 1 && t.Topic == metadataTopic && p.Partition == 0 {
				result = describeVoters(ctx, c.cfg)
				resp.Nodes = voterNodes(c.cfg, result.CurrentVoters)
			}
			out.Partitions = append(out.Partitions, result)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

// describeVoters uses -1 for what is unknown. That includes fetch times, because leaders push records.
func describeVoters(ctx context.Context, cfg *Config) (p kmsg.DescribeQuorumResponseTopicPartition) {
	asked := time.Now().UnixMilli()
	q, err := cfg.Cluster.AccountsQuorum(ctx)
	if err != nil {
		p.LeaderID, p.LeaderEpoch, p.HighWatermark = -1, -1, -1
		p.ErrorCode, p.ErrorMessage = commonErrors.describe(err)
		return p
	}
	g := q.Generation
	p.LeaderID, p.LeaderEpoch, p.HighWatermark = int32(g.Leader), int32(g.Version), int64(q.HighWatermark)
	inSync := cfg.Cluster.InSync()[g.ID()]
	for _, r := range g.Replicas {
		voter := kmsg.DescribeQuorumResponseTopicPartitionReplicaState{ReplicaID: int32(r.Ordinal), LogEndOffset: -1, LastFetchTimestamp: -1, LastCaughtUpTimestamp: -1}
		if end, known := q.Ends[r.Ordinal]; known {
			voter.LogEndOffset = int64(end)
			if end >= q.HighWatermark && slices.Contains(inSync, r.Ordinal) {
				voter.LastCaughtUpTimestamp = asked
			}
		}
		p.CurrentVoters = append(p.CurrentVoters, voter)
	}
	return p
}

func voterNodes(cfg *Config, voters []kmsg.DescribeQuorumResponseTopicPartitionReplicaState) (nodes []kmsg.DescribeQuorumResponseNode) {
	for _, b := range cfg.Cluster.Brokers() {
		if slices.ContainsFunc(voters, func(v kmsg.DescribeQuorumResponseTopicPartitionReplicaState) bool {
			return v.ReplicaID == int32(b.Ordinal)
		}) {
			listener := kmsg.DescribeQuorumResponseNodeListener{Name: cfg.securityProtocol(), Host: b.Host, Port: uint16(b.Port)}
			nodes = append(nodes, kmsg.DescribeQuorumResponseNode{NodeID: int32(b.Ordinal), Listeners: []kmsg.DescribeQuorumResponseNodeListener{listener}})
		}
	}
	return nodes
}

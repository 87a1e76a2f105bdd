package kafka

import (
	"context"
	"errors"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ackSettlements has the meaning of each acknowledgement type.
var ackSettlements = [...]core.Settlement{
	{Verdict: core.VerdictAck}, // Gap: the offset has no record
	{Verdict: core.VerdictAck}, // Accept
	{Verdict: core.VerdictNack, Reason: "released by the consumer"},
	{Verdict: core.VerdictDead, Reason: core.ReasonRejected},
	ackRenew: {Verdict: core.VerdictExtend}, // KIP-1222
}

const ackRenew = 4

var shareAckErrors = errorMap{
	{core.ErrLeaseLost, kerr.InvalidRecordState},
	{topology.ErrUnknownGroup, kerr.UnknownTopicOrPartition},
}

type ackBatch = kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch

func (a shareAPI) acknowledge(ctx context.Context, c *call, req *kmsg.ShareAcknowledgeRequest) kmsg.Response {
	resp := kmsg.NewPtrShareAcknowledgeResponse()
	if req.ShareSessionEpoch == epochNewSession {
		resp.ErrorCode = kerr.InvalidShareSessionEpoch.Code // only a fetch opens a session
		return resp
	}
	s, err := a.sessions.enter(c, req.GroupID, req.MemberID, req.ShareSessionEpoch)
	if resp.ErrorCode, resp.ErrorMessage = shareFetchErrors.describe(err); err != nil {
		return resp
	}
	defer s.leave()
	var acks shareAcks
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			for _, b := range p.AcknowledgementBatches {
				acks.add(sharePartition{t.TopicID, topology.Partition(p.Partition)}, ackBatch(b), req.IsRenewAck)
			}
		}
	}
	a.settle(ctx, c, s, &acks, req.ShareSessionEpoch)
	if req.ShareSessionEpoch == epochNoSession {
		a.sessions.end(ctx, c.caller, s)
	}
	resp.AcquisitionLockTimeoutMillis = int32(s.lease.Milliseconds())
	for i, p := range acks.partitions {
		if i == 0 || acks.partitions[i-1].TopicID != p.TopicID {
			resp.Topics = append(resp.Topics, kmsg.ShareAcknowledgeResponseTopic{TopicID: p.TopicID})
		}
		out := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: int32(p.Partition)}
		out.ErrorCode, out.ErrorMessage = shareAckErrors.describe(p.Err)
		out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = -1, -1 // the client asks for Metadata
		t := &resp.Topics[len(resp.Topics)-1]
		t.Partitions = append(t.Partitions, out)
	}
	return resp
}

// shareAcks collects the acknowledgements of a request, with one entry for each partition.
type shareAcks struct {
	partitions []core.PartitionSettlement
	index      map[sharePartition]int
	settled    bool // by settle, or along with the leases of a fetch
}

// add appends a batch to its partition. An invalid one fails the whole partition.
func (acks *shareAcks) add(key sharePartition, b ackBatch, mayRenew bool) {
	i, ok := acks.index[key]
	if !ok {
		if i = len(acks.partitions); i == 0 {
			acks.index = map[sharePartition]int{}
		}
		acks.index[key], acks.partitions = i, append(acks.partitions, core.PartitionSettlement{TopicID: key.topicID, Partition: key.index})
	}
	p, types := &acks.partitions[i], b.AcknowledgeTypes
	from, to := topology.Offset(b.FirstOffset), topology.Offset(b.LastOffset+1)
	switch {
	case p.Err != nil:
		return
	case from < 0 || to <= from || len(p.Runs) > 0 && from < p.Runs[len(p.Runs)-1].To:
		p.Err = core.Invalid("acknowledgement of the offsets %d to %d: batches must ascend without overlap", b.FirstOffset, b.LastOffset)
	case len(types) != 1 && int64(len(types)) != int64(to-from):
		p.Err = core.Invalid("acknowledgement of the offsets %d to %d: must have one type, or one for each offset", b.FirstOffset, b.LastOffset)
	}
	for j := 0; j < len(types) && p.Err == nil; j++ {
		switch kind := types[j]; {
		case kind < 0 || kind > ackRenew || kind == ackRenew && !mayRenew:
			p.Err = core.Invalid("acknowledgement type %d: must be 0 to 3, or 4 with IsRenewAck", kind)
		case j == 0 || kind != types[j-1]:
			if j > 0 {
				p.Runs[len(p.Runs)-1].To = from + topology.Offset(j)
			}
			p.Runs = append(p.Runs, core.SettledRun{From: from + topology.Offset(j), To: to, Settlement: ackSettlements[kind]})
		}
	}
}

// settle applies acks unless they are settled, and sets their errors.
func (a shareAPI) settle(ctx context.Context, c *call, s *shareSession, acks *shareAcks, epoch int32) {
	if len(acks.partitions) == 0 {
		return
	}
	for i := range acks.partitions {
		acks.partitions[i].Close = epoch == epochNoSession // a client that closes releases what it has prefetched
	}
	if !acks.settled {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		a.cfg.Core.QueueLeases.SettleOffsets(ctx, c.caller, s.group, s.holder, acks.partitions)
		acks.settled = true
	}
	for i := range acks.partitions {
		p := &acks.partitions[i]
		p.Err = a.explainUnknown(p.TopicID, p.Err)
	}
}

// explainUnknown tells an unknown topic ID from an unknown partition.
func (a shareAPI) explainUnknown(topicID [16]byte, err error) error {
	if errors.Is(err, topology.ErrUnknownTopic) && a.cfg.Cluster.TopicName(topicID) == "" {
		return kerr.UnknownTopicID
	}
	return err
}

package kafkagroups

import (
	"cmp"
	"context"
	"time"

	"github.com/skeinmq/skein/internal/consuming/kafkagroups/groupmachine"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// maxTxnAge is the longest transaction timeout. The sweep inquires about older pending offsets.
const maxTxnAge = 15 * time.Minute

// CommitTxnOffsets implements core.KafkaGroups.
func (co *Coordinator) CommitTxnOffsets(ctx context.Context, c core.Caller, s core.KafkaSession, txn core.KafkaTxn, offsets []core.KafkaOffset) error {
	return co.commit(ctx, c, s.Group, offsets, func(m *groupmachine.Machine, valid []groupmachine.Offset, reply groupmachine.Reply[map[groupmachine.Partition]bool]) {
		m.CommitTxn(time.Now(), cmp.Or(c.Received, time.Now()), c.Principal, s, txn, valid, reply)
	})
}

// EndTxn delivers a transaction's marker to the group's coordinator, which applies or drops the
// pending offsets (X9). It may be called on any broker, and must be repeated until it succeeds.
func (co *Coordinator) EndTxn(ctx context.Context, group string, txn core.KafkaTxn, commit bool) error {
	_, err := co.calls.endTxn.AtLeader(ctx, call.Idempotent, co.logs.ShardOf(group), txnMarker{group, txn.ProducerID, txn.Number, commit})
	return err
}

type txnMarker struct {
	Group      string `json:"group"`
	ProducerID int64  `json:"producerId"`
	Number     int64  `json:"number"`
	Commit     bool   `json:"commit"`
}

func (co *Coordinator) endTxn(ctx context.Context, r txnMarker) (struct{}, error) {
	return query(ctx, co.logs.ShardOf(r.Group), func(m *groupmachine.Machine, reply groupmachine.Reply[struct{}]) {
		m.EndTxn(time.Now(), r.Group, core.KafkaTxn{ProducerID: r.ProducerID, Number: r.Number}, r.Commit, reply)
	})
}

// abortLostTxns drops the old pending offsets for which no marker will come, because the transaction
// coordinator has lost its log (X8). The next sweep repeats whatever fails.
func (co *Coordinator) abortLostTxns(ctx context.Context, s *shard) {
	var overdue []groupmachine.PendingTxn
	_ = s.With(ctx, func(m *groupmachine.Machine) { overdue = m.PendingBefore(time.Now().Add(-maxTxnAge)) })
	for _, t := range overdue {
		if known, err := co.cfg.TxnKnown(ctx, t.KafkaTxn); err == nil && !known {
			_, _ = co.endTxn(ctx, txnMarker{t.Group, t.ProducerID, t.Number, false})
		}
	}
}

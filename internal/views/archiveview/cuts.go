package archiveview

import (
	"context"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

// CutLogs implements backup.Logs.
type CutLogs struct {
	*Logs
	Archiver *archive.Archiver
}

func (l CutLogs) Snapshot(ctx context.Context, log topology.LogID) (topology.Offset, []txnstate.Open, error) {
	return l.cfg.Transactions.Snapshot(ctx, log, l.Info(log).HighWatermark)
}

func (l CutLogs) Outcomes(ctx context.Context, log topology.LogID, from, to topology.Offset) (core.TxnOutcomes, error) {
	return l.cfg.Transactions.Aborts(ctx, log, from, to)
}

func (l CutLogs) Archive(log topology.LogID) (archive.State, bool) {
	return l.Archiver.State(log)
}

func (l CutLogs) Recheck(log topology.LogID, missing topology.Offset) {
	l.Archiver.Recheck(log, missing)
}

func (l CutLogs) Local(log topology.LogID) data.LogInfo { return l.Store.Info(log) }

func (l CutLogs) BytesFrom(log topology.LogID, from topology.Offset) int64 {
	bytes, _, _ := l.Backlog(log, from) // the read that follows reports an error
	return bytes
}

package node

import (
	"context"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/backup"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/transactions/txnlog"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
	"github.com/skeinmq/skein/internal/transport/console"
)

// makeBackups leaves n.backups nil if no cuts are taken.
func (n *node) makeBackups() error {
	n.archiveTotals = call.New(n.calls, "archive/totals", func(context.Context, *struct{}) (archive.Totals, error) {
		return n.archiver.Totals(), nil
	})
	if n.objects == nil || n.cfg.BackupInterval == 0 {
		return nil
	}
	n.backups = backup.New(backup.Config{
		Config: n.statelogConfig("backup"), Store: n.objects, Ring: backupRing{cluster{n}}, Topics: n.catalogue,
		Led: backupLogs{&archivedLogs{Consumed: n.logs.Consumed(), n: n}}, Groups: backupGroups{n},
		Draining: []backup.Coordinator{n.transactions, n.outbox}, Describe: n.describeForBackup,
		Interval: n.cfg.BackupInterval, Retention: n.cfg.BackupRetention, Registerer: n.registry,
	})
	n.handleCalls(n.backups.Calls())
	return nil
}

func (n *node) runBackups(ctx context.Context) error {
	if n.backups == nil {
		<-ctx.Done()
		return nil
	}
	return n.backups.Run(ctx)
}

func (n *node) describeForBackup(ctx context.Context, doc *manifest.Document) (err error) {
	if doc.Accounts, err = n.accounts.Export(); err == nil {
		doc.Schemas, err = n.schemas.Export(ctx)
	}
	return err
}

// backupRing implements backup.Ring.
type backupRing struct{ cluster }

func (r backupRing) ClusterID() uuid.UUID { return r.n.owner.ClusterID() }

func (r backupRing) Generations() (list []topology.Generation) {
	for _, route := range r.n.owner.Routes() {
		list = append(list, route.Generation)
	}
	return list
}

func (r backupRing) Confirm(ctx context.Context, ids []topology.GenerationID) error {
	return r.n.leadership.ConfirmLed(ctx, ids)
}

// backupLogs implements backup.Logs.
type backupLogs struct{ *archivedLogs }

func (l backupLogs) Snapshot(ctx context.Context, log topology.LogID) (topology.Offset, []txnstate.Open, error) {
	return l.n.txnLogs.Snapshot(ctx, log, l.Info(log).HighWatermark)
}

func (l backupLogs) Outcomes(ctx context.Context, log topology.LogID, from, to topology.Offset) (core.TxnOutcomes, error) {
	return l.n.txnLogs.Aborts(ctx, log, from, to)
}

func (l backupLogs) Archive(log topology.LogID) (archive.State, bool) {
	if state, listed := l.n.archiver.State(log); listed {
		return state, true
	}
	local := l.Info(log).Start // first, because a log has a logical start before it is evicted
	if start, ok := l.LogicalStart(log); ok {
		return archive.State{Start: start, End: max(start, local)}, false
	}
	return archive.State{Start: local, End: local}, false
}

func (l backupLogs) Local(log topology.LogID) data.LogInfo { return l.n.store.Info(log) }

func (l backupLogs) BytesFrom(log topology.LogID, from topology.Offset) int64 {
	bytes, _, _ := l.Backlog(log, from) // the read that follows reports an error
	return bytes
}

// compactionLimits keeps compaction from overtaking a cut (A13).
type compactionLimits struct {
	*txnlog.Service
	n *node
}

func (c compactionLimits) CompactionLimit(ctx context.Context, log topology.LogID, want topology.Offset) (topology.Offset, error) {
	limit, err := c.Service.CompactionLimit(ctx, log, want)
	if err == nil && c.n.backups != nil { // second, so that a cut captured in between has a higher end
		limit = c.n.backups.CompactionLimit(log, limit)
	}
	return limit, err
}

// backupGroups implements backup.Groups.
type backupGroups struct{ n *node }

func (g backupGroups) NativeOffsets(ctx context.Context, visit backup.OffsetVisitor) error {
	return g.n.consumers.Admin.ExportOffsets(ctx, visit)
}

func (g backupGroups) KafkaOffsets(ctx context.Context, visit backup.OffsetVisitor) error {
	return g.n.kafkaGroups.ExportOffsets(ctx, visit)
}

func (g backupGroups) Settings(ctx context.Context) ([]manifest.Group, error) {
	native, err := g.n.consumers.Admin.ExportSettings()
	if err != nil {
		return nil, err
	}
	kafka, err := g.n.kafkaGroups.ExportConfigs(ctx)
	return append(native, kafka...), err
}

// backupView implements console.Backups.
type backupView struct{ cluster }

func (v backupView) Cuts() console.Cuts {
	if v.n.backups == nil {
		return console.Cuts{}
	}
	s := v.n.backups.Status()
	return console.Cuts{Interval: v.n.cfg.BackupInterval, Retention: v.n.cfg.BackupRetention, Newest: s.Newest, Consistent: s.Consistent, Error: s.Error}
}

func (v backupView) Archive(ctx context.Context, broker topology.Ordinal) (console.Archive, error) {
	totals, err := v.n.archiveTotals.At(ctx, broker, nil)
	return console.Archive(totals), err
}

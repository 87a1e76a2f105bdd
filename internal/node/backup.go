package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/backup"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/claim"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/transport/console"
	"github.com/skeinmq/skein/internal/views/archiveview"
)

// makeBackups leaves n.backups nil if no cuts are taken.
func (n *services) makeBackups() error {
	n.archiveTotals = call.New(n.calls, "archive/totals", func(context.Context, *struct{}) (archive.Totals, error) {
		return n.archiver.Totals(), nil
	})
	if n.objects == nil || n.cfg.BackupInterval == 0 {
		return nil
	}
	n.backups = backup.New(backup.Config{
		Config: n.statelogConfig("backup"), Store: n.claim, Claim: n.claim, Ring: n.archiveCluster, Topics: n.catalogue,
		Led: archiveview.CutLogs{Logs: n.archiveLogs, Archiver: n.archiver}, Groups: backupGroups{n}, Uptime: n.now,
		Draining: []backup.Coordinator{n.transactions, n.outbox}, Describe: n.describeForBackup, FeatureLevel: n.featureLevel,
		Interval: n.cfg.BackupInterval, Retention: n.backupRetention, TopicDefaults: n.clusterRetention.TopicDefaults,
		Registerer: n.registry,
	})
	n.archiveCluster.Backups = n.backups
	n.handleCalls(n.backups.Calls())
	return nil
}

func (n *services) describeForBackup(ctx context.Context, doc *manifest.Document) (err error) {
	if doc.Accounts, err = n.accounts.Export(); err == nil {
		doc.Schemas, err = n.schemas.Export(ctx)
	}
	if err == nil {
		doc.Schedules, err = n.schedules.Export(ctx)
	}
	return err
}

// backupGroups implements backup.Groups.
type backupGroups struct{ n *services }

func (g backupGroups) NativeOffsets(ctx context.Context, visit backup.OffsetVisitor) error {
	return g.n.consumers.Admin.ExportOffsets(ctx, visit)
}

func (g backupGroups) KafkaOffsets(ctx context.Context, visit backup.OffsetVisitor) error {
	return g.n.kafkaGroups.ExportOffsets(ctx, visit)
}

func (g backupGroups) QueueLedgers(ctx context.Context, visit backup.LedgerVisitor) error {
	return g.n.queues.Leader.ExportLedgers(ctx, visit)
}

func (g backupGroups) Settings(ctx context.Context) ([]manifest.Group, error) {
	native, err := g.n.consumers.Admin.ExportSettings()
	if err != nil {
		return nil, err
	}
	queues, err := g.n.queues.Coordinator.ExportDefinitions(ctx)
	if err != nil {
		return nil, err
	}
	kafka, err := g.n.kafkaGroups.ExportConfigs(ctx)
	return slices.Concat(native, kafka, queues), err
}

// backupView implements console.Backups and adminhttp.Backups.
type backupView struct{ n *services }

func (v backupView) Create(ctx context.Context) (cut.Info, error) {
	if v.n.backups == nil {
		return cut.Info{}, fmt.Errorf("%w: backups are off; they need archive-url, and a backup-interval above 0", topology.ErrConflict)
	}
	info, err := v.n.backups.Create(ctx)
	if err != nil && claim.IsRejection(v.n.claim.Err()) {
		err = topology.WithReason(topology.ReasonStoreMismatch, err)
	}
	return info, err
}

func (v backupView) Adopt(ctx context.Context) error { return v.n.claim.Adopt(ctx) }

func (v backupView) Cuts() console.Cuts {
	c := console.Cuts{Store: v.n.claim.Err()}
	if v.n.backups != nil {
		s := v.n.backups.Status()
		c.Interval = v.n.cfg.BackupInterval
		c.Retention, _ = v.n.backupRetention()
		c.Newest, c.Consistent, c.Age, c.Damaged, c.Damage, c.Error = s.Newest, s.Consistent, s.Age, s.Damaged, s.Damage, s.Error
	}
	return c
}

func (v backupView) Archive(ctx context.Context, broker topology.Ordinal) (console.Archive, error) {
	totals, err := v.n.archiveTotals.At(ctx, broker, nil)
	return console.Archive(totals), err
}

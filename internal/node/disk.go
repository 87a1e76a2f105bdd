package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/diskspace"
	"github.com/skeinmq/skein/internal/localdb"
)

// openDisk opens the reserve file, the local database and the log store. The latter two can release
// the reserve, so a broker can start on a full disk.
func (n *node) openDisk() error {
	dir := filepath.Join(n.cfg.DataDir, "data")
	reserve, err := diskspace.Open(diskspace.Config{Dir: dir, FS: n.reserveFS, Bytes: n.cfg.ReserveBytes, Logger: n.log})
	if err != nil {
		return err
	}
	defer func() {
		if n.store == nil {
			_ = reserve.Close()
		}
	}()
	n.db, err = localdb.Open(localdb.Config{
		Dir:         databaseDir(n.cfg.DataDir),
		Lock:        n.dirLock,
		Witness:     filepath.Join(dir, "db.witness"),
		Ordinal:     n.members.Self(),
		EnsureSpace: reserve.EnsureLast,
		Logger:      n.component("localdb"), Registerer: n.registry,
	})
	if errors.Is(err, localdb.ErrDamaged) {
		return fmt.Errorf("%w; no records were changed; %s", err, damageRemedy(n.cfg.DataDir, n.members.Cluster().Size() > 1 || n.members.Self() > 0))
	}
	if err != nil {
		return err
	}
	n.store, err = data.Open(data.Config{
		Dir:           dir,
		FS:            n.watch.timedFS(),
		KV:            n.db,
		Now:           n.wallClock,
		Age:           func(t time.Time) time.Duration { return n.ages.Age(t) },
		Flush:         flushPolicy(&n.cfg),
		FlushInterval: n.cfg.FlushInterval,
		MaxUnflushed:  topology.PowerLossMargin,
		SegmentBytes:  n.cfg.SegmentBytes,
		SegmentAge:    n.cfg.SegmentAge,
		Reserve:       reserve,
		MaxOpenFiles:  n.files.segments,
		Policy:        n.policy,
		Retains:       n.retention.MayExpire,
		BeforeRetain:  n.retention.LocalRetentionLimit,
		Logger:        n.log,
		Registerer:    n.registry,
	})
	if err != nil || !n.store.UncleanReboot() {
		return err
	}
	return n.renewDisk()
}

// renewDisk follows a power loss under flush=interval. The disk may have lost acknowledged records,
// so it takes a new id (P5).
func (n *node) renewDisk() error {
	if err := offsets.DiscardCachesBeyond(n.db, func(log topology.LogID) topology.Offset { return n.store.Info(log).End }); err != nil {
		return err
	}
	disk, err := n.db.RenewDisk()
	if err != nil {
		return err
	}
	if err := n.store.ForgetReboot(); err != nil { // last, so that a crash before it renews the id again
		return err
	}
	n.log.Warn().Stringer("disk", disk).
		Msg("unclean reboot with flush=interval; the disk keeps its flushed records and takes a new id")
	return nil
}

// importingTopics lists the topics whose offsets belong to a link's source or a backup (M3).
func importingTopics(topics []topology.Topic) (ids []uuid.UUID) {
	for _, t := range topics {
		if t.Import.Closed() {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

func databaseDir(dataDir string) string { return filepath.Join(dataDir, "db") }

// damageRemedy tells the operator how to recover from a damaged local database.
func damageRemedy(dataDir string, replicated bool) string {
	if replicated {
		return fmt.Sprintf("move the contents of %s elsewhere and restart to restore this broker from its replicas", dataDir)
	}
	return fmt.Sprintf("move %s elsewhere and restart to rebuild it from the logs under a new cluster ID, "+
		"or restore a backup of the whole data directory", databaseDir(dataDir))
}

func flushPolicy(cfg *conf.Settings) data.FlushPolicy {
	if cfg.FlushAlways {
		return data.FlushAlways
	}
	return data.FlushInterval
}

// policy returns a topic's retention policy. It returns none until the catalogue is loaded, so
// retention cannot act on defaults.
func (n *node) policy(topic uuid.UUID) (data.Policy, bool) {
	select {
	case <-n.loaded:
		return n.catalogue.Policy(topic)
	default:
		return data.Policy{}, false
	}
}

// watchDatabase stops the broker when its database can no longer be written. Recovery at the next
// start determines which writes reached the disk.
func (n *node) watchDatabase(ctx context.Context) error {
	select {
	case <-n.db.Failed():
		return n.db.Err()
	case <-ctx.Done():
		return nil
	}
}

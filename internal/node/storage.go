package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/stopwatch"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/diskspace"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/health"
	"github.com/skeinmq/skein/internal/localdb"
	"github.com/skeinmq/skein/internal/node/lifecycle"
	"github.com/skeinmq/skein/internal/transport/adminhttp"
	"github.com/skeinmq/skein/internal/views/retention"
)

// storage is the first stage: the process, its disk and its object store.
type storage struct {
	later hooks

	options  Config        // WallClock and FS are never nil
	cfg      conf.Settings // options.Settings, with the bound ports once the listeners are open
	log      zerolog.Logger
	registry *adminhttp.Registry
	members  *lifecycle.Membership
	started  time.Time
	run      uuid.UUID        // incarnation: unique to this process start (O15)
	now      func() time.Time // a clock that also advances during suspend (P8)
	files    files
	tls      tlsEndpoints

	dirLock   *localdb.DirLock // owned by Run
	db        *localdb.DB
	store     *data.Store
	diskReads stopwatch.Set
	objects   objectstore.Store    // nil without an object store
	retention retention.Guard      // filled in by makeRetention
	reclaimer *retention.Reclaimer // likewise
}

func (n *storage) component(name string) zerolog.Logger {
	return n.log.With().Str("component", name).Logger()
}

// openObjectStore sets n.objects if the broker has an object store. It sends no request.
func (n *storage) openObjectStore() (err error) {
	n.objects = n.options.ObjectStore
	if n.objects == nil && n.cfg.Archive.URL != "" {
		if n.objects, err = objectstore.OpenWithLogger(objectstore.Config(n.cfg.Archive), n.component("objectstore")); err != nil {
			return err
		}
	}
	if n.objects != nil {
		n.objects = objectstore.Instrument(n.objects, n.registry)
	}
	return nil
}

func (n *storage) storeLogger() zerolog.Logger {
	return n.component("objectstore").With().Str("url", n.cfg.Archive.URL).Logger()
}

func (n *storage) checkObjectStore(ctx context.Context) error {
	if n.objects != nil {
		objectstore.CheckUntilUsable(ctx, n.objects, fmt.Sprintf("%d-%s", n.members.Self(), n.run), n.storeLogger(), n.registry)
	}
	<-ctx.Done()
	return nil
}

// openDisk opens the reserve file, the local database and the log store. The latter two can release
// the reserve, so a broker can start on a full disk.
func (n *storage) openDisk() error {
	dir := storeDir(n.cfg.DataDir)
	reserve, err := diskspace.Open(diskspace.Config{Dir: dir, FS: n.options.ReserveFS, Bytes: n.cfg.ReserveBytes, Logger: n.log})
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
		FS:            vfs.TimeReads(n.options.FS, &n.diskReads),
		KV:            n.db,
		Now:           n.options.WallClock,
		Age:           n.later.age,
		Flush:         flushPolicy(&n.cfg),
		FlushInterval: n.cfg.FlushInterval,
		MaxUnflushed:  topology.PowerLossMargin,
		SegmentBytes:  n.cfg.SegmentBytes,
		SegmentAge:    n.cfg.SegmentAge,
		Reserve:       reserve,
		MaxOpenFiles:  n.files.segments,
		Policy:        n.later.policy,
		Retains:       n.retention.MayTrim,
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
func (n *storage) renewDisk() error {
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

func storeDir(dataDir string) string { return filepath.Join(dataDir, "data") }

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

// watchDatabase stops the broker when its database can no longer be written. Recovery at the next
// start determines which writes reached the disk.
func (n *storage) watchDatabase(ctx context.Context) error {
	select {
	case <-n.db.Failed():
		return n.db.Err()
	case <-ctx.Done():
		return nil
	}
}

func (n *storage) diskProbe() func() error {
	return health.FileProbe(n.options.FS, filepath.Join(n.cfg.DataDir, "probe"))
}

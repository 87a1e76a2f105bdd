// Package node assembles a broker from its components and runs it. It is the only package that
// imports all of them, and it owns the order in which they start and stop.
package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"runtime"
	"time"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/base/logqueue"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/data/vfs"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/localdb"
	"github.com/skeinmq/skein/internal/node/lifecycle"
	"golang.org/x/sync/errgroup"
)

// previousPodTimeout bounds the wait for a force-deleted pod, whose process may outlive the start of
// its successor.
const previousPodTimeout = time.Minute

// Config describes one broker.
type Config struct {
	Settings conf.Settings
	Version  string // release, reported to peers and by the admin API
	Logger   zerolog.Logger
	// LogOutput, if set, is where Logger writes. The broker reports when it is blocked.
	LogOutput *logqueue.Writer

	// ObjectStore, if set, replaces the store that Settings.Archive names.
	ObjectStore objectstore.Store

	// Listen and Dial, if set, replace TCP for all ports and for connections to other brokers.
	Listen func(addr string) (net.Listener, error)
	Dial   func(ctx context.Context, addr string) (net.Conn, error)
	// LookupHost, if set, replaces DNS for the names of other brokers.
	LookupHost func(ctx context.Context, host string) ([]string, error)
	// PeerStreamIDs, if set, makes an HTTP/2 connection to a peer run out after so many requests.
	PeerStreamIDs int

	// WallClock, if set, replaces time.Now for append times and the expiry of stored data.
	WallClock func() time.Time
	// ReserveFS, if set, holds the reserve file and reports the free space of the disk.
	ReserveFS vfs.FS
	// FS, if set, replaces the file system of the logs and of the disk probe.
	FS vfs.FS

	// DialSource, if set, replaces TCP for the connections of links, except those to a schema registry.
	DialSource func(ctx context.Context, network, addr string) (net.Conn, error)
	// DialOutside, if set, replaces TCP for webhooks, the OIDC issuer and an external schema registry.
	DialOutside func(ctx context.Context, network, addr string) (net.Conn, error)

	// Opened, if set, is called once all ports are bound.
	Opened func(Endpoints)

	// StopBarrier is set if all brokers of the cluster run in one process and stop together. Such a
	// broker does not hand over leadership. It calls StopBarrier after its last write and keeps
	// replicating until the call returns.
	StopBarrier func()
}

// Endpoints describes the bound listeners of a broker.
type Endpoints struct {
	ClientAddr, MetricsAddr, BinaryAddr string // HOST:PORT
	KafkaAddr                           string // as advertised; empty if the listener is off

	Settings conf.Settings // with the ports that the kernel chose for those set to 0

	Core   core.Broker // the same operations, for callers in this process
	Routes []string    // "METHOD /path" patterns of each HTTP listener
}

// Run runs a broker until ctx ends, the broker is decommissioned, or a component fails. With a
// dynamic broker list, it first waits for the list to include this broker.
func Run(ctx context.Context, cfg Config) (err error) {
	if err := checkExposure(ctx, cfg.Settings); err != nil {
		return err
	}
	settings := &cfg.Settings
	source, err := sourceOf(settings, cfg.Logger)
	if err != nil {
		return err
	}
	// Nothing else may touch the data directory before this, including the saved broker list.
	lock, err := lockDataDir(ctx, settings, cfg.Logger)
	if errors.Is(err, context.Canceled) {
		return nil // stopped while it waited
	} else if err != nil {
		return fmt.Errorf("lock data directory: %w", err)
	}
	defer func() {
		// A blocked write may still complete, so only the end of the process releases the lock then.
		abandoned := errors.Is(err, errStalledShutdown) || errors.Is(err, lifecycle.ErrStopDeadline)
		if !abandoned {
			_ = lock.Close()
		}
	}()

	if source == nil {
		members, err := discovery.NewStatic(settings.Ordinal, settings.Hosts)
		if err != nil {
			return err
		}
		return run(ctx, cfg, members, lock)
	}

	members, err := discovery.NewMembers(discovery.MembersConfig{
		Self: settings.Ordinal, Source: source, Path: filepath.Join(settings.DataDir, "brokers.json"), Logger: cfg.Logger,
		CheckHosts: cfg.Settings.CheckExposure,
	})
	if err != nil {
		return err
	}
	// The list is also watched during shutdown, which may turn out to be a scale-down.
	watching, stop := context.WithCancel(context.WithoutCancel(ctx))
	var g errgroup.Group
	g.Go(func() error { return members.Run(watching) })
	g.Go(func() error {
		defer stop()
		if members.Await(ctx) != nil {
			return nil // stopped before it was listed
		}
		// The list may be the one that the last run saved.
		if err := settings.CheckExposure(members.Cluster().Hosts); err != nil {
			return err
		}
		host, _ := members.Cluster().Host(settings.Ordinal)
		settings.Bind = cmp.Or(settings.Bind, discovery.BindHost(host))
		return run(ctx, cfg, members, lock)
	})
	return g.Wait()
}

func lockDataDir(ctx context.Context, cfg *conf.Settings, log zerolog.Logger) (*localdb.DirLock, error) {
	lock, err := localdb.Lock(databaseDir(cfg.DataDir))
	if !errors.Is(err, localdb.ErrLocked) || cfg.StatefulSet == "" {
		return lock, err
	}
	log.Warn().Msg("data directory is locked; waiting for the process of the previous pod to end")
	if lock, err = localdb.AwaitLock(ctx, databaseDir(cfg.DataDir), previousPodTimeout); errors.Is(err, localdb.ErrLocked) {
		err = cmp.Or(ctx.Err(), fmt.Errorf("%w: the previous pod of this name still runs after %s; if it was force-deleted, stop its container on its node",
			localdb.ErrLocked, previousPodTimeout))
	}
	return lock, err
}

func run(ctx context.Context, cfg Config, members discovery.Discoverer, lock *localdb.DirLock) error {
	if cfg.Settings.Auth.LocalOnly() {
		cfg.Settings.Bind = cmp.Or(cfg.Settings.Bind, conf.LocalHost)
	}
	conf.RelaxTimers()
	memoryLimit := conf.LimitMemory()
	// Opening cannot be canceled, so a pod that is deleted meanwhile needs the deadline too.
	var n *node
	err := lifecycle.NewStopDeadline(&cfg.Settings).Enforce(ctx, func() (err error) {
		n, err = openNode(cfg, members, lock)
		return err
	})
	if err != nil {
		return err
	}
	n.log.Info().Str("version", n.options.Version).Str("dir", n.cfg.DataDir).Str("flush", flushPolicy(&n.cfg).String()).
		Stringer("disk", n.db.Identity().Disk).Stringer("run", n.run).
		Int64("memoryLimit", memoryLimit).Int("processors", runtime.GOMAXPROCS(0)).Msg("broker is starting")
	if cfg.Opened != nil {
		l := &n.listeners
		cfg.Opened(Endpoints{
			ClientAddr: l.client.Addr(), MetricsAddr: l.metrics.Addr(), BinaryAddr: l.binary.Addr(),
			KafkaAddr: n.kafkaAddrs[0], Settings: n.cfg, Core: n.core, Routes: l.routes,
		})
	}
	serveAndClose := func() error {
		err := n.serve(ctx)
		if err == nil {
			err = n.decommissioner.Err()
		}
		return cmp.Or(err, n.close())
	}
	probe := n.diskProbe()
	err = n.decommissioner.Deadline.Enforce(ctx, func() error {
		return abandonIfStalled(ctx, serveAndClose, probe, n.stallLimit)
	})
	n.log.Info().Err(err).Msg("broker has stopped")
	return err
}

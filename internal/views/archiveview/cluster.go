package archiveview

import (
	"context"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive"
	"github.com/skeinmq/skein/internal/archive/backup"
	"github.com/skeinmq/skein/internal/archive/claim"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Cluster implements archive.Cluster and claim.Cluster, and with Confirm backup.Ring.
type Cluster struct {
	logs *Logs
	cfg  *Config

	// Set these before the Archiver runs.
	Store   *claim.Store
	Backups *backup.Service // nil if this broker takes no cuts
}

// Cluster returns the view of the cluster that goes with l.
func (l *Logs) Cluster() *Cluster { return &Cluster{logs: l, cfg: &l.cfg} }

// ID returns the cluster id, or uuid.Nil while this broker must not use an object store.
func (c *Cluster) ID() uuid.UUID {
	if !c.cfg.Views.HasArchive {
		return uuid.Nil
	}
	return c.ClusterID()
}

func (c *Cluster) ClusterID() uuid.UUID         { return c.cfg.Owner.ClusterID() }
func (c *Cluster) Live() []topology.Ordinal     { return c.cfg.Live() }
func (c *Cluster) Replicas() []topology.Ordinal { return c.cfg.Replicas() }

func (c *Cluster) Generations() (list []topology.Generation) {
	for _, route := range c.cfg.Owner.Routes() {
		list = append(list, route.Generation)
	}
	return list
}

func (c *Cluster) Confirm(ctx context.Context, ids []topology.GenerationID) error {
	return c.cfg.ConfirmLed(ctx, ids)
}

func (c *Cluster) EvictedPrefix() string {
	for _, t := range c.cfg.Topics.List() {
		for p := range topology.Partition(t.Partitions) {
			if start, ok := c.logs.LogicalStart(t.Log(p)); ok && start < c.logs.Info(t.Log(p)).Start {
				return archive.LogPrefix(t.Log(p))
			}
		}
	}
	return ""
}

func (c *Cluster) Deleted() []topology.Topic {
	if c.ID() == uuid.Nil {
		return nil
	}
	return c.cfg.Topics.Deleted()
}

func (c *Cluster) Sweeps() bool {
	_, err := c.cfg.Owner.Lead(token.Token(0))
	return err == nil && c.cfg.Views.HasArchive
}

func (c *Cluster) OldestCut(ctx context.Context) (archive.Cut, error) {
	return backup.Retained(ctx, c.Store, c.Store, c.ClusterID().String(), c.Backups != nil)
}

func (c *Cluster) NewestCut() time.Time {
	if c.Backups == nil {
		return time.Time{}
	}
	return c.Backups.Status().Newest
}

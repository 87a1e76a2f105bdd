package standby

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Cluster is the job system of this broker's cluster.
type Cluster struct {
	Topics    Topics
	Queues    Queues
	Schedules Schedules
}

// Topics is the topic catalog.
type Topics interface {
	Lookup(name string) (topology.Topic, bool)
	// MoveImport to the state of t proves that this state is current.
	MoveImport(ctx context.Context, t *topology.Topic, state topology.ImportState) (topology.Topic, error)
}

// Queues is implemented and documented by queues.Standby.
type Queues interface {
	Definitions(ctx context.Context) ([]manifest.Queue, error)
	Replace(ctx context.Context, name string, revision int64, want *manifest.Queue) error
	Revisions(ctx context.Context, t *topology.Topic, p topology.Partition) (map[string]int64, error)
	ExportLedgers(ctx context.Context, principal string, t *topology.Topic, r manifest.LedgersRequest) (*manifest.Ledgers, error)
	ImportLedger(ctx context.Context, t *topology.Topic, p topology.Partition, l manifest.Ledger, mayImport func() bool) error
}

// Schedules is implemented and documented by schedules.Service.
type Schedules interface {
	Export(ctx context.Context) ([]core.Schedule, error)
	Replace(ctx context.Context, old, want map[string]*core.Schedule) error
	SkipTicks(ctx context.Context, topic string, through time.Time) error
}

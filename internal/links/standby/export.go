// Package standby copies queues and schedules between Skein clusters, for a link with "jobs" (M12, M13).
//
//  1. The link marks its mirrors as standby topics. Their queues deliver nothing, and their schedules
//     do not fire, so only the link changes their state.
//  2. With each copy of the metadata, Cluster.Follow makes the queues and schedules of those topics equal
//     to the source's.
//  3. The leader of each mirror partition replaces its ledgers with the source's, in a Progress. It
//     waits until the mirror has the records that they refer to.
//  4. A promotion or failover opens the topic, which ends the copying and starts the deliveries.
//
// The source's side is an Exporter, which also serves the groups of links without "jobs". It sends a
// ledger's whole state once, in the encoding of backups, and then its changes. Mirroring the ledgers' logs
// would send every lease, and their records name the revisions and brokers of their cluster.
package standby

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Feature names the copying in errors.
const Feature = "copying queues and schedules"

// Exporter serves the standbys of this cluster. All fields are required.
type Exporter struct {
	Cluster
	Leader       func(token.Token) (topology.Ordinal, error)
	FeatureLevel func() topology.FeatureLevel
	Authorize    func(core.Caller, core.Operation, core.ResourceType, string) error
	// Permits is Authorize for the items of a list, whose denials are not audited.
	Permits func(core.Caller, core.Operation, core.ResourceType, string) bool
	// CheckPolicy fails while this broker does not know the ACLs, and Permits therefore denies everything.
	CheckPolicy  func() error
	ListTopics   func() []topology.Topic
	CheckExisted func(ctx context.Context, name string, id uuid.UUID) error
	Groups       *Groups
	// Defaults changes with the configs that topics inherit.
	Defaults func() string
}

func (e *Exporter) admit(c core.Caller) error {
	return cmp.Or(e.Authorize(c, core.OpDescribe, core.ResourceCluster, ""), e.checkJoined())
}

// checkJoined keeps a broker with an empty disk from telling a link that the cluster has no topics.
func (e *Exporter) checkJoined() error {
	return topology.RequireLevel(e.FeatureLevel(), topology.BaseLevel, "an export for a link")
}

// levelOf returns the lowest level at which a standby can hold q. An export asks for no higher one, so
// that two sites can be upgraded in either order.
func levelOf(q *topology.Queue) topology.FeatureLevel {
	if q.Ordering == topology.OrderingLatest {
		return 9
	}
	return manifest.ExportLevel
}

// LeaderOf returns the broker that can serve r. For an unknown topic, that is the leader of its name.
func (e *Exporter) LeaderOf(c core.Caller, r manifest.LedgersRequest) (topology.Ordinal, error) {
	t, err := e.topicOf(c, r)
	if errors.Is(err, topology.ErrConflict) {
		names := topology.TopicsTopic
		return e.Leader(names.PartitionToken(names.PartitionOf(token.OfString(r.Topic))))
	}
	if err != nil {
		return 0, err
	}
	return e.Leader(t.PartitionToken(r.Partition))
}

func (e *Exporter) topicOf(c core.Caller, r manifest.LedgersRequest) (*topology.Topic, error) {
	err := e.admit(c)
	if err != nil {
		return nil, err
	}
	err = e.Authorize(c, core.OpRead, core.ResourceTopic, r.Topic)
	if err != nil {
		return nil, err
	}
	t, exists := e.Topics.Lookup(r.Topic)
	if !exists || t.ID != r.TopicID || int(r.Partition) >= t.Partitions {
		return nil, fmt.Errorf("%w: this broker knows no partition %d of a topic %.250q with the id %s",
			topology.ErrConflict, r.Partition, r.Topic, r.TopicID)
	}
	return &t, nil
}

// Ledgers returns the progress of the queues on a partition that this broker leads.
func (e *Exporter) Ledgers(ctx context.Context, c core.Caller, r manifest.LedgersRequest) (*manifest.Ledgers, error) {
	t, err := e.topicOf(c, r)
	if errors.Is(err, topology.ErrConflict) {
		return nil, cmp.Or(e.CheckExisted(ctx, r.Topic, r.TopicID), err)
	}
	if err != nil {
		return nil, err
	}
	ledgers, err := e.Queues.ExportLedgers(ctx, c.Principal, t, r)
	if err != nil {
		return nil, err
	}
	ledgers.Level = manifest.ExportLevel
	for _, l := range ledgers.Queues {
		err := e.Authorize(c, core.OpDescribe, core.ResourceGroup, l.Queue.Name)
		if err != nil {
			return nil, err
		}
		ledgers.Level = max(ledgers.Level, levelOf(&l.Queue))
	}
	ledgers.Queues = slices.DeleteFunc(ledgers.Queues, func(l manifest.Ledger) bool { return l.State == nil && l.Change == nil })
	return ledgers, nil
}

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
	Defaults string
}

func (e *Exporter) admit(c core.Caller) error {
	err := e.Authorize(c, core.OpDescribe, core.ResourceCluster, "")
	if err != nil {
		return err
	}
	return topology.RequireLevel(e.FeatureLevel(), topology.Level7, Feature)
}

// levelOf returns the feature level that a standby needs for the queues on some topics, and for any
// schedule. Level 8 adds only key order to them, so a standby at level 7 can follow all other queues.
func (e *Exporter) levelOf(topics []string) topology.FeatureLevel {
	keepsKeyOrder := func(name string) bool {
		t, _ := e.Topics.Lookup(name)
		return t.Config.KeepsKeyOrder()
	}
	level := e.FeatureLevel()
	if level == topology.Level8 && !slices.ContainsFunc(topics, keepsKeyOrder) {
		return topology.Level7
	}
	return level
}

// Jobs serves standbys of release 0.6.0, and all standbys below topology.Level8. It fails unless it can
// return every queue and schedule of the topics that it covers, because a standby deletes the others.
func (e *Exporter) Jobs(ctx context.Context, c core.Caller, r manifest.JobsRequest) (*manifest.Jobs, error) {
	err := e.admit(c)
	if err != nil {
		return nil, err
	}
	jobs := &manifest.Jobs{Topics: map[string]uuid.UUID{}}
	for _, name := range r.Topics {
		t, exists := e.Topics.Lookup(name)
		denied := e.Authorize(c, core.OpRead, core.ResourceTopic, name)
		if exists && denied == nil {
			jobs.Topics[name] = t.ID
		}
	}
	isCovered := func(topic string) bool { return jobs.Topics[topic] != uuid.Nil }

	queues, err := e.Queues.Definitions(ctx)
	if err != nil {
		return nil, err
	}
	var queueTopics []string
	for _, q := range queues {
		if !slices.ContainsFunc(q.Topics, isCovered) {
			continue
		}
		err := e.Authorize(c, core.OpDescribe, core.ResourceGroup, q.Name)
		if err != nil {
			return nil, err
		}
		jobs.Queues = append(jobs.Queues, q)
		queueTopics = append(queueTopics, q.Topics...)
	}
	jobs.Level = e.levelOf(slices.DeleteFunc(queueTopics, func(topic string) bool { return !isCovered(topic) }))

	schedules, err := e.Schedules.Export(ctx)
	if err != nil {
		return nil, err
	}
	jobs.Schedules = slices.DeleteFunc(schedules, func(s core.Schedule) bool { return !isCovered(s.Topic) })
	return jobs, nil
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
	for _, l := range ledgers.Queues {
		err := e.Authorize(c, core.OpDescribe, core.ResourceGroup, l.Queue.Name)
		if err != nil {
			return nil, err
		}
	}
	ledgers.Level = e.levelOf([]string{t.Name})
	ledgers.Queues = slices.DeleteFunc(ledgers.Queues, func(l manifest.Ledger) bool { return l.State == nil && l.Change == nil })
	return ledgers, nil
}

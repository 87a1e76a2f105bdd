package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/ledger"
	"golang.org/x/sync/errgroup"
)

// Standby reads and replaces whole queues for a link, on both of its sides (M12, M13). It is safe for
// concurrent use.
type Standby struct {
	co *Coordinator
	ld *Leader

	*call.Set
	export  call.Call[int, []manifest.Queue]
	replace call.Call[replaceRequest, call.None]
}

type replaceRequest struct {
	Name     string          `json:"name"`
	Revision int64           `json:"revision,omitempty"`
	Want     *manifest.Queue `json:"want,omitempty"`
}

var errReplaced = fmt.Errorf("%w: another request has just changed the queue", topology.ErrConflict)

// NewStandby returns the Standby of s.
func NewStandby(s *Service) *Standby {
	sb := &Standby{co: s.Coordinator, ld: s.Leader, Set: call.NewSet(s.cfg.Self, s.cfg.Cluster)}
	sb.export = call.New(sb.Set, "queues/export", sb.handleExport)
	sb.replace = call.New(sb.Set, "queues/replace", sb.handleReplace)
	return sb
}

// Definitions returns all queues of the cluster, or fails.
func (sb *Standby) Definitions(ctx context.Context) ([]manifest.Queue, error) {
	shards := sb.co.catalogs.Shards()
	parts := make([][]manifest.Queue, len(shards))
	var g errgroup.Group
	for i, shard := range shards {
		g.Go(func() (err error) {
			parts[i], err = sb.export.AtLeader(ctx, call.Read, shard, i)
			return err
		})
	}
	err := g.Wait()
	return slices.Concat(parts...), err
}

func (sb *Standby) handleExport(ctx context.Context, shard int) (list []manifest.Queue, _ error) {
	shards := sb.co.catalogs.Shards()
	if shard < 0 || shard >= len(shards) {
		return nil, core.Invalid("shard %d: must be below %d", shard, len(shards))
	}
	definitions, err := storedDefinitions(ctx, shards[shard], catalog.All)
	for _, d := range definitions {
		if d.Deleted {
			continue
		}
		q := manifest.Queue{Queue: d.Queue, PushOwner: d.PushOwner, Revision: d.Revision}
		q.SQS = withOwnedTopic(q.SQS, ownedTopicOf(d))
		q.Outdated = slices.ContainsFunc(d.Subscriptions, func(sub catalog.Subscription) bool { return sb.co.follow(&sub, 0) })
		list = append(list, q)
	}
	return list, err
}

// Replace stores want with its ID, or deletes the queue if want is nil. It fails with
// topology.ErrConflict unless the queue has the given revision, which is 0 if it does not exist.
func (sb *Standby) Replace(ctx context.Context, name string, revision int64, want *manifest.Queue) error {
	err := sb.co.check(name)
	if err == nil && want != nil {
		err = want.Check()
	}
	if err != nil {
		return err
	}
	_, err = sb.replace.AtLeader(ctx, call.AtMostOnce, sb.co.coordinatorOf(name), replaceRequest{name, revision, want})
	sb.co.onChange(name)
	return err
}

func (sb *Standby) handleReplace(ctx context.Context, r replaceRequest) (none call.None, _ error) {
	old, revision, err := sb.co.stored(ctx, r.Name)
	if err != nil {
		return none, err
	}
	d, err := sb.planReplacement(ctx, cmp.Or(old, &catalog.Definition{Deleted: true}), revision, r)
	if err != nil {
		return none, err
	}
	stored, err := sb.co.put(ctx, old, d)
	if err != nil {
		return none, err
	}
	if !stored {
		return none, errReplaced
	}
	err = call.Retry(ctx, call.Read, leaderWait, func(bool) error { return sb.co.sync(ctx, d) })
	if err != nil {
		return none, fmt.Errorf("%w: the change has not reached every partition yet: %v", topology.ErrOutcomeUnknown, err)
	}
	return none, nil
}

// planReplacement keeps the ledgers of old only if they are those of the same queue.
func (sb *Standby) planReplacement(ctx context.Context, old *catalog.Definition, revision int64, r replaceRequest) (*catalog.Definition, error) {
	current := old.Revision
	if old.Deleted {
		current = 0
	}
	if current != r.Revision {
		return nil, errReplaced
	}
	d := &catalog.Definition{Revision: revision, Dropped: slices.Concat(old.Dropped, old.Subscriptions)}
	if r.Want == nil {
		d.Name = r.Name
		d.Deleted = true
		return d, nil
	}
	if old.Deleted || old.ConfigOnly {
		err := sb.co.cfg.CheckName(ctx, r.Name)
		if err != nil {
			return nil, err
		}
	}
	d.Queue = r.Want.Queue
	d.PushOwner = r.Want.PushOwner
	d.Topics = nil
	if sharesLedgers(&old.Queue, &d.Queue) {
		d.Topics, d.Subscriptions, d.Dropped = old.Topics, old.Subscriptions, old.Dropped
	}
	return d, sb.co.editTopics(ctx, d, revision, r.Want.Topics, &changeRequest{AllowMissing: true, Restore: &r.Want.Queue})
}

func sharesLedgers(a, b *topology.Queue) bool {
	return a.ID == b.ID && selectsAlike(&a.QueueSettings, &b.QueueSettings)
}

// eachQueue visits the queues of a partition that this broker leads, and waits until what it has seen is
// on a quorum.
func (sb *Standby) eachQueue(ctx context.Context, t *topology.Topic, p topology.Partition, visit func(*ledger.Queue)) error {
	_, err := sb.ld.cfg.Cluster.Lead(t.PartitionToken(p))
	if err != nil || !sb.ld.hasLedger(t, topology.LedgersTopic(t.ID), p) {
		return err
	}
	stored := sb.ld.submitTo(ctx, t, p, "", func(m *ledger.Machine, _ *ledger.Queue) {
		for _, q := range m.Queues(time.Now()) {
			visit(q)
		}
	})
	return stored.wait(ctx)
}

// Revisions returns the revision of each queue on a partition that this broker leads.
func (sb *Standby) Revisions(ctx context.Context, t *topology.Topic, p topology.Partition) (map[string]int64, error) {
	revisions := map[string]int64{}
	err := sb.eachQueue(ctx, t, p, func(q *ledger.Queue) { revisions[q.Name] = q.Revision })
	return revisions, err
}

// ExportLedgers returns the ledgers of a partition that this broker leads, without their Level. Queues has
// every queue. One that the standby is known to have has neither a State nor a Change.
func (sb *Standby) ExportLedgers(ctx context.Context, principal string, t *topology.Topic, r manifest.LedgersRequest) (*manifest.Ledgers, error) {
	now := new(ledgerExport)
	isRunning := false
	err := sb.eachQueue(ctx, t, r.Partition, func(q *ledger.Queue) {
		now.queues = append(now.queues, exportedQueue{&q.Queue, q.Snapshot()})
		isRunning = isRunning || q.HasRunningJobs()
	})
	if err != nil {
		return nil, err
	}

	// This needs no lock of the ledger, which matters because the states can be large.
	key := exportKey{principal, r.Standby, t.Log(r.Partition)}
	result := now.encode(sb.ld.exports.find(key, r.Unless), r.Unless)
	if r.Standby != uuid.Nil {
		sb.ld.exports.put(key, now)
	}

	var lastReceive time.Time
	for _, q := range now.queues {
		result.End = max(result.End, q.snapshot.End())
		if !q.Paused {
			lastReceive = wait.Later(lastReceive, sb.ld.feeds.lastReceive(t.ID, q.Name))
		}
	}
	result.End = min(result.End, sb.ld.cfg.Records.HighWatermark(key.log)) // a seek can go further
	switch {
	case isRunning:
		result.Idle = new(topology.Duration(0))
	case !lastReceive.IsZero():
		result.Idle = new(topology.Duration(time.Since(lastReceive).Truncate(time.Millisecond)))
	}
	return result, nil
}

// ImportLedger replaces or changes the state of a queue on a partition that this broker leads. It calls
// mayImport under the ledger's lock, so that no delivery lies between that check and the change.
func (sb *Standby) ImportLedger(ctx context.Context, t *topology.Topic, p topology.Partition, l manifest.Ledger, mayImport func() bool) error {
	install, err := parseLedger(l)
	if err != nil {
		return err
	}
	var rejected error
	stored := sb.ld.submitTo(ctx, t, p, l.Queue.Name, func(m *ledger.Machine, q *ledger.Queue) {
		switch {
		case !mayImport():
			rejected = errors.New("this broker no longer mirrors the partition")
		case q == nil || !sharesLedgers(&q.Queue, &l.Queue):
			rejected = errors.New("its definition has not been copied")
		default:
			rejected = install(m, q)
		}
	})
	return cmp.Or(stored.wait(ctx), rejected)
}

// parseLedger returns the operation that gives a queue the progress in l.
func parseLedger(l manifest.Ledger) (install func(*ledger.Machine, *ledger.Queue) error, _ error) {
	if l.Change == nil {
		state, err := ledger.ParseState(l.State)
		return func(m *ledger.Machine, q *ledger.Queue) error { return m.Restore(q.Definition, state) }, err
	}
	change, err := ledger.ParseChange(l.Change)
	return func(m *ledger.Machine, q *ledger.Queue) error {
		applied := m.Advance(q, change)
		if !applied {
			return manifest.ErrOtherBase
		}
		return nil
	}, err
}

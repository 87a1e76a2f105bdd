// Package restore copies a cut from an object store into a running cluster (A15-A18). It runs in the
// command, which alone reads the store, and reaches the cluster through the routes of package receiver.
package restore

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Request says what to restore.
type Request struct {
	At      time.Time // the newest consistent cut up to this time; zero for no limit
	Cluster string    // whose cut; needed if the store has several
	Topics  []string  // nil for everything
	As      string    // the new name of the only topic
	// Margin is how many offsets each partition skips at its end. The source may have assigned them
	// after the cut, and clients that remember them must not find other records there (A18).
	Margin topology.Offset

	SkipAccounts, SkipGroups, SkipSchemas bool
	SkipSchedules                         bool
	SkipExisting                          bool // leave out topics whose names are taken, instead of failing
	SkipTiering                           bool // restore tiered topics as ordinary ones, for a target without a store
	KeepRecords                           bool // restore topics without retention limits
	Salvage                               bool // skip the holes of a damaged topic, instead of leaving it closed
	Pin                                   bool // keep the cut from expiring until Plan.Release

	Scan *Scan // if set, it counts the records that the plan reads
}

// Target is the state of the cluster that is restored into.
type Target struct {
	Cluster string
	Topics  []topology.Topic
	NoStore bool                  // it cannot have tiered topics
	Level   topology.FeatureLevel // 0 if unknown
	Limits  conf.Limits           // the retention in effect; nil if unknown
	// Schemas includes soft-deleted versions. SchemasErr matters only to a restore of schemas.
	Schemas    []core.SchemaVersion
	SchemasErr error
	// AccountsErr matters only to a restore of accounts.
	Accounts    receiver.AccountsState
	AccountsErr error
}

// Inspect returns the state of the cluster that client is connected to.
func Inspect(ctx context.Context, client *apiclient.Client) (Target, error) {
	topics, _, err := client.Topics(ctx)
	if err != nil {
		return Target{}, err
	}
	target := Target{Cluster: client.ClusterID()}
	for _, t := range topics {
		target.Topics = append(target.Topics, t.Topic)
	}
	if cluster, _, err := client.Cluster(ctx); err == nil {
		target.Level = cluster.FeatureLevels.Active
		target.Limits = limitsOf(ctx, client, cluster.Brokers)
	}
	// Any other error of this dry run, such as a lack of permission, says nothing about the store.
	err = client.ValidateNewTopic(ctx, apiclient.NewTopic{Name: uuid.NewString(), Partitions: 1, Config: map[string]any{"remoteStorage": true}})
	target.NoStore = apiclient.ReasonOf(err) == topology.ReasonNoArchive
	_, target.SchemasErr = client.Call(ctx, http.MethodGet, "/registry/schemas?deleted=true&subjectPrefix=:*:", nil, &target.Schemas)
	target.Accounts, target.AccountsErr = inspectAccounts(ctx, client)
	return target, nil
}

const skipTieringHint = "To keep all records of tiered topics on the disks, use --skip tiering"

// Action is what a restore does with a topic.
type Action string

// The actions for a topic.
const (
	Create   Action = "create"
	Resume   Action = "resume"
	Restored Action = "already restored"
	Skip     Action = "skip: exists"
	// SkipRetired is for a standby's retired topic, unless the request names it. A restore would make it
	// an ordinary topic, which accepts writes and is never deleted.
	SkipRetired Action = "skip: deleted"
)

// Topic is a topic of a cut, under its name in the target.
type Topic struct {
	manifest.Topic
	Original string // its name in the cut
	Action   Action
	Logs     []cut.Log // by partition

	maxAge, maxBytes conf.Limit // that will apply in the target, if Config.Deletes
}

// Offsets returns how many offsets the cut retains outside margins, which is at least its number of records.
func (t *Topic) Offsets() (n int64) {
	for _, l := range t.Logs {
		n += t.offsetsIn(l, l.Start, l.End)
	}
	return n
}

// offsetsIn is Offsets for the part [from, to) of one log.
func (t *Topic) offsetsIn(l cut.Log, from, to topology.Offset) int64 {
	return t.marginsOf(l.Partition).Count(max(from, l.Start), min(to, l.End))
}

// marginsOf returns the margins that a partition has in the cut.
func (t *Topic) marginsOf(p topology.Partition) topology.Margins {
	source := topology.Topic{Margins: t.Margins}
	return source.MarginsOf(p)
}

func (t *Topic) pending() bool { return t.Action == Create || t.Action == Resume }

// Plan is a restore that has not changed anything yet.
type Plan struct {
	Cut    cut.Info
	Topics []Topic
	// Groups have offsets only on the topics that are created or resumed.
	Groups []manifest.Group
	// Schedules are those of the same topics, unless they are renamed.
	Schedules []core.Schedule
	// Shared has the accounts and the schemas.
	Shared manifest.Document
	// Partial means that only some topics were requested, for a cluster that may be serving clients.
	Partial bool
	Salvage bool
	Margin  topology.Offset
	Notes   []string

	backupRetentionMS int64 // to which the target's is raised, or 0

	scan    *Scan
	release func() // nil without a pin
}

// Release lets the cut expire again.
func (p *Plan) Release() {
	if p.release != nil {
		p.release()
	}
}

// pending returns the topics that a run creates or resumes.
func (p *Plan) pending() (topics []*Topic) {
	for i := range p.Topics {
		if t := &p.Topics[i]; t.pending() {
			topics = append(topics, t)
		}
	}
	return topics
}

// end returns the high watermark of a restored log.
func (p *Plan) end(l cut.Log) topology.Offset { return l.End + p.Margin }

// NewPlan selects a cut and compares it with the target. It fails if a topic's name is taken (A15),
// or the id of a schema that it needs.
func NewPlan(ctx context.Context, store objectstore.Store, req Request, target Target) (_ *Plan, err error) {
	existing := map[string]topology.Topic{}
	for _, t := range target.Topics {
		existing[t.Name] = t
	}
	cuts, err := cut.List(ctx, store)
	if err != nil {
		return nil, err
	}
	info, c, err := req.interrupted(ctx, store, cuts, existing)
	if c == nil && err == nil {
		info, c, err = req.selectCut(ctx, store, cuts, target)
	}
	if err != nil {
		return nil, err
	}
	if target.Level != topology.LevelUnknown { // brokers below the cut's level could drop a part of it
		if err := topology.RequireLevel(target.Level, max(c.Level, topology.BaseLevel), "restoring this backup"); err != nil {
			return nil, err
		}
	}
	p := &Plan{Cut: info, Shared: c.Document, Partial: req.Topics != nil, Salvage: req.Salvage, Margin: req.Margin, scan: cmp.Or(req.Scan, new(Scan))}
	p.Shared.Topics, p.Shared.Groups, p.Shared.Schemas = nil, nil, core.SchemaSet{}
	p.Shared.Schedules = nil
	p.Shared.Accounts = manifest.Accounts{}
	if err := p.addAccounts(req, c.Document.Accounts, target); err != nil {
		return nil, err
	}
	if err := p.addTopics(req, c, existing); err != nil {
		return nil, err
	}
	p.keepRetention(c.Retention, target.Limits)
	p.keepBackupRetention(c.Retention, target)
	for _, t := range p.Topics {
		if target.NoStore && t.Action == Create && t.Config.Tiered() {
			return nil, fmt.Errorf("topic %s is tiered, and this cluster has no archive-url\n%s", t.Name, skipTieringHint)
		}
	}
	if req.Pin {
		if p.release, err = cut.Pin(ctx, store, info); err != nil {
			p.Notes = append(p.Notes, fmt.Sprintf("Warning: the restore fails if the cut expires meanwhile, and cannot prevent that: %v. "+
				"If the cut is old and its cluster is running, raise backup-retention there first.", err))
		}
		defer func() {
			if err != nil {
				p.Release()
			}
		}()
	}
	if !req.SkipSchemas {
		if err := p.addSchemas(ctx, store, c.Document.Schemas, target); err != nil {
			return nil, err
		}
	} else if len(c.Document.Schemas.Versions) > 0 {
		p.Notes = append(p.Notes, "Schemas are skipped. A record decodes with the wrong schema if this cluster has another under its id.")
	}
	if !req.SkipGroups {
		p.addGroups(c.Document.Groups)
	}
	if !req.SkipSchedules {
		p.addSchedules(c.Document.Schedules)
	}
	if slices.ContainsFunc(p.Groups, func(g manifest.Group) bool { return g.Queue != nil && g.Queue.Push != "" }) {
		p.Notes = append(p.Notes, "Queues that push to a webhook are restored paused.")
	}
	if req.As != "" && p.Groups != nil {
		p.Notes = append(p.Notes, fmt.Sprintf("The groups get offsets on %s, which add to their lag. To leave them alone, use --skip groups.", req.As))
	}
	if slices.ContainsFunc(cuts, func(i cut.Info) bool {
		return !i.Consistent && i.Cluster == info.Cluster && i.Time.After(info.Time) && (req.At.IsZero() || !i.Time.After(req.At))
	}) {
		p.Notes = append(p.Notes, "Some newer cuts are inconsistent, and cannot be restored; see 'broker backups list'.")
	}
	return p, nil
}

func (p *Plan) addTopics(req Request, c *cut.Cut, existing map[string]topology.Topic) error {
	var taken []string
	for _, source := range req.wanted(c) {
		id, err := uuid.Parse(source.ID)
		if err != nil {
			return fmt.Errorf("%w: topic %q has no id", cut.ErrDamaged, source.Name)
		}
		t := Topic{Topic: source, Original: source.Name}
		t.Name = cmp.Or(req.As, t.Name)
		if req.KeepRecords {
			t.Config = withoutRetention(t.Config)
		}
		if req.SkipTiering && t.Config.Tiered() {
			t.Config = withoutTiering(t.Config)
		}
		for partition := range topology.Partition(t.Partitions) {
			t.Logs = append(t.Logs, c.Log(topology.LogID{Topic: id, Partition: partition}))
		}
		have, exists := existing[t.Name]
		_, isRetired := slices.BinarySearch(c.Retired, t.ID)
		switch same := have.Import.Source == p.Cut.Key && have.Import.SourceID == t.ID; {
		case same && have.Import.Closed():
			t.Action = Resume
		case same:
			t.Action = Restored
		case isRetired && !p.Partial:
			t.Action = SkipRetired
		case !exists:
			t.Action = Create
		case req.SkipExisting:
			t.Action = Skip
		case have.Import.State == topology.ImportRestoring:
			return fmt.Errorf("topic %s is partly restored from %s. Repeat that restore without --at while its cut exists, or delete the topic", t.Name, have.Import.Source)
		default:
			taken = append(taken, t.Name)
		}
		if live := existing[t.Original]; live.ID == id && t.pending() {
			p.Notes = append(p.Notes, fmt.Sprintf("This is a copy of the existing topic %s. For a deleted topic of that name, use --at with a time before %s.",
				live.Name, cut.FormatTime(live.Created)))
		}
		p.Topics = append(p.Topics, t)
	}
	if len(taken) > 0 {
		if len(taken) > 10 {
			taken = append(taken[:10], fmt.Sprintf("and %d more", len(taken)-10))
		}
		return fmt.Errorf("a restore never overwrites a topic, and these exist: %s\nUse --topic NAME --as NEW or --skip existing, or delete them", strings.Join(taken, ", "))
	}
	if slices.ContainsFunc(p.Topics, func(t Topic) bool { return t.Action == SkipRetired }) {
		p.Notes = append(p.Notes, fmt.Sprintf("The topics marked %q keep records that the source of a link had deleted, and are not restored. "+
			"To restore one as an ordinary topic, use --topic NAME before the cut expires.", SkipRetired))
	}
	return nil
}

func withoutTiering(c topology.TopicConfig) topology.TopicConfig {
	return topology.TopicPatch{
		RemoteStorage:       topology.Change[bool]{Set: true},
		LocalRetentionMS:    topology.Change[int64]{Set: true},
		LocalRetentionBytes: topology.Change[int64]{Set: true},
	}.Apply(c)
}

func (p *Plan) addGroups(groups []manifest.Group) {
	topics := map[string]*Topic{}
	for _, t := range p.pending() {
		topics[t.Original] = t
	}
	for _, source := range groups {
		g := manifest.Group{Name: source.Name, Kafka: source.Kafka, Queue: source.Queue}
		if !p.Partial {
			g.Settings, g.KafkaConfig = source.Settings, source.KafkaConfig
		}
		if p.Partial && g.Queue != nil { // it gets only the requested topics
			g.Queue = new(*g.Queue)
			g.Queue.Topics = nil
		}
		for _, o := range source.Offsets {
			if t := topics[o.Topic]; t != nil && o.Partition >= 0 && int(o.Partition) < t.Partitions {
				// A Kafka client can commit any offset, also one that does not exist.
				end := p.end(t.Logs[o.Partition])
				o.Topic = t.Name
				o.Offset = min(o.Offset, end)
				o.Retries = slices.DeleteFunc(slices.Clone(o.Retries), func(r manifest.Retry) bool { return r.Offset >= end })
				g.Offsets = append(g.Offsets, o)
			}
		}
		if g.Offsets != nil || g.IsConfigured() && !p.Partial {
			p.Groups = append(p.Groups, g)
		}
	}
}

// Package groupmachine is the Kafka group coordinator as a pure state machine. It runs the classic
// protocol and stores offsets, and embeds package consumergroup for the consumer protocol. It has no
// clock, I/O or locks, so test/sim can drive it.
//
// A Machine serves the groups of one log for one generation of that log's range (K1 to K9). Package
// statelog describes its life cycle.
package groupmachine

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/consuming/kafkagroups/consumergroup"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/replication/statelog/journal"
)

// Limits of requests and groups. MaxSessionTimeout and MaxMetadataBytes are Kafka's defaults.
const (
	MinSessionTimeout = time.Second
	MaxSessionTimeout = 30 * time.Minute
	MaxMetadataBytes  = 4096 // of a committed offset
	maxProtocols      = 32   // of a member
	maxMembers        = 4096
	maxMemberBytes    = 8 << 20 // of all members of a group, which share one record
)

// Config configures a Machine. All fields are required.
type Config struct {
	NewID        func() string // never repeats, even across machines
	TopicDeleted func(uuid.UUID) bool
	LookUpTopic  func(name string) (consumergroup.Topic, bool)
	// InitialDelay is how long an empty group waits for another member before its first rebalance.
	InitialDelay  time.Duration
	SnapshotBytes int // a smaller log is never replaced by a snapshot

	MaxBytes int        // limit on the estimated memory of groups and offsets; see fair.Allows
	Members  *fair.Pool // estimated memory of members; Close releases this Machine's part
	Rejected func(pool Pool, principal string)
}

// Reply receives the response to a request.
type Reply[T any] = journal.Reply[T]

// Machine holds the groups of one log. It is not safe for concurrent use.
type Machine struct {
	cfg    Config
	groups map[string]*group
	active map[string]*group // superset of the groups that have a timer
	next   time.Time         // <= the earliest timer; zero if there is none
	log    *journal.Journal
	start  time.Time // of serving

	markers markers

	bytes     int            // the sum of held
	held      map[string]int // estimated memory of groups and offsets, by principal
	inherited int            // the part of bytes that does not count toward the limit; never grows
}

// New returns a Machine without groups.
func New(cfg Config) *Machine {
	m := &Machine{cfg: cfg, groups: map[string]*group{}, active: map[string]*group{}, held: map[string]int{}}
	m.log = journal.New(cfg.SnapshotBytes, m.snapshot)
	return m
}

// Start ends the replay. Every member gets a full session timeout to find this coordinator. Stable
// groups stay stable, and an interrupted rebalance starts again.
func (m *Machine) Start(now time.Time) {
	m.start, m.markers.since = now, now
	m.inherit()
	for _, g := range sorted(m.groups) {
		if g.consumers != nil {
			g.consumers.Start(now)
			g.saveConsumers(now)
		}
		for _, mb := range g.Members {
			g.touch(now, mb)
		}
		if g.State == core.GroupPreparing || g.State == core.GroupCompleting {
			g.prepareRebalance(now)
		}
	}
}

// Started returns the time that was passed to Start.
func (m *Machine) Started() time.Time { return m.start }

// Close fails all waiting requests with err.
func (m *Machine) Close(err error) {
	for _, g := range sorted(m.active) {
		for _, mb := range g.Members {
			mb.failWaiting(err)
		}
	}
	for _, g := range m.groups {
		g.setCharges(charge{}, charge{})
	}
	m.log.Abort(err)
}

// NextTick returns when Tick is due, or the zero time if no timer is running.
func (m *Machine) NextTick() time.Time { return m.next }

// Tick fires the timers that are due. Groups without members cost nothing.
func (m *Machine) Tick(now time.Time) {
	if m.next.IsZero() || now.Before(m.next) {
		return
	}
	active := sorted(m.active)
	clear(m.active)
	m.next = time.Time{}
	for _, g := range active {
		g.tick(now)
	}
}

// Has reports whether the group exists.
func (m *Machine) Has(name string) bool { return m.groups[name] != nil }

// List describes all groups, without their members.
func (m *Machine) List(reply Reply[[]core.KafkaGroup]) {
	var list []core.KafkaGroup
	for _, g := range sorted(m.groups) {
		list = append(list, g.summary())
	}
	hold(m, reply)(list, nil)
}

// Describe describes a group and its members.
func (m *Machine) Describe(name string, reply Reply[core.KafkaGroup]) {
	d := core.KafkaGroup{Name: name, State: core.GroupDead}
	if g := m.groups[name]; g != nil {
		d = g.describe()
	}
	hold(m, reply)(d, nil)
}

// View is a group with its members and offsets.
type View struct {
	core.KafkaGroup
	Owner   string // the principal that it is charged to
	Offsets []Offset
	Config  core.KafkaGroupConfig
	Updated int64               // when the members or their assignments last changed, Unix ms
	Starts  map[Partition]Start // immutable
}

func (g *group) view() View {
	return View{g.describe(), g.Owner, g.liveOffsets(), g.config, g.Updated, g.starts}
}

// Start is the offset from which lag is counted on a partition without a commit.
type Start struct {
	TopicID    uuid.UUID
	Offset     topology.Offset
	Time       int64 // from which records count, Unix ms
	HasRecords bool  // from Offset on
}

// SetStarts replaces a group's View.Starts. They are not stored.
func (m *Machine) SetStarts(name string, starts map[Partition]Start) {
	if g := m.groups[name]; g != nil {
		g.starts = starts
	}
}

// View returns the named group, or nothing if it does not exist.
func (m *Machine) View(name string, reply Reply[[]View]) {
	var views []View
	if g := m.groups[name]; g != nil {
		views = []View{g.view()}
	}
	hold(m, reply)(views, nil)
}

// viewBytes is the estimated memory of the groups at which ViewsAfter ends a page.
const viewBytes = 2 << 20

// ViewsAfter returns the next page of groups in the order of their names, or nothing at the end.
func (m *Machine) ViewsAfter(name string, reply Reply[[]View]) {
	var views []View
	size := 0
	for _, g := range sorted(m.groups) {
		if g.name > name && size < viewBytes {
			views = append(views, g.view())
			size += g.stored.bytes + g.memberBytes
		}
	}
	hold(m, reply)(views, nil)
}

// ViewsOf returns the groups that may read a topic: those with offsets in it, and those with members.
func (m *Machine) ViewsOf(topic string, reply Reply[[]View]) {
	var views []View
	for _, g := range m.groups {
		if !g.isEmpty() || g.hasOffsetIn(topic) {
			views = append(views, g.view())
		}
	}
	hold(m, reply)(views, nil)
}

func (g *group) hasOffsetIn(topic string) bool {
	for p := range g.offsets {
		if p.Topic == topic {
			return true
		}
	}
	return false
}

// Delete removes a group without members, and its committed and pending offsets.
func (m *Machine) Delete(name string, reply Reply[struct{}]) {
	var err error
	switch g := m.groups[name]; {
	case g == nil:
		err = topology.ErrUnknownGroup
	case !g.isEmpty():
		err = core.ErrGroupNotEmpty
	default:
		m.write(record{Group: name, Deleted: true})
	}
	hold(m, reply)(struct{}{}, err)
}

// emptyGroupLifetime is how long a group without members and offsets remains visible.
const emptyGroupLifetime = 10 * time.Minute

// Sweep removes the offsets of deleted topics and the groups that have nothing left. It also
// removes groups that have had neither members nor commits since expireBefore.
func (m *Machine) Sweep(now, expireBefore time.Time) {
	for _, g := range sorted(m.groups) {
		var dead []Partition
		if g.consumers != nil {
			g.consumers.Sweep()
			g.saveConsumers(now)
		}
		used := max(g.Updated, g.configured)
		for p, o := range g.offsets {
			if used = max(used, o.Time); m.cfg.TopicDeleted(o.TopicID) {
				dead = append(dead, p)
			}
		}
		slices.SortFunc(dead, Partition.Compare)
		g.removeOffsets(dead)
		g.removePending(func(o Offset) bool { return m.cfg.TopicDeleted(o.TopicID) })
		last := time.UnixMilli(used)
		expired := last.Before(expireBefore) || len(g.offsets) == 0 && g.config == core.KafkaGroupConfig{} && now.Sub(last) > emptyGroupLifetime
		if expired && g.isEmpty() && len(g.invited)+len(g.txns) == 0 {
			m.write(record{Group: g.name, Deleted: true})
		}
	}
}

// ensure returns the named group, which it creates if necessary.
func (m *Machine) ensure(name string) *group {
	if m.groups[name] == nil {
		m.groups[name] = m.newGroup(name)
	}
	return m.groups[name]
}

func (m *Machine) newGroup(name string) *group {
	return &group{machine: m, name: name, membership: membership{State: core.GroupEmpty}, offsets: map[Partition]*Offset{}}
}

// schedule requests a tick of g.
func (m *Machine) schedule(g *group, at time.Time) {
	m.active[g.name] = g
	if m.next.IsZero() || at.Before(m.next) {
		m.next = at
	}
}

func sorted(groups map[string]*group) []*group {
	return slices.SortedFunc(maps.Values(groups), func(a, b *group) int { return cmp.Compare(a.name, b.name) })
}

package retention

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Expired records that groups have not read are a cache, which must give way long before a disk is short
// (P21). Each broker looks after its own disk:
//
//  1. When its available space falls below lowSpace, it measures the expired records of its own copies.
//  2. It chooses enough of them to get a margin above that line: the logs with the most first, and in each
//     the oldest. It sends their leaders a Release with an offset, so a repeated request deletes no more.
//  3. Each leader applies retention at once, with its own settings and all other keepers. If one of those
//     keeps the records, the broker goes on to the next log.
//  4. When the new starts have been replicated to it, the broker frees the space below them.
//  5. If the records were not enough, it releases tombstones too.
//
// Leaders could decide alone, on a report that a replica is low on space. But each would have to free the
// whole amount, and none could tell whether another has a larger backlog to delete.

const (
	diskInterval    = 250 * time.Millisecond
	pendingInterval = 25 * time.Millisecond // while new starts are on their way
	releaseTimeout  = 2 * time.Second
	maxReleases     = 1000 // in one call
)

// lowSpace returns the available space below which holds give way. A burst fills a small disk sooner.
func lowSpace(disk data.DiskUsage) int64 { return max(disk.Total/4, min(disk.Total/2, 1<<30)) }

// margin returns how far above lowSpace a round aims.
func margin(disk data.DiskUsage) int64 { return disk.Total / 20 }

func available(disk data.DiskUsage) int64 {
	if disk.Full {
		return 0
	}
	return max(0, disk.Free-disk.Kept)
}

// negligible returns how much holds may keep on a disk that other data has filled, where deleting them
// would gain next to nothing. It is 0 well before the disk is short. stored is the size of all logs.
func negligible(disk data.DiskUsage, stored int64) int64 {
	needed := min(disk.Total*3/20, max(stored, 8<<30))
	return max(0, available(disk)-needed) / 16
}

// Disk is implemented by data.Store.
type Disk interface {
	LastDiskUsage() data.DiskUsage
	Bytes() int64
	Info(topology.LogID) data.LogInfo
	TopicInfo(uuid.UUID) map[topology.Partition]data.LogInfo
	SizeOf(topology.LogID, data.OffsetRange) (int64, error)
	Expiry(data.ExpiryQuery) (data.Expiry, error)
	Compaction(topology.LogID) topology.Compaction
	SetStart(topology.LogID, topology.Offset) error
	RetainNow([]topology.LogID)
	ReclaimNow([]topology.LogID) error
}

// Catalog is the topic catalog.
type Catalog interface {
	List() []topology.Topic
	Policy(id uuid.UUID) (data.Policy, bool)
	LocalRetention(*topology.Topic) (age time.Duration, bytes int64, tiered bool)
}

// ReclaimerConfig holds the dependencies of a Reclaimer. Only Logger is optional.
type ReclaimerConfig struct {
	Disk   Disk
	Topics Catalog
	Calls  *call.Set
	Leader func(token.Token) (topology.Ordinal, error)
	Copies func(token.Token) bool // this broker is a current replica of the range
	// HasQueue reports whether a queue may keep the records of a topic too.
	HasQueue func(topic uuid.UUID) bool
	Logger   zerolog.Logger
}

// A Reclaimer makes the holds of groups give way when this broker's disk is low on space. It also serves
// the requests of other brokers.
type Reclaimer struct {
	cfg      ReclaimerConfig
	release  call.Call[[]Release, []topology.Offset]
	released releases

	// Only Run uses these.
	pending   map[topology.LogID]topology.Offset // the starts that this broker's copies have yet to reach
	lastRound time.Time
	pause     time.Duration // after lastRound; 0 once the disk has had enough space
	lastSpace int64         // available before lastRound
}

// NewReclaimer returns a Reclaimer, and adds its call to cfg.Calls.
func NewReclaimer(cfg ReclaimerConfig) *Reclaimer {
	r := &Reclaimer{cfg: cfg, pending: map[topology.LogID]topology.Offset{}}
	r.release = call.New(cfg.Calls, "retention/release", r.handleRelease).WithTimeout(releaseTimeout)
	return r
}

// Released is the value for Guard.Released.
func (r *Reclaimer) Released(log topology.LogID) Release { return r.released.of(log) }

// handleRelease returns the new start of each log.
func (r *Reclaimer) handleRelease(_ context.Context, list []Release) (starts []topology.Offset, _ error) {
	r.released.add(list)
	var logs []topology.LogID
	for _, release := range list {
		if release.Below > 0 {
			logs = append(logs, release.Log)
		}
	}
	r.cfg.Disk.RetainNow(logs)
	for _, release := range list {
		starts = append(starts, r.cfg.Disk.Info(release.Log).Start)
	}
	return starts, nil
}

// Run watches the disk until ctx ends.
func (r *Reclaimer) Run(ctx context.Context) error {
	for interval := diskInterval; wait.Sleep(ctx, interval); {
		r.step(ctx)
		interval = diskInterval
		if len(r.pending) > 0 {
			interval = pendingInterval
		}
	}
	return nil
}

func (r *Reclaimer) step(ctx context.Context) {
	r.freePending()
	disk := r.cfg.Disk.LastDiskUsage()
	space := available(disk)
	if space >= lowSpace(disk) {
		r.pause = 0
		return
	}
	// The last round has found too little, or the file system has yet to show what it freed.
	isUnchanged := space > r.lastSpace-margin(disk)/2
	if isUnchanged && time.Since(r.lastRound) < r.pause {
		return
	}

	began := time.Now()
	records, tombstones := r.measure()
	r.pause = min(max(data.RetainInterval, 200*time.Since(began)), time.Minute) // bounds the idle cost
	need := lowSpace(disk) + margin(disk) - space
	spared := negligible(disk, r.cfg.Disk.Bytes())
	need -= r.releaseRecords(ctx, records, need, spared)
	r.releaseTombstones(ctx, tombstones, need, spared)
	r.lastRound = time.Now()
	r.lastSpace = space
	r.freePending()
}

// freePending frees the space of the logs whose new start has arrived. It leaves late ones to the store.
func (r *Reclaimer) freePending() {
	var arrived []topology.LogID
	for log, start := range r.pending {
		if r.cfg.Disk.Info(log).Start >= start {
			arrived = append(arrived, log)
			delete(r.pending, log)
		}
	}
	if time.Since(r.lastRound) > data.RetainInterval {
		clear(r.pending)
	}
	r.warnIf(r.cfg.Disk.ReclaimNow(arrived))
}

func (r *Reclaimer) warnIf(err error) {
	if err != nil {
		r.cfg.Logger.Warn().Err(err).Msg("retention could not free the space of expired records")
	}
}

// A hold is the part of a local copy that only groups may still need.
type hold struct {
	log      topology.LogID
	token    token.Token
	end      topology.Offset // of the expired records
	bytes    int64           // on the disk; for tombstones, an upper bound
	released int64           // the part of bytes that this round has given up
}

// measure returns the holds on this disk, the largest first.
func (r *Reclaimer) measure() (records, tombstones []hold) {
	for _, t := range r.cfg.Topics.List() {
		policy, _ := r.cfg.Topics.Policy(t.ID)
		age := r.heldAge(&t)
		holdsTombstones := policy.Compact && keepsUnreadTombstones(&t)
		if age == 0 && !holdsTombstones {
			continue
		}
		for p, info := range r.cfg.Disk.TopicInfo(t.ID) {
			h := hold{log: t.Log(p), token: t.PartitionToken(p)}
			records = append(records, r.withExpired(h, info, age))
			if holdsTombstones && r.cfg.Copies(h.token) {
				tombstones = append(tombstones, r.withTombstones(h))
			}
		}
	}
	return largestFirst(records), largestFirst(tombstones)
}

// heldAge returns the age beyond which a record of t is on the disks only because it is held, or 0 if groups
// hold none.
func (r *Reclaimer) heldAge(t *topology.Topic) time.Duration {
	policy, _ := r.cfg.Topics.Policy(t.ID)
	if !WaitsForGroups(t) {
		return 0
	}
	if _, _, tiered := r.cfg.Topics.LocalRetention(t); tiered {
		return policy.RetentionAge + policy.RetentionAge/2 // by then it is evicted, which loses nothing, unless the archive is failing
	}
	return policy.RetentionAge
}

// ExpiredBytes returns how much of this broker's copy of a partition would certainly give way.
func (r *Reclaimer) ExpiredBytes(t *topology.Topic, p topology.Partition) int64 {
	if r.cfg.HasQueue(t.ID) {
		return 0
	}
	log := t.Log(p)
	return r.withExpired(hold{log: log}, r.cfg.Disk.Info(log), r.heldAge(t)).bytes
}

// withExpired measures the records of a log that are older than age. The store's own pass reports errors.
func (r *Reclaimer) withExpired(h hold, info data.LogInfo, age time.Duration) hold {
	mayBeExpired := age > 0 && info.End > info.Start && time.Since(info.Oldest) > age
	if !mayBeExpired {
		return h
	}
	committed := topology.OffsetSpan{From: info.Start, To: info.HighWatermark}
	expired, err := r.cfg.Disk.Expiry(data.ExpiryQuery{Log: h.log, Part: committed, RetentionMS: age.Milliseconds()})
	if err == nil && expired.Start > info.Start {
		h.end = expired.Start
		h.bytes = r.bytesBelow(h.log, h.end)
	}
	return h
}

// withTombstones measures the compacted part of a log that may still have tombstones.
func (r *Reclaimer) withTombstones(h hold) hold {
	c := r.cfg.Disk.Compaction(h.log)
	if c.Cleaned > c.Horizon {
		h.bytes, _ = r.cfg.Disk.SizeOf(h.log, data.OffsetRange{From: c.Horizon, To: c.Cleaned}) // the cleaner reports errors
	}
	return h
}

// bytesBelow returns the space that a log takes below an offset, even below its start. It is 0 if the
// log cannot be read.
func (r *Reclaimer) bytesBelow(log topology.LogID, offset topology.Offset) int64 {
	info := r.cfg.Disk.Info(log)
	rest, err := r.cfg.Disk.SizeOf(log, data.OffsetRange{From: offset, To: info.End})
	if err != nil {
		return 0
	}
	return info.Bytes - rest
}

func largestFirst(holds []hold) []hold {
	holds = slices.DeleteFunc(holds, func(h hold) bool { return h.bytes <= 0 })
	slices.SortFunc(holds, func(a, b hold) int {
		return cmp.Or(cmp.Compare(b.bytes, a.bytes), topology.CompareLogs(a.log, b.log))
	})
	return holds
}

// excess returns how many bytes of holds must go. Going down to half of spared keeps the rounds rare.
func excess(holds []hold, need, spared int64) int64 {
	var held int64
	for _, h := range holds {
		held += h.bytes - h.released
	}
	if held <= spared {
		return 0
	}
	return min(need, held-spared/2)
}

// releaseRecords has up to need bytes of records deleted, and returns how many were.
func (r *Reclaimer) releaseRecords(ctx context.Context, holds []hold, need, spared int64) (freed int64) {
	for ctx.Err() == nil {
		var list []Release
		var cuts []int64
		for rest := excess(holds, need-freed, spared); rest > 0 && len(list) < maxReleases; {
			h := holds[len(list)]
			cut := min(rest, h.bytes-h.released)
			list = append(list, Release{Log: h.log, Below: r.offsetAfter(h, h.released+cut)})
			cuts = append(cuts, cut)
			rest -= cut
		}
		if len(list) == 0 {
			break
		}
		starts := r.send(ctx, holds, list)
		for i, release := range list {
			h := &holds[i]
			if starts[h.log] < release.Below { // another keeper needs the records, or the leader is away
				h.released = h.bytes
				continue
			}
			h.released += cuts[i]
			freed += cuts[i]
			r.pending[h.log] = release.Below
			if !r.cfg.Copies(h.token) { // a former replica gets no new starts
				r.warnIf(r.cfg.Disk.SetStart(h.log, release.Below))
			}
		}
		holds = slices.DeleteFunc(holds, func(h hold) bool { return h.released == h.bytes })
	}
	if freed > 0 {
		r.cfg.Logger.Info().Int64("bytes", freed).Msg("disk space is low; deleted expired records without waiting for consumer groups")
	}
	return freed
}

// offsetAfter returns the lowest start that frees the given bytes of a hold.
func (r *Reclaimer) offsetAfter(h hold, bytes int64) topology.Offset {
	if bytes >= h.bytes {
		return h.end
	}
	start := min(r.cfg.Disk.Info(h.log).Start, h.end)
	n := sort.Search(int(h.end-start), func(i int) bool { return r.bytesBelow(h.log, start+topology.Offset(i)) >= bytes })
	return start + topology.Offset(n)
}

// releaseTombstones lets compaction remove the expired tombstones of the largest holds. It cannot tell how
// much that frees, so need does not limit it.
func (r *Reclaimer) releaseTombstones(ctx context.Context, holds []hold, need, spared int64) {
	if need <= 0 {
		return
	}
	var list []Release
	for rest := excess(holds, math.MaxInt64, spared); rest > 0; {
		h := holds[len(list)]
		list = append(list, Release{Log: h.log, Tombstones: true})
		rest -= h.bytes
	}
	for i := 0; i < len(list); i += maxReleases {
		r.send(ctx, holds[i:], list[i:min(i+maxReleases, len(list))])
	}
}

// send passes each release to the leader of the hold with the same index. It returns the new starts of
// the logs whose leader has responded. A later round asks the others again.
func (r *Reclaimer) send(ctx context.Context, holds []hold, list []Release) map[topology.LogID]topology.Offset {
	byLeader := map[topology.Ordinal][]Release{}
	for i, release := range list {
		if leader, err := r.cfg.Leader(holds[i].token); err == nil {
			byLeader[leader] = append(byLeader[leader], release)
		}
	}
	ask := func(leader topology.Ordinal, list []Release) ([]topology.Offset, error) {
		return r.release.At(ctx, leader, list)
	}
	starts := map[topology.LogID]topology.Offset{}
	for _, result := range call.EachOf(byLeader, ask) {
		asked := byLeader[result.Broker]
		if result.Err != nil || len(result.Value) != len(asked) {
			continue
		}
		for i, release := range asked {
			starts[release.Log] = result.Value[i]
		}
	}
	return starts
}

package ownership

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Reasons to reject a broker. Each needs an operator. Peers match on the texts (see RejectionError).
var (
	// ErrSuperseded means that another disk has replaced the broker's, which may not vote again (O12).
	ErrSuperseded = errors.New("the disk was replaced by another one and may not take part any more: set its data aside")
	// ErrRestoredCopy means that the disk is an older copy of itself, which has lost promises (O12).
	ErrRestoredCopy = errors.New("the disk is a restored copy: its start number has not grown")
	// ErrOtherCluster means that the broker belongs to another cluster (O11).
	ErrOtherCluster = errors.New("it belongs to another cluster")
	// ErrSameOrdinal means that the broker claims this broker's ordinal.
	ErrSameOrdinal = errors.New("it claims the ordinal of this broker")
)

// diskRegistry records every disk that this broker has seen (O12). All its state is persisted.
//
// Disk ids are random, so only evidence orders them. A disk is the successor of another if:
//   - this broker met it after the other;
//   - its digest lists the other as superseded, or lists a generation that names the other;
//   - a decision names it in place of the other; or
//   - a peer reports one of these.
//
// A successor gets a record of its own only once it is met or superseded. Otherwise a late message
// from an older disk would count as having come after it.
type diskRegistry struct {
	*env
	known    diskTable // no entry is removed, and a superseded disk stays superseded
	rejected bool      // peers have rejected this broker's disk
}

func newDiskRegistry(e *env, st State) *diskRegistry {
	d := &diskRegistry{env: e, known: diskTable{}, rejected: st.Rejected}
	for _, disk := range st.Disks {
		d.known[disk.Disk] = disk
	}
	return d
}

func admit(info topology.BrokerInfo, self topology.Ordinal, cluster uuid.UUID, disks diskTable) error {
	switch known, ok := disks[info.Disk]; {
	case info.Ordinal == self:
		return fmt.Errorf("broker %d at %s: %w", info.Ordinal, info.Host, ErrSameOrdinal)
	case info.Cluster != uuid.Nil && cluster != uuid.Nil && info.Cluster != cluster:
		return fmt.Errorf("broker %d is in cluster %v, this one in %v: %w", info.Ordinal, info.Cluster, cluster, ErrOtherCluster)
	case !ok:
	case !disks.state(info.Disk).mayVote() || known.Ordinal != info.Ordinal:
		return fmt.Errorf("broker %d with disk %v: %w", info.Ordinal, info.Disk, ErrSuperseded)
	case info.Start < known.Start || info.Start == known.Start && known.Run != info.Run:
		return fmt.Errorf("broker %d with disk %v reported start number %d after %d: %w", info.Ordinal, info.Disk, info.Start, known.Start, ErrRestoredCopy)
	}
	return nil
}

// record persists a peer's start number, and supersedes its other disks, including those in gens.
func (d *diskRegistry) record(info topology.BrokerInfo, gens []*topology.Generation) {
	var puts []KV
	for _, old := range d.list() {
		if old.Ordinal == info.Ordinal && old.Disk != info.Disk && !old.Superseded {
			puts = append(puts, d.replace(topology.Replacement{Old: old.replica(), Successor: info.Disk})...)
		}
	}
	for _, g := range gens {
		if r, ok := g.Replica(info.Ordinal); ok && r.Disk != info.Disk {
			puts = append(puts, d.replace(topology.Replacement{Old: r, Successor: info.Disk})...)
		}
	}
	if known, ok := d.known[info.Disk]; !ok || known.Run != info.Run {
		known.Ordinal, known.Disk, known.Start, known.Run = info.Ordinal, info.Disk, info.Start, info.Run
		d.known[info.Disk] = known
		puts = append(puts, diskKV(known))
	}
	d.persist(puts)
}

// recordApplied keeps the report of a decommissioning broker, which will not be there to repeat it after
// this broker's next start.
func (d *diskRegistry) recordApplied(id uuid.UUID, open []topology.GenerationID) {
	disk, known := d.known[id]
	unchanged := disk.Applied != nil && slices.Equal(disk.Applied.Open, open)
	if !known || unchanged {
		return
	}
	disk.Applied = &AppliedDecisions{Open: open}
	d.known[id] = disk
	d.persist([]KV{diskKV(disk)})
}

// retire supersedes a disk other than this broker's own, and applies change to its record. It
// returns what the caller must persist, as do the methods that build on it.
func (d *diskRegistry) retire(r topology.Replica, change func(*DiskInfo)) []KV {
	if r == d.ownDisk() {
		return nil
	}
	was := cmp.Or(d.known[r.Disk], DiskInfo{Ordinal: r.Ordinal, Disk: r.Disk})
	disk := was
	disk.Superseded = true
	disk.Applied = nil // its successor reports for it
	change(&disk)
	if r.Ordinal == d.cfg.Self {
		disk.setSuccessor(d.cfg.Disk, slices.Contains(d.cfg.Former, r.Disk))
	}
	if disk == was {
		return nil
	}
	if !was.Superseded {
		d.log(Warn, "disk replaced", Field{"peer", int(r.Ordinal)}, Field{"disk", r.Disk})
	}
	d.known[r.Disk] = disk
	return []KV{diskKV(disk)}
}

// supersede bars a disk from voting or acknowledging again.
func (d *diskRegistry) supersede(r topology.Replica) []KV { return d.retire(r, func(*DiskInfo) {}) }

// markLost supersedes a disk, and records that an operator has declared it lost.
func (d *diskRegistry) markLost(r topology.Replica) []KV {
	return d.retire(r, func(disk *DiskInfo) { disk.Lost = true })
}

// replace supersedes a disk, and records its successor unless another one is known.
func (d *diskRegistry) replace(r topology.Replacement) []KV {
	return d.retire(r.Old, func(disk *DiskInfo) {
		if disk.Successor == uuid.Nil || disk.Successor == r.Successor {
			disk.setSuccessor(r.Successor, r.KeptData)
		}
	})
}

// declareLost applies an operator's declaration (O17) to a disk and its predecessors. A superseded
// disk without a known successor precedes a disk that is still active.
func (d *diskRegistry) declareLost(r topology.Replica) (puts []KV) {
	active := !d.superseded(r)
	for _, disk := range d.list() {
		if disk.Ordinal != r.Ordinal || !disk.Superseded {
			continue
		}
		precedes := slices.Contains(d.known.lineage(disk.Disk), r.Disk)
		endsSuperseded := d.known[d.known.latest(disk.Disk)].Superseded
		if precedes || active && endsSuperseded {
			puts = append(puts, d.markLost(disk.replica())...)
		}
	}
	return append(puts, d.markLost(r)...)
}

// describe adds the superseded disks to a digest.
func (d *diskRegistry) describe(digest *topology.Digest) {
	for _, disk := range d.list() {
		if disk.Superseded {
			digest.Superseded = append(digest.Superseded, disk.replica())
		}
		if disk.Lost {
			digest.Lost = append(digest.Lost, disk.replica())
		}
		if disk.Successor != uuid.Nil {
			digest.Replaced = append(digest.Replaced, topology.Replacement{Old: disk.replica(), Successor: disk.Successor, KeptData: disk.KeptData})
		}
	}
}

// merge persists what a peer's digest says about disks. What an active disk says about its own
// predecessors overrides other evidence.
func (d *diskRegistry) merge(digest topology.Digest) {
	sender := topology.Replica{Ordinal: digest.Broker.Ordinal, Disk: digest.Broker.Disk}
	var puts []KV
	for _, r := range digest.Superseded {
		isPredecessor := r.Ordinal == sender.Ordinal && !d.superseded(sender)
		puts = append(puts, d.retire(r, func(disk *DiskInfo) {
			if isPredecessor {
				disk.setSuccessor(sender.Disk, slices.Contains(digest.Former, r.Disk))
			}
		})...)
	}
	for _, r := range digest.Replaced {
		puts = append(puts, d.replace(r)...)
	}
	for _, r := range digest.Lost {
		puts = append(puts, d.markLost(r)...)
	}
	d.persist(puts)
}

func (d *diskRegistry) state(r topology.Replica) diskState { return d.known.state(r.Disk) }

func (d *diskRegistry) superseded(r topology.Replica) bool { return !d.state(r).mayVote() }

func (d *diskRegistry) list() []DiskInfo {
	return slices.SortedFunc(maps.Values(d.known), func(a, b DiskInfo) int {
		return cmp.Or(cmp.Compare(a.Ordinal, b.Ordinal), slices.Compare(a.Disk[:], b.Disk[:]))
	})
}

// current returns the disk of a broker that is not superseded, or zero.
func (d *diskRegistry) current(o topology.Ordinal) uuid.UUID {
	for _, disk := range d.list() {
		if disk.Ordinal == o && !disk.Superseded {
			return disk.Disk
		}
	}
	return uuid.Nil
}

func (d *diskRegistry) rejectedByPeer(ev Rejected) {
	if errors.Is(ev.Why, ErrSuperseded) || errors.Is(ev.Why, ErrRestoredCopy) {
		d.rejectSelf(fmt.Errorf("broker %d: %w", ev.Peer, ev.Why))
	}
}

// rejectSelf stops this broker for good (F1). The rejection is persisted, because repeated starts
// would otherwise raise the start number until peers admit the disk.
func (d *diskRegistry) rejectSelf(why error) {
	d.rejected = true
	d.persist([]KV{{[]byte(rejectedKey), []byte{}}})
	d.emit(Fatal{advise(why)})
}

// advise adds the remedy for a rejected disk.
func advise(why error) error {
	return fmt.Errorf("%w; move the data directory's contents elsewhere, and start this broker with an empty data directory to restore it from its replicas", why)
}

// RejectionError converts the text of a peer's rejection to an error that wraps its sentinel, if any.
func RejectionError(text string) error {
	for _, why := range []error{ErrSuperseded, ErrRestoredCopy, ErrOtherCluster, ErrSameOrdinal} {
		if strings.Contains(text, why.Error()) {
			return fmt.Errorf("refused: %w", why)
		}
	}
	return errors.New(text)
}

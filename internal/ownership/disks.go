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

// DiskInfo is the persisted record of a broker's disk (O12).
type DiskInfo struct {
	Ordinal    topology.Ordinal `json:"ordinal"`
	Disk       uuid.UUID        `json:"disk"`
	Start      uint64           `json:"start"` // the highest start number seen
	Run        uuid.UUID        `json:"run"`   // the incarnation of that start
	Superseded bool             `json:"superseded,omitempty"`
	Lost       bool             `json:"lost,omitempty"` // declared by an operator (O17); implies Superseded
}

// diskRegistry records every disk that this broker has seen (O12). All its state is persisted.
type diskRegistry struct {
	*env
	known    map[uuid.UUID]DiskInfo
	rejected bool // peers have rejected this broker's disk
}

func newDiskRegistry(e *env, st State) *diskRegistry {
	d := &diskRegistry{env: e, known: map[uuid.UUID]DiskInfo{}, rejected: st.Rejected}
	for _, disk := range st.Disks {
		d.known[disk.Disk] = disk
	}
	return d
}

func admit(info topology.BrokerInfo, self topology.Ordinal, cluster uuid.UUID, disks map[uuid.UUID]DiskInfo) error {
	switch known, ok := disks[info.Disk]; {
	case info.Ordinal == self:
		return fmt.Errorf("broker %d at %s: %w", info.Ordinal, info.Host, ErrSameOrdinal)
	case info.Cluster != uuid.Nil && cluster != uuid.Nil && info.Cluster != cluster:
		return fmt.Errorf("broker %d is in cluster %v, this one in %v: %w", info.Ordinal, info.Cluster, cluster, ErrOtherCluster)
	case !ok:
	case known.Superseded || known.Ordinal != info.Ordinal:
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
		if old.Ordinal == info.Ordinal && old.Disk != info.Disk {
			puts = append(puts, d.supersede(topology.Replica{Ordinal: old.Ordinal, Disk: old.Disk})...)
		}
	}
	for _, g := range gens {
		if r, ok := g.Replica(info.Ordinal); ok && r.Disk != info.Disk {
			puts = append(puts, d.supersede(r)...)
		}
	}
	if known, ok := d.known[info.Disk]; !ok || known.Run != info.Run {
		known.Ordinal, known.Disk, known.Start, known.Run = info.Ordinal, info.Disk, info.Start, info.Run
		d.known[info.Disk] = known
		puts = append(puts, diskKV(known))
	}
	d.persist(puts)
}

// supersede bars disks from voting or acknowledging again. The caller must persist the result.
func (d *diskRegistry) supersede(replicas ...topology.Replica) (puts []KV) {
	for _, r := range replicas {
		disk := cmp.Or(d.known[r.Disk], DiskInfo{Ordinal: r.Ordinal, Disk: r.Disk})
		if !disk.Superseded && r != d.ownDisk() {
			disk.Superseded = true
			d.log(Warn, "disk replaced", Field{"peer", int(r.Ordinal)}, Field{"disk", r.Disk})
			puts = append(puts, diskKV(disk))
		}
		d.known[r.Disk] = disk
	}
	return puts
}

// markLost records that the data of superseded disks is gone. With earlier, that includes the other
// superseded disks of their brokers. The caller must persist the result.
func (d *diskRegistry) markLost(replicas []topology.Replica, earlier bool) (puts []KV) {
	for _, disk := range d.list() {
		covers := func(r topology.Replica) bool { return r.Disk == disk.Disk || earlier && r.Ordinal == disk.Ordinal }
		if disk.Superseded && !disk.Lost && slices.ContainsFunc(replicas, covers) {
			disk.Lost = true
			d.known[disk.Disk], puts = disk, append(puts, diskKV(disk))
		}
	}
	return puts
}

func (d *diskRegistry) superseded(r topology.Replica) bool { return d.known[r.Disk].Superseded }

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

package ownership

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// Why a broker may not take part. Each needs an operator.
var (
	// ErrSuperseded means that a broker came with a disk that another one has replaced: it may hold neither votes nor
	// records any more (O12). Its data must be set aside.
	ErrSuperseded = errors.New("the disk was replaced by another one and may not take part any more: set its data aside")
	// ErrRestoredCopy means that a disk came with a start number that is not above the highest one it was seen with: an
	// older copy of it, which has forgotten promises (O12).
	ErrRestoredCopy = errors.New("the disk is a restored copy: its start number has not grown")
	// ErrOtherCluster means that a broker belongs to another cluster (O11).
	ErrOtherCluster = errors.New("it belongs to another cluster")
	// ErrSameOrdinal means that a broker claims the ordinal of the one it talks to.
	ErrSameOrdinal = errors.New("it claims the ordinal of this broker")
)

// Admit tells whether a broker may take part (O12); nil when it may.
func (m *Machine) Admit(info topology.BrokerInfo) error {
	return admit(info, m.cfg.Self, m.cluster, func(disk uuid.UUID) (DiskInfo, bool) {
		d, ok := m.disks[disk]
		if !ok {
			return DiskInfo{}, false
		}
		return *d, true
	})
}

func admit(info topology.BrokerInfo, self topology.Ordinal, cluster uuid.UUID, disk func(uuid.UUID) (DiskInfo, bool)) error {
	if info.Ordinal == self {
		return fmt.Errorf("broker %d at %s: %w", info.Ordinal, info.Host, ErrSameOrdinal)
	}
	if info.Cluster != uuid.Nil && cluster != uuid.Nil && info.Cluster != cluster {
		return fmt.Errorf("broker %d is in cluster %v, this one in %v: %w", info.Ordinal, info.Cluster, cluster, ErrOtherCluster)
	}
	known, ok := disk(info.Disk)
	switch {
	case !ok:
		return nil
	case known.Superseded || known.Ordinal != info.Ordinal:
		return fmt.Errorf("broker %d with disk %v: %w", info.Ordinal, info.Disk, ErrSuperseded)
	case info.Start < known.Start || info.Start == known.Start && known.Run != info.Run:
		return fmt.Errorf("broker %d with disk %v reported start number %d after %d: %w", info.Ordinal, info.Disk, info.Start, known.Start, ErrRestoredCopy)
	}
	return nil
}

// rememberDisk persists the highest start of a disk, and that a disk replaced those that the broker had before (O12).
func (m *Machine) rememberDisk(info topology.BrokerInfo) {
	var puts []KV
	for _, d := range m.diskList() {
		if d.Ordinal == info.Ordinal && d.Disk != info.Disk {
			puts = append(puts, m.supersede(topology.Replica{Ordinal: d.Ordinal, Disk: d.Disk})...)
		}
	}
	for _, id := range m.open {
		g := m.gens[id]
		if r, ok := g.Replica(info.Ordinal); ok && r.Disk != info.Disk {
			puts = append(puts, m.supersede(r)...)
		}
	}
	if reg := m.registers[topology.Genesis]; reg != nil { // a disk that was lost before the first decision (F16)
		if r, ok := reg.closing.Replica(info.Ordinal); ok && r.Disk != info.Disk {
			puts = append(puts, m.supersede(r)...)
		}
	}
	known, ok := m.disks[info.Disk]
	if !ok {
		known = &DiskInfo{Ordinal: info.Ordinal, Disk: info.Disk}
		m.disks[info.Disk] = known
	}
	if !ok || known.Run != info.Run {
		known.Start, known.Run = info.Start, info.Run
		puts = append(puts, diskKV(known))
	}
	if len(puts) > 0 {
		m.emit(Persist{Puts: puts})
	}
}

// supersede notes that a disk never votes or acknowledges again; nil when that is known.
func (m *Machine) supersede(r topology.Replica) []KV {
	d, ok := m.disks[r.Disk]
	if !ok {
		d = &DiskInfo{Ordinal: r.Ordinal, Disk: r.Disk}
		m.disks[r.Disk] = d
	}
	if d.Superseded || r.Ordinal == m.cfg.Self && r.Disk == m.cfg.Disk {
		return nil
	}
	d.Superseded = true
	m.note(Warn, "disk replaced", Field{"peer", int(r.Ordinal)}, Field{"disk", r.Disk})
	return []KV{diskKV(d)}
}

func (m *Machine) superseded(r topology.Replica) bool {
	d, ok := m.disks[r.Disk]
	return ok && d.Superseded
}

func (m *Machine) diskList() []*DiskInfo {
	return slices.SortedFunc(maps.Values(m.disks), func(a, b *DiskInfo) int {
		return cmp.Or(cmp.Compare(a.Ordinal, b.Ordinal), slices.Compare(a.Disk[:], b.Disk[:]))
	})
}

// lastDisk is the disk of a broker that is not superseded, zero when none is known.
func (m *Machine) lastDisk(o topology.Ordinal) uuid.UUID {
	for _, d := range m.diskList() {
		if d.Ordinal == o && !d.Superseded {
			return d.Disk
		}
	}
	return uuid.Nil
}

// refusedBy: a peer does not let this broker take part.
func (m *Machine) refusedBy(ev Refused) {
	for _, why := range []error{ErrSuperseded, ErrRestoredCopy} {
		if errors.Is(ev.Why, why) {
			m.stayOut(fmt.Errorf("broker %d: %w", ev.Peer, ev.Why))
		}
	}
}

// stayOut ends this broker for good: its disk has forgotten what it promised, or others have replaced it (F1). That is
// persisted, as its start number grows with each start and would be admitted some day.
func (m *Machine) stayOut(why error) {
	m.refused = true
	m.emit(Persist{Puts: []KV{refusedKV()}})
	m.emit(Fatal{advise(why)})
}

// advise adds what the operator of a broker with such a disk does.
func advise(why error) error {
	return fmt.Errorf("%w; start this broker with an empty data directory to restore it from its replicas", why)
}

// RefusalError turns the text of a refusal, which comes from another broker as text only, into the error of this package
// that it stands for; any other text into an error without meaning.
func RefusalError(text string) error {
	for _, why := range []error{ErrSuperseded, ErrRestoredCopy, ErrOtherCluster, ErrSameOrdinal} {
		if strings.Contains(text, why.Error()) {
			return fmt.Errorf("refused: %w", why)
		}
	}
	return errors.New(text)
}

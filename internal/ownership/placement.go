package ownership

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/placement"
	"github.com/skeinmq/skein/internal/topology"
)

// zonePrefix is followed by a 4-byte ordinal. The value is a topology.BrokerZone.
const zonePrefix = "g/zone/"

// target caches the placement, which is too costly to compute in every Step.
type target struct {
	placement *placement.Placement
	level     topology.FeatureLevel
	outdated  bool // a zone has changed; the next Tick drops the cache, which batches changes

	relevant []topology.GenerationID // see Machine.relevant; nil after a decision
}

// placement returns the placement that this broker moves the cluster toward (R5).
func (m *Machine) placement() *placement.Placement {
	t, level := &m.target, m.cfg.Level()
	if t.placement == nil || t.placement.Size() != m.n() || t.level != level {
		*t = target{placement: placement.New(level, m.zonesOf(m.n())), level: level}
	}
	return t.placement
}

// relevant returns the open generations on which this broker may have to act: those that name it
// or a decommissioning broker, and those that overlap its natural ranges. Any broker may force a
// recovery (O17).
func (m *Machine) relevant() []topology.GenerationID {
	if m.recovery != nil || len(m.open) == 0 {
		return m.open
	}
	if p := m.placement(); m.target.relevant == nil {
		m.target.relevant = slices.DeleteFunc(slices.Clone(m.open), func(id topology.GenerationID) bool {
			g := m.gens[id]
			_, named := g.Replica(m.cfg.Self)
			_, splits := m.splitPoint(&g, m.cfg.Self)
			return !named && !splits && !m.hasLeaver(&g) && p.At(g.Start).Leader() != m.cfg.Self
		})
	}
	return m.target.relevant
}

func (m *Machine) balanced() bool { return m.cfg.Level() >= topology.Level3 }

// Zones returns the last known zone of each broker (R7).
func (m *Machine) Zones() placement.Zones { return m.zonesOf(m.n()) }

// zonesOf returns the last known zones of the first n brokers.
func (m *Machine) zonesOf(n int) placement.Zones {
	zones := make(placement.Zones, n)
	for o := range topology.Ordinal(n) {
		zones[o] = m.zones[o].Zone
	}
	return zones
}

// zoneSeen records the zone that a peer reports for itself (R7).
func (m *Machine) zoneSeen(info topology.BrokerInfo) {
	if _, known := m.zones[info.Ordinal]; known || info.Zone != "" {
		m.setZone(topology.BrokerZone{Ordinal: info.Ordinal, Zone: info.Zone, Started: info.ReadyFrom})
	}
}

// zonesHeard records newer second-hand zones of brokers that are down (R7).
func (m *Machine) zonesHeard(list []topology.BrokerZone) {
	for _, z := range list {
		old, known := m.zones[z.Ordinal]
		if z.Ordinal >= 0 && !m.leaver(z.Ordinal) && !m.isUp(z.Ordinal) && (!known || z.Started > old.Started) {
			m.setZone(z)
		}
	}
}

func (m *Machine) setZone(z topology.BrokerZone) {
	old := m.zones[z.Ordinal]
	if z == old {
		return
	}
	m.zones[z.Ordinal] = z
	m.emit(Persist{Puts: []KV{{binary.BigEndian.AppendUint32([]byte(zonePrefix), uint32(z.Ordinal)), encode(z)}}})
	if z.Zone != old.Zone {
		m.target.outdated = true
		m.note(Info, "peer zone updated", Field{"peer", int(z.Ordinal)}, Field{"from", old.Zone}, Field{"to", z.Zone})
	}
}

// absentZones returns the zones of the brokers that are down, and so cannot report their own.
func (m *Machine) absentZones() (list []topology.BrokerZone) {
	for o, z := range m.zones {
		if !m.isUp(o) && !m.leaver(o) {
			list = append(list, z)
		}
	}
	slices.SortFunc(list, func(a, b topology.BrokerZone) int { return int(a.Ordinal - b.Ordinal) })
	return list
}

func loadZones(ledger Ledger, st *State) error {
	return ledger.Scan([]byte(zonePrefix), func(key, value []byte) error {
		var z topology.BrokerZone
		if err := json.Unmarshal(value, &z); err != nil {
			return fmt.Errorf("read zone %x: %w", key, err)
		}
		st.Zones = append(st.Zones, z)
		return nil
	})
}

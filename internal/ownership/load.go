package ownership

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/pages"
)

// Ledger is stable storage. Update is atomic, and with sync it returns once it is durable (O5).
type Ledger interface {
	Get(key []byte) ([]byte, error) // nil, nil when absent
	Scan(prefix []byte, fn func(key, value []byte) error) error
	Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error
}

// State is what a Machine persisted before it started.
type State struct {
	Cluster   uuid.UUID
	Decisions []topology.Decision // parents first
	Registers []RegisterState
	Disks     []DiskInfo
	Zones     []topology.BrokerZone
	Reported  Size // as reported to the proposer of genesis, if N is not 0 (O11)
	Rejected  bool // peers have rejected this disk for good (O12)
}

// Load reads the state of a Machine.
func Load(ledger Ledger) (State, error) {
	var st State
	id, err := ledger.Get([]byte(clusterKey))
	if err != nil {
		return State{}, fmt.Errorf("read the cluster id: %w", err)
	}
	if id != nil {
		if st.Cluster, err = uuid.FromBytes(id); err != nil {
			return State{}, fmt.Errorf("read the cluster id: %w", err)
		}
	}
	for _, load := range []func(Ledger, *State) error{loadMembership, loadDecisions, loadRegisters} {
		if err := load(ledger, &st); err != nil {
			return State{}, err
		}
	}
	return st, nil
}

// scanJSON decodes each value under a prefix.
func scanJSON[T any](ledger Ledger, prefix, kind string, fn func(key []byte, value T) error) error {
	return ledger.Scan([]byte(prefix), func(key, encoded []byte) error {
		var value T
		if err := json.Unmarshal(encoded, &value); err != nil {
			return fmt.Errorf("read %s %x: %w", kind, key, err)
		}
		return fn(key, value)
	})
}

func loadMembership(ledger Ledger, st *State) error {
	size, err := ledger.Get([]byte(sizeKey))
	if err != nil {
		return fmt.Errorf("read the cluster size: %w", err)
	}
	if size != nil {
		if err := json.Unmarshal(size, &st.Reported); err != nil {
			return fmt.Errorf("read the cluster size: %w", err)
		}
	}
	return cmp.Or(
		scanJSON(ledger, diskPrefix, "disk", func(_ []byte, d DiskInfo) error { st.Disks = append(st.Disks, d); return nil }),
		// The value is empty, so Get cannot distinguish it from an absent key.
		ledger.Scan([]byte(rejectedKey), func(_, _ []byte) error { st.Rejected = true; return nil }),
		scanJSON(ledger, zonePrefix, "zone", func(_ []byte, z topology.BrokerZone) error { st.Zones = append(st.Zones, z); return nil }),
	)
}

// loadParts reads all ends under a prefix, by the id of their generation.
func loadParts(ledger Ledger, prefix string) (map[string][][]topology.LogEnd, error) {
	parts := map[string][][]topology.LogEnd{}
	err := ledger.Scan([]byte(prefix), func(key, value []byte) error {
		id := strings.TrimPrefix(string(key), prefix)
		if len(id) != 16 {
			return fmt.Errorf("key %x has an invalid length", key)
		}
		ends, err := decodePart(value)
		if err != nil {
			return fmt.Errorf("read ends %x: %w", key, err)
		}
		parts[id[:12]] = append(parts[id[:12]], ends)
		return nil
	})
	return parts, err
}

// decodePart reverses encoder.endParts. A stored table of any size may be JSON.
func decodePart(value []byte) (ends []topology.LogEnd, err error) {
	if pages.IsRows(value) {
		return pages.DecodePart(value)
	}
	err = json.Unmarshal(value, &ends)
	return ends, err
}

// joinParts checks that no part is missing.
func joinParts(parts [][]topology.LogEnd, want int, key []byte) ([]topology.LogEnd, error) {
	if len(parts) != want {
		return nil, fmt.Errorf("decision %x has %d log-end parts, expected %d", key, len(parts), want)
	}
	return slices.Concat(parts...), nil
}

// loadImports appends so many parts to the imports of d.
func loadImports(ledger Ledger, d *topology.Decision, parts int) error {
	for i := range parts {
		value, err := ledger.Get(importsKey(d.Tx, i))
		if err != nil {
			return fmt.Errorf("read the imports of decision %v: %w", d.Tx, err)
		}
		var ids []uuid.UUID
		if err := json.Unmarshal(value, &ids); err != nil {
			return fmt.Errorf("read part %d of the imports of decision %v: %w", i, d.Tx, err)
		}
		d.Importing = append(d.Importing, ids...)
	}
	return nil
}

func loadDecisions(ledger Ledger, st *State) error {
	parts, err := loadParts(ledger, endsPrefix)
	if err != nil {
		return err
	}
	var all []topology.Decision
	err = scanJSON(ledger, decisionPrefix, "decision", func(key []byte, stored storedDecision) error {
		d := stored.Decision
		if len(d.Closes) == 0 || len(d.Next) == 0 {
			return fmt.Errorf("decision %x must close and create at least one generation", key)
		}
		if err := loadImports(ledger, &d, stored.ImportParts); err != nil {
			return err
		}
		d.Ends, err = joinParts(parts[strings.TrimPrefix(string(key), decisionPrefix)], stored.Parts, key)
		all = append(all, d)
		return err
	})
	if err != nil {
		return err
	}
	st.Decisions, err = parentsFirst(all)
	return err
}

// parentsFirst orders decisions so that each comes after those that created what it closes.
func parentsFirst(all []topology.Decision) ([]topology.Decision, error) {
	known := map[topology.GenerationID]bool{topology.Genesis: true}
	sorted := make([]topology.Decision, 0, len(all))
	for len(all) > 0 {
		n := len(sorted)
		all = slices.DeleteFunc(all, func(d topology.Decision) bool {
			for _, id := range d.Closes {
				if !known[id] {
					return false
				}
			}
			for i := range d.Next {
				known[d.Next[i].ID()] = true
			}
			sorted = append(sorted, d)
			return true
		})
		if len(sorted) == n {
			return nil, fmt.Errorf("decision about generation %v: %w", all[0].Closes, errParentUnknown)
		}
	}
	return sorted, nil
}

func loadRegisters(ledger Ledger, st *State) error {
	parts, err := loadParts(ledger, acceptedPrefix)
	if err != nil {
		return err
	}
	return scanJSON(ledger, promisePrefix, "promise", func(key []byte, stored storedRegister) error {
		r := stored.RegisterState
		if r.Accepted != nil {
			ends, err := joinParts(parts[strings.TrimPrefix(string(key), promisePrefix)], stored.Parts, key)
			if err != nil {
				return err
			}
			r.Accepted.Ends = ends
			if err := loadImports(ledger, r.Accepted, stored.ImportParts); err != nil {
				return err
			}
		}
		st.Registers = append(st.Registers, r)
		return nil
	})
}

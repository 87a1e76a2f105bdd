package ownership

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// Ledger is stable storage for decisions. Update with sync returns once the changes are durable, all or none (O5).
type Ledger interface {
	Get(key []byte) ([]byte, error) // nil, nil when absent
	Scan(prefix []byte, fn func(key, value []byte) error) error
	Update(sync bool, fn func(put func(key, value []byte), del func(key []byte))) error
}

// ErrLargerCluster means that the data folder belongs to a cluster of more brokers than one: it must be started as a
// member of that cluster.
var ErrLargerCluster = errors.New("data directory belongs to a larger cluster")

// Load reads what a Machine persisted. A folder of the version before, which knew clusters of one broker only, is taken
// over: its generations stay as history.
func Load(ledger Ledger) (State, error) {
	var st State
	id, err := ledger.Get(clusterKey)
	if err != nil {
		return State{}, fmt.Errorf("read the cluster id: %w", err)
	}
	if id != nil {
		if st.Cluster, err = uuid.FromBytes(id); err != nil {
			return State{}, fmt.Errorf("read the cluster id: %w", err)
		}
	}
	for _, load := range []func(Ledger, *State) error{loadNotes, loadZones, loadDecisions, loadRegisters, loadSolo} {
		if err := load(ledger, &st); err != nil {
			return State{}, err
		}
	}
	return st, nil
}

func loadNotes(ledger Ledger, st *State) error {
	size, err := ledger.Get([]byte(sizeKey))
	if err != nil {
		return fmt.Errorf("read the cluster size: %w", err)
	}
	if size != nil {
		if json.Unmarshal(size, &st.Told.N) == nil { // of the version before
			st.Told.Epoch = 1
		} else if err := json.Unmarshal(size, &st.Told); err != nil {
			return fmt.Errorf("read the cluster size: %w", err)
		}
	}
	err = ledger.Scan([]byte(diskPrefix), func(key, value []byte) error {
		var d DiskInfo
		if err := json.Unmarshal(value, &d); err != nil {
			return fmt.Errorf("read disk %x: %w", key, err)
		}
		st.Disks = append(st.Disks, d)
		return nil
	})
	if err != nil {
		return err
	}
	// The value is empty, so Get could not tell it from what is absent.
	return ledger.Scan([]byte(refusedKey), func([]byte, []byte) error {
		st.Refused = true
		return nil
	})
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

// decodePart reverses endParts. Rows start with their flags, which are below any JSON character.
func decodePart(value []byte) (ends []topology.LogEnd, err error) {
	if len(value) > 0 && value[0] == rowTopic {
		return decodeRows(value, endsOfPart, asEnd)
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

func loadDecisions(ledger Ledger, st *State) error {
	parts, err := loadParts(ledger, endsPrefix)
	if err != nil {
		return err
	}
	var all []topology.Decision
	err = ledger.Scan([]byte(decisionPrefix), func(key, value []byte) error {
		var stored storedDecision
		if err := json.Unmarshal(value, &stored); err != nil {
			return fmt.Errorf("read decision %x: %w", key, err)
		}
		d := stored.Decision
		if len(d.Closes) == 0 || len(d.Next) == 0 {
			return fmt.Errorf("decision %x must close and create at least one generation", key)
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

// parentsFirst orders decisions so that each comes after those that made what it closes.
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
	return ledger.Scan([]byte(promisePrefix), func(key, value []byte) error {
		var stored storedRegister
		if err := json.Unmarshal(value, &stored); err != nil {
			return fmt.Errorf("read promise %x: %w", key, err)
		}
		r := stored.RegisterState
		if r.Accepted != nil {
			ends, err := joinParts(parts[strings.TrimPrefix(string(key), promisePrefix)], stored.Parts, key)
			if err != nil {
				return err
			}
			r.Accepted.Ends = ends
		}
		st.Registers = append(st.Registers, r)
		return nil
	})
}

// loadSolo takes over the generations of a cluster of one broker, which were persisted without decisions.
func loadSolo(ledger Ledger, st *State) error {
	before := topology.Genesis
	taken := len(st.Decisions) > 0 // before
	err := ledger.Scan(generationPrefix, func(key, value []byte) error {
		var g topology.Generation
		if err := json.Unmarshal(value, &g); err != nil {
			return fmt.Errorf("read generation %x: %w", key, err)
		}
		if g.ClusterSize != 1 {
			return fmt.Errorf("generation %d of token %d was decided by %d brokers: %w", g.Version, g.Start, g.ClusterSize, ErrLargerCluster)
		}
		st.Obsolete = append(st.Obsolete, slices.Clone(key))
		if taken {
			return nil
		}
		st.Decisions = append(st.Decisions, topology.Decision{
			Closes: []topology.GenerationID{before}, Next: []topology.Generation{g}, NoEnds: true, // it never said where logs end
			Ballot: topology.Ballot{Round: 1, Ordinal: g.Leader, Run: g.Run}, Tx: g.Tx, Cluster: st.Cluster,
		})
		before = g.ID()
		return nil
	})
	return err
}

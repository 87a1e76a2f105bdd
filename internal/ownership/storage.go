package ownership

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/ownership/pages"
)

// Keys in stable storage. <id> is a generation's start (8 bytes, with the sign flipped so that keys
// sort) and version (4 bytes). Integers are big-endian, and values are JSON unless stated.
const (
	clusterKey     = "g/cluster"   // the cluster id, 16 bytes
	sizeKey        = "g/size"      // the Size reported before genesis
	rejectedKey    = "g/refused"   // empty; present if peers have rejected this disk
	diskPrefix     = "g/disk/"     // <ordinal 4><disk 16>: DiskInfo
	zonePrefix     = "g/zone/"     // <ordinal 4>: topology.BrokerZone
	decisionPrefix = "g/decision/" // <id> of the first generation that it closes: storedDecision
	endsPrefix     = "g/ends/"     // <id><number 4>: a part of that decision's log ends
	promisePrefix  = "g/promise/"  // <id>: storedRegister, the promise and accepted decision
	acceptedPrefix = "g/accepted/" // <id><number 4>: a part of the accepted decision's log ends
	importsPrefix  = "g/imports/"  // <tx 16><number 4>: a part of a decision's Importing, if that is long
)

const (
	maxValueBytes   = 120 << 10 // of the database
	importsPerValue = 2000      // always fit into one, beside the rest of a decision
)

// RegisterState is what a replica has promised and accepted for an open generation.
type RegisterState struct {
	Closing topology.Generation `json:"closing"`
	// Promised never decreases. The replica rejects every lower ballot.
	Promised topology.Ballot `json:"promised"`
	// Accepted is the decision with the highest ballot that the replica has accepted, or nil. That ballot
	// is at most Promised. The decision is not final unless a quorum has accepted it.
	Accepted *topology.Decision `json:"accepted,omitempty"`
}

// storedRegister and storedDecision omit the log ends, which are stored in so many Parts. They omit
// the imports only if those do not fit.
type storedRegister struct {
	RegisterState
	Parts       int `json:"parts"`
	ImportParts int `json:"importParts,omitempty"`
}

type storedDecision struct {
	Decision    topology.Decision `json:"decision"`
	Parts       int               `json:"parts"`
	ImportParts int               `json:"importParts,omitempty"`
}

func idKey(prefix string, id topology.GenerationID) []byte {
	key := binary.BigEndian.AppendUint64([]byte(prefix), uint64(id.Start)^1<<63)
	return binary.BigEndian.AppendUint32(key, uint32(id.Version))
}

func partKey(prefix string, id topology.GenerationID, part int) []byte {
	return binary.BigEndian.AppendUint32(idKey(prefix, id), uint32(part))
}

// partKeys returns the keys of the parts [from, to).
func partKeys(prefix string, id topology.GenerationID, from, to int) (keys [][]byte) {
	for part := from; part < to; part++ {
		keys = append(keys, partKey(prefix, id, part))
	}
	return keys
}

// partCount returns how many parts hold the log ends of d, which may be nil.
func partCount(d *topology.Decision) int {
	if d == nil {
		return 0
	}
	return (len(d.Ends) + pages.EndsPerPart - 1) / pages.EndsPerPart
}

func importsKey(tx uuid.UUID, part int) []byte {
	return binary.BigEndian.AppendUint32(append([]byte(importsPrefix), tx[:]...), uint32(part))
}

// importParts encodes the imports of d, unless they are few. Only a forced decision has
// any, and is kept for good, so the parts are never deleted.
func importParts(d *topology.Decision) (kvs []KV) {
	if len(d.Importing) <= importsPerValue {
		return nil
	}
	for part := range slices.Chunk(d.Importing, importsPerValue) {
		kvs = append(kvs, KV{importsKey(d.Tx, len(kvs)), encode(part)})
	}
	return kvs
}

// registerKeys returns all keys of a register.
func registerKeys(r *register) [][]byte {
	id := r.Closing.ID()
	return append([][]byte{idKey(promisePrefix, id)}, partKeys(acceptedPrefix, id, 0, partCount(r.Accepted))...)
}

func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("ownership: cannot encode persistent state: %v", err))
	}
	return b
}

func clusterKV(id uuid.UUID) KV { return KV{[]byte(clusterKey), id[:]} }

// maxAppliedRanges keeps a disk's record within the size of one database value.
const maxAppliedRanges = 1024

func diskKV(d DiskInfo) KV {
	if d.Applied != nil && len(d.Applied.Open) > maxAppliedRanges {
		d.Applied = nil
	}
	key := binary.BigEndian.AppendUint32([]byte(diskPrefix), uint32(d.Ordinal))
	return KV{append(key, d.Disk[:]...), encode(d)}
}

func zoneKV(z topology.BrokerZone) KV {
	return KV{binary.BigEndian.AppendUint32([]byte(zonePrefix), uint32(z.Ordinal)), encode(z)}
}

// encoder encodes the values that hold log ends. Messages share its page cache (O18).
type encoder struct {
	*env
	cache pages.Cache
}

// paged reports whether a table of so many logs is sent and stored as pages.
func (e *encoder) paged(logs int) bool {
	return logs >= e.cfg.PagedFrom
}

// endParts encodes ends as JSON arrays or, in a large table, as rows.
func (e *encoder) endParts(prefix string, id topology.GenerationID, ends []topology.LogEnd) (kvs []KV) {
	if e.paged(len(ends)) {
		for i, part := range e.cache.Parts(ends) {
			kvs = append(kvs, KV{partKey(prefix, id, i), part})
		}
		return kvs
	}
	for part := range slices.Chunk(ends, pages.EndsPerPart) {
		kvs = append(kvs, KV{partKey(prefix, id, len(kvs)), encode(part)})
	}
	return kvs
}

func (e *encoder) decisionKVs(d *topology.Decision) []KV {
	imports := importParts(d)
	stored := storedDecision{Decision: *d, Parts: partCount(d)}
	stored.Decision.Ends = nil
	if len(imports) > 0 && len(encode(stored)) > maxValueBytes {
		stored.Decision.Importing = nil
		stored.ImportParts = len(imports)
	}
	kvs := append(e.endParts(endsPrefix, d.Closes[0], d.Ends), imports...)
	return append(kvs, KV{idKey(decisionPrefix, d.Closes[0]), encode(stored)})
}

// registerKV encodes a register without the parts of its accepted decision.
func registerKV(r *register) KV {
	stored := storedRegister{RegisterState: r.RegisterState, Parts: partCount(r.Accepted)}
	if r.Accepted != nil {
		d := *r.Accepted
		d.Ends, stored.Accepted = nil, &d
		if len(encode(stored)) > maxValueBytes {
			stored.ImportParts = len(importParts(&d))
			d.Importing = nil
		}
	}
	return KV{idKey(promisePrefix, r.Closing.ID()), encode(stored)}
}

// then returns p followed by q, as one change.
func (p Persist) then(q Persist) Persist {
	replaced := map[string]bool{}
	for _, k := range q.Dels {
		replaced[string(k)] = true
	}
	for _, kv := range q.Puts {
		replaced[string(kv.Key)] = true
	}
	p.Puts = slices.DeleteFunc(slices.Clone(p.Puts), func(kv KV) bool { return replaced[string(kv.Key)] })
	p.Dels = slices.DeleteFunc(slices.Clone(p.Dels), func(k []byte) bool { return replaced[string(k)] })
	p.Puts = append(p.Puts, q.Puts...)
	p.Dels = append(p.Dels, q.Dels...)
	return p
}

package ownership

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/topology"
)

// Keys in stable storage. <id> is the start of a generation, 8 bytes, with its sign flipped so that they sort, and its
// version, 4 bytes; all integers are big-endian. Values are JSON unless stated.
//
//	g/cluster                     id of the cluster, 16 bytes
//	g/refused                     this disk was superseded; the value is empty
//	g/size                        N that was told before genesis, with its epoch; a number alone: N with epoch 1
//	g/disk/<ordinal 4><disk 16>   DiskInfo
//	g/decision/<id>               the decision that closed <id>, without its ends; <id> is the first of those it closes
//	g/ends/<id><number 4>         a part of its ends
//	g/promise/<id>                RegisterState of a generation that is not closed, without the ends of what was accepted
//	g/accepted/<id><number 4>     a part of those
const (
	sizeKey        = "g/size"
	refusedKey     = "g/refused"
	diskPrefix     = "g/disk/"
	decisionPrefix = "g/decision/"
	endsPrefix     = "g/ends/"
	promisePrefix  = "g/promise/"
	acceptedPrefix = "g/accepted/"
)

var (
	clusterKey       = []byte("g/cluster")
	generationPrefix = []byte("g/gen/") // of clusters of one broker, before decisions were kept
)

// endsOfPart is how many ends one key holds: at most some 80 KiB.
const endsOfPart = 400

func idKey(prefix string, id topology.GenerationID) []byte {
	key := binary.BigEndian.AppendUint64([]byte(prefix), uint64(id.Start)^1<<63)
	return binary.BigEndian.AppendUint32(key, uint32(id.Version))
}

func partKey(prefix string, id topology.GenerationID, part int) []byte {
	return binary.BigEndian.AppendUint32(idKey(prefix, id), uint32(part))
}

// encode is for values of this package, all of which can be encoded.
func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("ownership: cannot encode persistent state: %v", err))
	}
	return b
}

func clusterKV(id uuid.UUID) KV { return KV{clusterKey, slices.Clone(id[:])} }

func sizeKV(n Size) KV { return KV{[]byte(sizeKey), encode(n)} }

func refusedKV() KV { return KV{[]byte(refusedKey), []byte{}} }

func diskKV(d *DiskInfo) KV {
	key := binary.BigEndian.AppendUint32([]byte(diskPrefix), uint32(d.Ordinal))
	return KV{append(key, d.Disk[:]...), encode(d)}
}

// storedDecision is a decision without ends, and how many parts they are in.
type storedDecision struct {
	Decision topology.Decision `json:"decision"`
	Parts    int               `json:"parts"`
}

// endParts encodes ends as JSON arrays or, in a large table, as rows.
func (m *Machine) endParts(prefix string, id topology.GenerationID, ends []topology.LogEnd) []KV {
	var parts [][]byte
	if m.paged(len(ends)) {
		t := m.pages.addTable(endTable(ends))
		if t.parts == nil {
			for part := range slices.Chunk(ends, endsOfPart) {
				t.parts = append(t.parts, slices.Concat(endTable(part).encode()...))
			}
		}
		parts = t.parts
	} else {
		for part := range slices.Chunk(ends, endsOfPart) {
			parts = append(parts, encode(part))
		}
	}
	var kvs []KV
	for i, part := range parts {
		kvs = append(kvs, KV{partKey(prefix, id, i), part})
	}
	return kvs
}

func (m *Machine) decisionKVs(d *topology.Decision) []KV {
	id := d.Closes[0]
	parts := m.endParts(endsPrefix, id, d.Ends)
	stored := storedDecision{*d, len(parts)}
	stored.Decision.Ends = nil
	return append(parts, KV{idKey(decisionPrefix, id), encode(stored)})
}

// storedRegister is a RegisterState without ends.
type storedRegister struct {
	RegisterState
	Parts int `json:"parts"`
}

// registerKVs is what of a register is persisted; withEnds when what was accepted has changed.
func (m *Machine) registerKVs(r *register, withEnds bool) []KV {
	id := r.closing.ID()
	stored := storedRegister{RegisterState: RegisterState{Closing: r.closing, Promised: r.promised}}
	var kvs []KV
	if r.accepted != nil {
		d := *r.accepted
		stored.Parts = acceptedParts(r)
		if withEnds {
			kvs = m.endParts(acceptedPrefix, id, d.Ends)
		}
		d.Ends = nil
		stored.Accepted = &d
	}
	return append(kvs, KV{idKey(promisePrefix, id), encode(stored)})
}

func acceptedParts(r *register) int {
	return (len(r.accepted.Ends) + endsOfPart - 1) / endsOfPart
}

// registerKeys are all keys of a register.
func registerKeys(r *register, id topology.GenerationID) [][]byte {
	if r == nil {
		return nil
	}
	keys := [][]byte{idKey(promisePrefix, id)}
	for part := range r.keptParts {
		keys = append(keys, partKey(acceptedPrefix, id, part))
	}
	return keys
}

// staleAccepted are parts that what is accepted now does not overwrite.
func staleAccepted(r *register) [][]byte {
	var keys [][]byte
	parts := acceptedParts(r)
	for part := parts; part < r.keptParts; part++ {
		keys = append(keys, partKey(acceptedPrefix, r.closing.ID(), part))
	}
	r.keptParts = parts
	return keys
}

// then is p followed by q, as one change.
func (p Persist) then(q Persist) Persist {
	gone := map[string]bool{}
	for _, k := range q.Dels {
		gone[string(k)] = true
	}
	for _, kv := range q.Puts {
		gone[string(kv.Key)] = true
	}
	p.Puts = slices.DeleteFunc(slices.Clone(p.Puts), func(kv KV) bool { return gone[string(kv.Key)] })
	p.Dels = slices.DeleteFunc(slices.Clone(p.Dels), func(k []byte) bool { return gone[string(k)] })
	p.Puts = append(p.Puts, q.Puts...)
	p.Dels = append(p.Dels, q.Dels...)
	return p
}

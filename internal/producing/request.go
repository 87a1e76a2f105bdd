package producing

import (
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/recordjson"
	"github.com/skeinmq/skein/internal/token"
	"github.com/skeinmq/skein/internal/topology"
)

// bodyKind says how the body of a request holds records. The values are part of stored idempotency digests.
type bodyKind int

const (
	bodyOpaque    bodyKind = iota // one record
	bodyLines                     // application/x-ndjson
	bodyFrames                    // application/vnd.polar.producer.frames
	bodyRecords                   // application/vnd.skein.records+json
	bodyBatches                   // application/vnd.skein.recordbatch
	bodyTextLines                 // split=lines
	bodyArray                     // split=array
	bodyEvent                     // one structured CloudEvent
	bodyEvents                    // a JSON array of CloudEvents
)

// hasKeys reports whether the body can give each record its own key.
func (k bodyKind) hasKeys() bool { return k == bodyRecords || k == bodyEvent || k == bodyEvents }

// anyPartition stands for a request that names no partition.
const anyPartition = -1

// untimed stands for the timestamp of a record until the request's own is known.
const untimed = -1

// request is one produce request and what becomes of it. The first part is filled by whoever parses it.
type request struct {
	recordList

	topicName      string
	topicID        uuid.UUID // the ID that the topic must have, unless Nil
	contentType    string
	media          string // contentType in lower case, without parameters
	split          string
	kind           bodyKind
	key            []byte // nil: none
	timestamp      int64  // ms, or untimed
	partition      int32  // that the records go to, whatever their keys; or anyPartition
	headers        []recordbatch.RecordHeader
	traceHeaders   int // headers[:traceHeaders] are the trace context
	derivedHeaders int // headers[:derivedHeaders] are the trace context and CloudEvents attributes
	warnings       []string
	idempotencyKey string // "": none
	body           []byte
	owner          *buffer // holds the body as received; nil if the caller owns it
	receipts       bool    // the answer shall name the offsets
	held           int64   // of the memory budget
	keyBuf         []byte
	slack          int // bytes by which its records may be too large

	topic    topology.Topic
	now      int64
	deadline time.Time // until when it waits for ranges that cannot be written
	decoder  recordjson.Decoder
	mark     idemMark
	groups   []group
	group    []int32 // of each record, when there are several groups
	sorted   []recordbatch.Record
	batches  []batch // of bodyBatches, instead of the records

	duplicate bool // it is a repetition, in part at least
	lost      bool // a round has it still: it must not be used again
}

// group is the records of a request that go to one log.
type group struct {
	w        write
	token    token.Token // of the first key
	anywhere bool        // records without a key: any partition led here
	pending  *idemPending
	repeated bool // earlier is set: nothing is written
	earlier  idemEntry
	put      bool

	elsewhere bool  // another broker leads the range, and knows the idempotency keys
	duplicate bool  // it had the records before
	failed    error // what came of it there
}

func (g *group) abandon() {
	if g.pending != nil && !g.put {
		g.pending.abandon()
		g.pending = nil
	}
}

// keepRequest is how many records a request may have had to be kept for the next one.
const keepRequest = 1 << 10

var requests = sync.Pool{New: func() any { return new(request) }}

func newRequest() *request {
	r := requests.Get().(*request)
	r.timestamp, r.partition = untimed, anyPartition
	return r
}

// free releases the memory of r and returns r to the pool.
func (r *request) free() {
	if r.owner != nil {
		r.owner.drop()
	}
	large := cap(r.records) > keepRequest
	r.release()
	if r.lost || large {
		return
	}
	clear(r.sorted)
	clear(r.groups)
	clear(r.batches)
	r.decoder.Reset()
	*r = request{
		headers: r.headers[:0], recordList: recordList{records: r.records}, decoder: r.decoder, mark: idemMark{buf: r.mark.buf, headers: r.mark.headers[:0]},
		groups: r.groups[:0], group: r.group[:0], sorted: r.sorted[:0], keyBuf: r.keyBuf[:0],
		batches: r.batches[:0],
	}
	requests.Put(r)
}

// route makes the groups, in the order of their partitions. Records without a key go together: to any partition, or to
// that of the idempotency key if there is one.
func (r *request) route() {
	first := r.records[0].Key
	one := !r.kind.hasKeys() || r.partition != anyPartition
	if !one {
		one = true
		for i := range r.records[1:] {
			if string(r.records[i+1].Key) != string(first) {
				one = false
				break
			}
		}
	}
	if !one {
		r.routeEach()
		return
	}
	g := r.addGroup()
	r.direct(g, first)
	g.w.records = r.records
	g.w.bytes = bytesOf(r.records)
}

// addGroup is a further group, empty.
func (r *request) addGroup() *group {
	if len(r.groups) < cap(r.groups) {
		r.groups = r.groups[:len(r.groups)+1]
	} else {
		r.groups = append(r.groups, group{})
	}
	g := &r.groups[len(r.groups)-1]
	*g = group{}
	return g
}

// direct sets where records with that key go.
func (r *request) direct(g *group, key []byte) {
	switch {
	case r.partition != anyPartition:
		g.w.place = placeIn(&r.topic, topology.Partition(r.partition))
		g.token = g.w.start
		return
	case key != nil:
		g.token = token.Of(key)
	case r.idempotencyKey != "":
		g.token = token.OfString(r.idempotencyKey)
	default:
		g.anywhere = true
		return
	}
	g.w.place = placeIn(&r.topic, r.topic.PartitionOf(g.token))
}

// placeIn is the place of a partition of t.
func placeIn(t *topology.Topic, p topology.Partition) place {
	return place{log: t.Log(p), start: t.PartitionToken(p), name: t.Name, partitions: t.Partitions}
}

// checkPartition refuses a partition that the topic does not have.
func (r *request) checkPartition() error {
	if r.partition == anyPartition || int(r.partition) < r.topic.Partitions {
		return nil
	}
	return invalid("partition %d: topic %s has %d partitions, numbered 0 to %d", r.partition, r.topic.Name, r.topic.Partitions, r.topic.Partitions-1)
}

// routeEach makes a group for each partition that some record goes to.
func (r *request) routeEach() {
	const nowhere = -1 // any partition
	r.group = slices.Grow(r.group[:0], len(r.records))[:len(r.records)]
	counts := map[int32]int{}
	for i := range r.records {
		var g group
		r.direct(&g, r.records[i].Key)
		p := int32(g.w.log.Partition)
		if g.anywhere {
			p = nowhere
		}
		r.group[i] = p
		counts[p]++
	}
	places := make([]int32, 0, len(counts))
	for p := range counts {
		places = append(places, p)
	}
	slices.Sort(places)

	r.sorted = slices.Grow(r.sorted[:0], len(r.records))[:len(r.records)]
	index, at := make(map[int32]int32, len(places)), 0
	for i, p := range places {
		g := r.addGroup()
		g.w.records = r.sorted[at : at : at+counts[p]]
		at += counts[p]
		index[p] = int32(i)
	}
	for i := range r.records {
		rec := &r.records[i]
		n := index[r.group[i]]
		g := &r.groups[n]
		if len(g.w.records) == 0 {
			r.direct(g, rec.Key)
		}
		g.w.records = append(g.w.records, *rec)
		r.group[i] = n
	}
	for i := range r.groups {
		r.groups[i].w.bytes = bytesOf(r.groups[i].w.records)
	}
}

func bytesOf(records []recordbatch.Record) int64 {
	n := int64(0)
	for i := range records {
		n += int64(encodedBound(&records[i]))
	}
	return n
}

// stamp gives the untimed records of g their timestamp.
func (r *request) stamp(g *group, ms int64) {
	for i := range g.w.records {
		if rec := &g.w.records[i]; rec.Timestamp == untimed {
			rec.Timestamp = ms
		}
	}
}

// digest identifies the content of the request. Derived headers are left out, because a retry has
// a new traceparent.
func (r *request) digest() digest {
	d := newDigester()
	d.bytes([]byte(r.topicName))
	if r.kind == bodyEvent {
		d.number(int64(bodyOpaque)) // as earlier releases stored it
	} else {
		d.number(int64(r.kind))
	}
	d.bytes(r.key)
	d.number(r.timestamp)
	if r.partition != anyPartition {
		d.number(int64(r.partition))
	}
	d.number(int64(len(r.headers) - r.derivedHeaders))
	for _, h := range r.headers[r.derivedHeaders:] {
		d.bytes([]byte(h.Key))
		d.bytes(h.Value)
	}
	d.bytes(r.body)
	return d.sum()
}

// receipt says where record i of the request is.
func (r *request) receipt(i int, next []int) (p topology.Partition, offset topology.Offset, version topology.Version, timestamp int64) {
	n := 0
	if len(r.groups) > 1 {
		n = int(r.group[i])
	}
	g := &r.groups[n]
	j := next[n]
	next[n]++
	timestamp = g.w.records[j].Timestamp
	if g.repeated {
		return g.w.log.Partition, g.earlier.base + topology.Offset(j), g.earlier.version, timestamp
	}
	return g.w.log.Partition, g.w.span.offset() + topology.Offset(j), g.w.span.version(), timestamp
}

// Package journal connects a pure state machine to its log. It queues the machine's records, holds
// each response and outgoing call until the records before it are written (K2), and decides when to
// take a snapshot. It has no clock, I/O or locks.
//
// A driver repeats a failed Batch, and a failover can keep any prefix of one. Every record must
// therefore be a self-contained overwrite or removal.
package journal

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	maxUnwrittenBytes = 16 << 20
	maxHeldResponses  = 1 << 16
	maxEffects        = 1 << 16
)

var errBacklog = fmt.Errorf("%w: too many changes are waiting to be written", topology.ErrUnavailable)

// Reply receives the response to a request exactly once, during that call or a later one. It must
// not block or call the machine.
type Reply[T any] func(T, error)

// Batch is a sequence of records to append in order.
type Batch struct {
	Records [][]byte
	// Snapshot, if positive, is the index of the record from which the batch holds the entire state.
	// Once the batch is written, the log may start there.
	Snapshot int
	end      int // Journal.queuedTo after the last record
}

// Journal tracks unwritten records and the responses that wait for them. Positions count the
// records added to this Journal: writtenTo <= queuedTo.
type Journal struct {
	// ReplayedAt is the append time of the record that is being replayed, in Unix ms. The driver sets it.
	ReplayedAt int64

	minLogBytes int
	snapshot    func()

	queue               [][]byte
	queuedBytes         int
	queuedTo, writtenTo int
	held                []heldResponse // ordered by after
	effects             []Effect       // that may start
	unfinished          int            // effects that were sent and are not done
	logBytes            int            // since the start of the last snapshot
	snapshotBytes       int            // of the last snapshot
}

type heldResponse struct {
	after int
	send  func(failure error)
}

// New returns an empty Journal. It calls snapshot, which must Add the entire state, when the log
// exceeds minLogBytes and three times the last snapshot.
func New(minLogBytes int, snapshot func()) *Journal {
	return &Journal{minLogBytes: minLogBytes, snapshot: snapshot}
}

// Add queues the JSON encoding of record. It panics if the record has none.
func (j *Journal) Add(record any) {
	b, err := json.Marshal(record)
	if err != nil {
		panic("journal: " + err.Error())
	}
	j.queue = append(j.queue, b)
	j.queuedTo++
	j.queuedBytes += len(b)
	j.logBytes += len(b)
}

// Decode decodes a stored record, and counts it toward the next snapshot.
func (j *Journal) Decode(encoded []byte, record any) error {
	j.logBytes += len(encoded)
	return json.Unmarshal(encoded, record)
}

// Hold wraps reply so that its response waits for the records queued before it (K2).
func Hold[T any](j *Journal, reply Reply[T]) Reply[T] {
	return func(value T, err error) {
		if j.writtenTo == j.queuedTo {
			reply(value, err)
			return
		}
		j.held = append(j.held, heldResponse{j.queuedTo, func(failure error) {
			if failure != nil {
				value, err = *new(T), failure
			}
			reply(value, err)
		}})
	}
}

// Admit returns an error while the backlog is full. The driver then rejects requests.
func (j *Journal) Admit() error {
	if j.queuedBytes > maxUnwrittenBytes || len(j.held) > maxHeldResponses || j.unfinished > maxEffects {
		return errBacklog
	}
	return nil
}

// HasUnwritten reports whether Unwritten would return records.
func (j *Journal) HasUnwritten() bool { return len(j.queue) > 0 }

// Unwritten takes the queued records, and adds a snapshot if the log has outgrown the state. The
// previous Batch must have been written.
func (j *Journal) Unwritten() Batch {
	if len(j.queue) > 0 && j.logBytes > j.minLogBytes && j.HasOutgrownSnapshot() {
		return j.WithSnapshot()
	}
	return j.take()
}

// LogBytes returns how much a new leader would have to replay.
func (j *Journal) LogBytes() int { return j.logBytes }

// HasOutgrownSnapshot reports whether the log exceeds three times the last snapshot.
func (j *Journal) HasOutgrownSnapshot() bool { return j.logBytes > 3*j.snapshotBytes }

// WithSnapshot is like Unwritten, but always adds a snapshot. Batch.Snapshot is then valid even if it
// is 0. The batch is empty if there is neither state nor a queued record.
func (j *Journal) WithSnapshot() Batch {
	first := len(j.queue)
	before := j.logBytes
	j.snapshot()
	j.snapshotBytes = j.logBytes - before
	if j.HasUnwritten() { // otherwise the log stays as it is
		j.logBytes = j.snapshotBytes
	}
	b := j.take()
	b.Snapshot = first
	return b
}

func (j *Journal) take() (b Batch) {
	b.Records, b.end = j.queue, j.queuedTo
	j.queue, j.queuedBytes = nil, 0
	return b
}

// Written reports that a quorum has b, which releases the responses that waited for it.
func (j *Journal) Written(b Batch) {
	j.writtenTo = b.end
	n := 0
	for ; n < len(j.held) && j.held[n].after <= b.end; n++ {
		j.held[n].send(nil)
	}
	j.held = slices.Delete(j.held, 0, n)
}

// Abort fails all held responses with err.
func (j *Journal) Abort(err error) {
	for _, h := range j.held {
		h.send(err)
	}
	j.held = nil
}

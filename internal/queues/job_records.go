package queues

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// foundJob is a job on its way from the partition's leader to the broker that the client asked.
type foundJob struct {
	Entry     topology.QueueEntry `json:"entry"` // without the topic and the partition
	Timestamp int64               `json:"timestamp"`
	Record    *jobRecord          `json:"record,omitempty"`
}

// jobRecord is the content of a record. JSON keeps nil and empty bytes apart.
type jobRecord struct {
	Key     []byte      `json:"key"`
	Value   []byte      `json:"value"`
	Headers [][2][]byte `json:"headers,omitempty"`
}

func copyRecord(r *recordbatch.Record) *jobRecord {
	copied := &jobRecord{Key: bytes.Clone(r.Key), Value: bytes.Clone(r.Value)}
	for h := range r.VisibleHeaders() {
		copied.Headers = append(copied.Headers, [2][]byte{[]byte(h.Key), bytes.Clone(h.Value)})
	}
	return copied
}

// bytes returns the size of the content. r may be nil.
func (r *jobRecord) bytes() int {
	if r == nil {
		return 0
	}
	size := len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h[0]) + len(h[1])
	}
	return size
}

// record returns a new record each time, because decoding by a schema changes it.
func (f *foundJob) record() recordbatch.Record {
	r := recordbatch.Record{Offset: f.Entry.Offset, Timestamp: f.Timestamp, Key: f.Record.Key, Value: f.Record.Value}
	for _, h := range f.Record.Headers {
		r.Headers = append(r.Headers, recordbatch.RecordHeader{Key: string(h[0]), Value: h[1]})
	}
	return r
}

// present returns a job as the API shows it. It has its record only if there is an encoding.
func (j *Jobs) present(ctx context.Context, t *topology.Topic, p topology.Partition, found *foundJob, encoding *core.Encoding) (job topology.Job, err error) {
	job.ID = topology.NewJobID(t.Name, p, found.Entry.Offset, found.Timestamp).String()
	job.QueueEntry = found.Entry
	job.Topic = t.Name
	job.Partition = p
	if encoding != nil && found.Record != nil {
		job.Record, err = j.encodeRecord(ctx, t, p, found, encoding)
	}
	return job, err
}

func (j *Jobs) encodeRecord(ctx context.Context, t *topology.Topic, p topology.Partition, found *foundJob, encoding *core.Encoding) (json.RawMessage, error) {
	var encoded []byte
	err := j.peers.cfg.Reads.Reader.Memory.Run(ctx, func(memory *fetch.Reservation) bool {
		response := fetch.NewResponse(*encoding)
		defer response.Release()
		work := response.Begin(memory)
		defer work.Release()

		records := []recordbatch.Record{found.record()}
		if !work.ApplySchemas(t.Name, records, 0) || !work.ReserveRecords(records) {
			return !memory.Starved()
		}
		response.Append(&core.RecordRun{Topic: t, Partition: p, Records: records})
		encoded = bytes.Join(response.Payload().Parts, nil)
		return true
	})
	if encoded == nil {
		return nil, cmp.Or(err, fetch.ErrNoMemory)
	}
	return encoded, nil
}

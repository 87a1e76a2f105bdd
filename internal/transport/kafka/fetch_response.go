package kafka

import (
	"net"
	"syscall"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Copying a run of batches is cheaper than a buffer of its own, which over TLS is a separate write,
// if the run has at most inlineBytes or the response stays within smallFetchBytes.
const (
	inlineBytes     = 512
	smallFetchBytes = 8 << 10
)

// fetchResponse is a Fetch response in versions 4 to 18. kmsg would copy the records.
type fetchResponse struct {
	kmsg.FetchResponse // only for the version and the session ID
	recordWriter

	partitions []core.PartitionFetch
}

// recordResponse is a response whose records are written from where they are.
type recordResponse interface {
	// encode appends the response to b, without its inserts.
	encode(b []byte) *recordWriter
}

// recordWriter holds an encoded recordResponse.
type recordWriter struct {
	release func() // frees the records

	fields  []byte
	inserts []insert
	omitted int // total size of inserts
}

// insert is a run of batches, in memory or else in a file, that belongs at an index of the fields.
type insert struct {
	at   int
	run  []byte
	file *core.FileRange
}

func (r *fetchResponse) encode(b []byte) *recordWriter {
	r.fields = b
	r.fields = kbin.AppendInt32(r.fields, 0) // throttle time
	if r.Version >= 7 {
		r.fields = kbin.AppendInt16(r.fields, 0) // error code
		r.fields = kbin.AppendInt32(r.fields, r.SessionID)
	}
	topics := splitByTopic(r.partitions, func(a, b *core.PartitionFetch) bool { return a.Topic == b.Topic && a.TopicID == b.TopicID })
	r.fields = appendLength(r.fields, len(topics), r.IsFlexible())
	for _, partitions := range topics {
		switch first := &partitions[0]; {
		case fetchesByID(r.Version):
			r.fields = kbin.AppendUuid(r.fields, first.TopicID)
		case r.IsFlexible():
			r.fields = kbin.AppendCompactString(r.fields, first.Topic)
		default:
			r.fields = kbin.AppendString(r.fields, first.Topic)
		}
		r.fields = appendLength(r.fields, len(partitions), r.IsFlexible())
		for i := range partitions {
			r.appendPartition(&partitions[i])
		}
		r.fields = appendTags(r.fields, r.IsFlexible())
	}
	r.fields = appendTags(r.fields, r.IsFlexible())
	return &r.recordWriter
}

// splitByTopic returns the runs of consecutive partitions of one topic. As in Kafka, a topic can have
// several, because the order of a request or a session may mix topics.
func splitByTopic[T any](partitions []T, isSameTopic func(a, b *T) bool) (runs [][]T) {
	for len(partitions) > 0 {
		n := 1
		for n < len(partitions) && isSameTopic(&partitions[0], &partitions[n]) {
			n++
		}
		runs, partitions = append(runs, partitions[:n]), partitions[n:]
	}
	return runs
}

// writeTo sends the fields with the inserts.
func (r *recordWriter) writeTo(nc net.Conn) error {
	var pending net.Buffers
	from := 0
	for _, in := range r.inserts {
		pending, from = append(pending, r.fields[from:in.at]), in.at
		if in.file == nil {
			pending = append(pending, in.run)
			continue
		}
		if _, err := pending.WriteTo(nc); err != nil {
			return err
		}
		if err := sendFile(nc, in.file); err != nil {
			return err
		}
	}
	pending = append(pending, r.fields[from:])
	_, err := pending.WriteTo(nc)
	return err
}

func sendFile(nc net.Conn, r *core.FileRange) error {
	sent := 0
	if conn, ok := nc.(syscall.Conn); ok {
		socket, err := conn.SyscallConn()
		if err != nil {
			return err
		}
		if sent, err = r.File.SendFile(socket, r.Pos, r.Len); err != nil || sent == r.Len {
			return err
		}
	}
	batches, err := r.File.Load(r.Pos, r.Len, r.Base)
	if err == nil {
		_, err = nc.Write(batches[sent:])
	}
	return err
}

func (r *fetchResponse) appendPartition(p *core.PartitionFetch) {
	if p.Err != nil {
		p.LogStart, p.HighWatermark, p.Unstable = -1, -1, 0
	}
	r.fields = kbin.AppendInt32(r.fields, int32(p.Partition))
	r.fields = kbin.AppendInt16(r.fields, logErrorCode(p.Err))
	r.fields = kbin.AppendInt64(r.fields, int64(p.HighWatermark))
	r.fields = kbin.AppendInt64(r.fields, int64(p.HighWatermark-p.Unstable)) // last stable offset
	if r.Version >= 5 {
		r.fields = kbin.AppendInt64(r.fields, int64(p.LogStart))
	}
	r.fields = appendLength(r.fields, 0, r.IsFlexible()) // aborted transactions: their batches were removed
	if r.Version >= 11 {
		preferred := int32(-1)
		if p.ReadFrom != nil {
			preferred = int32(*p.ReadFrom)
		}
		r.fields = kbin.AppendInt32(r.fields, preferred)
	}
	r.fields = appendLength(r.fields, p.Size(), r.IsFlexible())
	for i := range p.Files {
		r.inserts = append(r.inserts, insert{at: len(r.fields), file: &p.Files[i]})
		r.omitted += p.Files[i].Len
	}
	r.appendBatches(p.Batches)
	r.fields = appendTags(r.fields, r.IsFlexible())
}

func (r *recordWriter) appendBatches(runs [][]byte) {
	for _, run := range runs {
		if len(run) <= inlineBytes || len(r.fields)+len(run) <= smallFetchBytes {
			r.fields = append(r.fields, run...)
		} else {
			r.inserts = append(r.inserts, insert{at: len(r.fields), run: run})
			r.omitted += len(run)
		}
	}
}

package kafka

import (
	"net"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// inlineBytes is the size up to which copying a run of batches is cheaper than a buffer of its own,
// which over TLS is a separate write.
const inlineBytes = 512

// fetchResponse is a vectored Fetch response in versions 4 to 12. kmsg would copy the records.
type fetchResponse struct {
	kmsg.FetchResponse // only for the version

	topics     []kmsg.FetchRequestTopic
	partitions []core.PartitionFetch // of all topics, in order
	free       func()

	parts  net.Buffers
	fields []byte // encoded after parts
}

func (r *fetchResponse) release() { r.free() }

func (r *fetchResponse) buffers() net.Buffers {
	r.fields = make([]byte, 0, 64*(1+len(r.topics)+len(r.partitions)))
	r.fields = kbin.AppendInt32(r.fields, 0) // throttle time
	if r.Version >= 7 {
		r.fields = kbin.AppendInt16(r.fields, 0) // error code
		r.fields = kbin.AppendInt32(r.fields, 0) // session ID
	}
	r.appendLength(len(r.topics))
	rest := r.partitions
	for _, t := range r.topics {
		if r.IsFlexible() {
			r.fields = kbin.AppendCompactString(r.fields, t.Topic)
		} else {
			r.fields = kbin.AppendString(r.fields, t.Topic)
		}
		r.appendLength(len(t.Partitions))
		for i := range t.Partitions {
			r.appendPartition(&rest[i])
		}
		rest = rest[len(t.Partitions):]
		r.appendTags()
	}
	r.appendTags()
	return append(r.parts, r.fields)
}

func (r *fetchResponse) appendPartition(p *core.PartitionFetch) {
	if p.Err != nil {
		p.LogStart, p.HighWatermark = -1, -1
	}
	r.fields = kbin.AppendInt32(r.fields, int32(p.Partition))
	r.fields = kbin.AppendInt16(r.fields, logErrorCode(p.Err))
	r.fields = kbin.AppendInt64(r.fields, int64(p.HighWatermark))
	r.fields = kbin.AppendInt64(r.fields, int64(p.HighWatermark)) // last stable offset
	if r.Version >= 5 {
		r.fields = kbin.AppendInt64(r.fields, int64(p.LogStart))
	}
	r.appendLength(0) // aborted transactions
	if r.Version >= 11 {
		r.fields = kbin.AppendInt32(r.fields, -1) // preferred read replica
	}
	r.appendLength(p.Size())
	for _, run := range p.Batches {
		if len(run) <= inlineBytes {
			r.fields = append(r.fields, run...)
		} else {
			r.parts, r.fields = append(r.parts, r.fields, run), r.fields[len(r.fields):]
		}
	}
	r.appendTags()
}

// appendLength appends the length of an array or a byte slice.
func (r *fetchResponse) appendLength(n int) {
	if r.IsFlexible() {
		r.fields = kbin.AppendCompactArrayLen(r.fields, n)
	} else {
		r.fields = kbin.AppendArrayLen(r.fields, n)
	}
}

func (r *fetchResponse) appendTags() {
	if r.IsFlexible() {
		r.fields = append(r.fields, 0)
	}
}

package sqs

import (
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

// messageFormat appends the parts of a response to ReceiveMessage in one protocol.
type messageFormat interface {
	contentType() string
	begin(b []byte) []byte
	appendMessage(b []byte, m *messageOutput) []byte
	end(b []byte) []byte
}

// messageOutput is a message with the attributes that its receiver has selected.
type messageOutput struct {
	id, receipt      string
	body             []byte
	systemAttributes []systemAttribute // nil if none is selected
	attributes       []attribute
}

type systemAttribute struct{ name, value string }

// messageEncoder implements core.Encoder for the response of ReceiveMessage.
type messageEncoder struct {
	*core.Buffer
	receiveContext
	format           messageFormat
	selected         *selection
	systemAttributes []string // the selected ones

	receipts []string // of the messages so far
	groups   []string // likewise, on a FIFO queue
}

func newMessageEncoder(b *core.Buffer, format messageFormat, selected *selection, isFIFO bool, region string) *messageEncoder {
	e := &messageEncoder{Buffer: b, format: format, selected: selected}
	e.receiveContext = receiveContext{isFIFO: isFIFO, region: region, now: time.Now().UnixMilli()}
	for _, name := range systemAttributeNames {
		if selected.hasSystemAttribute(name) {
			e.systemAttributes = append(e.systemAttributes, name)
		}
	}
	b.Bytes = format.begin(b.Bytes)
	return e
}

// Cost allows for base64, the ids, the checksums and the system attributes.
func (e *messageEncoder) Cost(r *recordbatch.Record) int {
	const messageOverhead, attributeOverhead = 768, 64
	return r.Bytes()*4/3 + messageOverhead + attributeOverhead*len(r.Headers)
}

// Append encodes the only record of a run.
func (e *messageEncoder) Append(run *core.RecordRun) int {
	m := newReceivedMessage(run)
	out := messageOutput{id: m.id.MessageID().String(), receipt: run.Receipt, body: m.body, attributes: m.attributes(e.selected)}
	out.systemAttributes = slices.Grow(out.systemAttributes, len(e.systemAttributes))
	for _, name := range e.systemAttributes {
		value := m.systemAttribute(name, &e.receiveContext)
		if value != "" {
			out.systemAttributes = append(out.systemAttributes, systemAttribute{name, value})
		}
	}
	if e.isFIFO {
		e.groups = append(e.groups, m.groupID(true))
	}
	e.receipts = append(e.receipts, run.Receipt)
	e.Items = append(e.Items, len(e.Bytes))
	e.Bytes = e.format.appendMessage(e.Bytes, &out)
	return 1
}

// Finish puts the messages of each group together, as SQS does. They were appended in the order of the log.
func (e *messageEncoder) Finish() (string, [][]byte) {
	end := len(e.Bytes)
	e.Bytes = e.format.end(e.Bytes)
	if slices.IsSorted(e.groups) {
		return e.format.contentType(), [][]byte{e.Bytes}
	}
	bounds := append(slices.Clone(e.Items), end)
	byGroup := make([][][]byte, len(e.groups)) // at the index of each group's first message
	for i, group := range e.groups {
		first := slices.Index(e.groups, group)
		byGroup[first] = append(byGroup[first], e.Bytes[bounds[i]:bounds[i+1]])
	}
	parts := [][]byte{e.Bytes[:bounds[0]]}
	parts = append(parts, slices.Concat(byGroup...)...)
	return e.format.contentType(), append(parts, e.Bytes[end:])
}

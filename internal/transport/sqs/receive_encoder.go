package sqs

import (
	"encoding/base64"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
)

// messageEncoder implements core.Encoder for the response of ReceiveMessage.
type messageEncoder struct {
	*core.Buffer
	receiveContext
	selected         *selection
	systemAttributes []string // the selected ones

	receipts []string // of the messages so far
}

func newMessageEncoder(b *core.Buffer, selected *selection, isFIFO bool, region string) *messageEncoder {
	e := &messageEncoder{Buffer: b, selected: selected}
	e.receiveContext = receiveContext{isFIFO: isFIFO, region: region, now: time.Now().UnixMilli()}
	for _, name := range systemAttributeNames {
		if selected.hasSystemAttribute(name) {
			e.systemAttributes = append(e.systemAttributes, name)
		}
	}
	b.Bytes = append(b.Bytes, `{"Messages":[`...)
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
	b := e.Bytes
	if !e.Empty() {
		b = append(b, ',')
	}
	e.Items = append(e.Items, len(b))
	e.receipts = append(e.receipts, run.Receipt)

	b = append(b, '{')
	b = appendMember(b, "MessageId", m.id.MessageID().String())
	b = appendMember(b, "ReceiptHandle", run.Receipt)
	b = appendMember(b, "MD5OfBody", checksum(m.body))
	b = appendName(b, "Body")
	b = recordjson.AppendString(b, m.body)
	b = e.appendSystemAttributes(b, &m)
	b = appendMessageAttributes(b, m.attributes(e.selected))
	e.Bytes = append(b, '}')
	return 1
}

func (e *messageEncoder) Finish() (string, [][]byte) {
	e.Bytes = append(e.Bytes, "]}"...)
	return contentType, [][]byte{e.Bytes}
}

func (e *messageEncoder) appendSystemAttributes(b []byte, m *receivedMessage) []byte {
	if len(e.systemAttributes) == 0 {
		return b
	}
	b = appendName(b, "Attributes")
	b = append(b, '{')
	for _, name := range e.systemAttributes {
		if value := m.systemAttribute(name, &e.receiveContext); value != "" {
			b = appendMember(b, name, value)
		}
	}
	return append(b, '}')
}

func appendMessageAttributes(b []byte, attributes []attribute) []byte {
	if len(attributes) == 0 {
		return b
	}
	b = appendMember(b, "MD5OfMessageAttributes", attributesChecksum(attributes))
	b = appendName(b, "MessageAttributes")
	b = append(b, '{')
	for i := range attributes {
		a := &attributes[i]
		b = appendName(b, a.name)
		b = append(b, '{')
		b = appendMember(b, "DataType", a.dataType)
		if a.isBinary() {
			b = appendMember(b, "BinaryValue", base64.StdEncoding.EncodeToString(a.value))
		} else {
			b = appendName(b, "StringValue")
			b = recordjson.AppendString(b, a.value)
		}
		b = append(b, '}')
	}
	return append(b, '}')
}

// appendName begins a member of the object that b ends in. The name must need no escaping.
func appendName(b []byte, name string) []byte {
	if b[len(b)-1] != '{' {
		b = append(b, ',')
	}
	b = append(b, '"')
	b = append(b, name...)
	return append(b, '"', ':')
}

func appendMember(b []byte, name, value string) []byte {
	b = appendName(b, name)
	return recordjson.AppendString(b, []byte(value))
}

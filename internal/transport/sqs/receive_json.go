package sqs

import (
	"encoding/base64"

	"github.com/skeinmq/skein/internal/core/recordjson"
)

// jsonMessages is the messageFormat of the JSON protocol.
type jsonMessages struct{}

func (jsonMessages) contentType() string   { return contentType }
func (jsonMessages) begin(b []byte) []byte { return append(b, `{"Messages":[`...) }
func (jsonMessages) end(b []byte) []byte   { return append(b, "]}"...) }

func (jsonMessages) appendMessage(b []byte, m *messageOutput) []byte {
	if b[len(b)-1] != '[' {
		b = append(b, ',')
	}
	b = append(b, '{')
	b = appendMember(b, "MessageId", m.id)
	b = appendMember(b, "ReceiptHandle", m.receipt)
	b = appendMember(b, "MD5OfBody", checksum(m.body))
	b = appendName(b, "Body")
	b = recordjson.AppendString(b, m.body)
	b = appendSystemAttributes(b, m.systemAttributes)
	b = appendMessageAttributes(b, m.attributes)
	return append(b, '}')
}

func appendSystemAttributes(b []byte, attributes []systemAttribute) []byte {
	if attributes == nil {
		return b
	}
	b = appendName(b, "Attributes")
	b = append(b, '{')
	for _, a := range attributes {
		b = appendMember(b, a.name, a.value)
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

package sqs

import (
	"encoding/base64"
	"encoding/json"
	"strconv"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
)

// encodingAttribute marks a body that is in base64, because its record's value is not text.
const encodingAttribute = "skein-encoding"

// maxReceivedAttributes bounds the work for a Kafka record, which can have a million headers. It is as many
// as a record can get over HTTP.
const maxReceivedAttributes = recordjson.MaxHeaders

// receivedMessage is a leased record as SQS presents it. Any protocol may have written the record.
type receivedMessage struct {
	record  *recordbatch.Record
	details details

	// A dead letter keeps the id, and so the timestamp, of its message, and continues its count.
	id          topology.JobID
	deliveries  int
	sourceQueue string // of a dead letter

	body      []byte
	isEncoded bool
}

func newReceivedMessage(run *core.RecordRun) receivedMessage {
	record := &run.Records[0]
	m := receivedMessage{record: record, deliveries: run.Deliveries, body: record.Value}
	m.id = topology.NewJobID(run.Topic.Name, run.Partition, record.Offset, record.Timestamp)
	if !isText(m.body) {
		m.body = base64.StdEncoding.AppendEncode(nil, m.body)
		m.isEncoded = true
	}
	var detailsJSON []byte
	isLetter := false
	for _, h := range record.Headers { // a Kafka record can repeat each of them many times
		switch h.Key {
		case detailsHeader:
			detailsJSON = h.Value
		case deadletter.HeaderTopic:
			isLetter = true
		}
	}
	if detailsJSON != nil {
		m.details = parseDetails(detailsJSON)
	}
	if isLetter {
		m.takeOrigin(run)
	}
	return m
}

func parseDetails(header []byte) (d details) {
	const maxBytes = 64 << 10
	if len(header) > maxBytes || json.Unmarshal(header, &d) != nil {
		return details{}
	}
	return d
}

// takeOrigin applies the headers of a dead letter. Like the rest of a record, they are up to the topic's
// producers. A letter that was copied back to its source is a new message.
func (m *receivedMessage) takeOrigin(run *core.RecordRun) {
	origin, ok := deadletter.Parse(m.record)
	if !ok || origin.Job.Topic == run.Topic.Name {
		return
	}
	m.id = origin.Job
	m.deliveries = origin.Deliveries + run.Deliveries
	m.sourceQueue = origin.Job.Topic
	if m.details.DeduplicationID != "" { // as in SQS, so that a client which sends the letter back is not deduplicated
		m.details.DeduplicationID = m.id.MessageID().String()
	}
}

// attributes returns the selected headers that are valid attributes, by name. Of equal names, the last counts.
func (m *receivedMessage) attributes(selected *selection) (list []attribute) {
	if m.isEncoded { // even if it is not selected, because the body would be misread
		list = append(list, attribute{encodingAttribute, typeString, []byte("base64")})
	}
	if len(selected.MessageAttributeNames) == 0 {
		return list
	}
	headers := m.record.Headers
	seen := map[string]bool{}
	for i := len(headers) - 1; i >= 0 && len(seen) < maxReceivedAttributes; i-- {
		h := headers[i]
		if seen[h.Key] || !isAttributeName(h.Key) {
			continue
		}
		seen[h.Key] = true
		if len(h.Value) > 0 && selected.hasMessageAttribute(h.Key) {
			list = append(list, m.attributeOf(h))
		}
	}
	sortAttributes(list)
	return list
}

// attributeOf gives a header the type that its producer declared, or else one that fits its value.
func (m *receivedMessage) attributeOf(h recordbatch.RecordHeader) attribute {
	a := attribute{name: h.Key, dataType: m.details.Types[h.Key], value: h.Value}
	if isDataType(a.dataType) && a.fitsType() {
		return a
	}
	a.dataType = typeBinary
	if isText(a.value) {
		a.dataType = typeString
	}
	return a
}

// systemAttributeNames are those that a message can have.
var systemAttributeNames = []string{
	"SenderId", "SentTimestamp", "ApproximateReceiveCount", "ApproximateFirstReceiveTimestamp",
	"MessageGroupId", "MessageDeduplicationId", "SequenceNumber", traceAttribute, "DeadLetterQueueSourceArn",
}

// receiveContext is what the system attributes need besides their message.
type receiveContext struct {
	isFIFO bool
	region string
	now    int64 // Unix ms
}

// systemAttribute returns "" if the message lacks the attribute.
func (m *receivedMessage) systemAttribute(name string, at *receiveContext) string {
	switch name {
	case "SenderId":
		return accountID
	case "SentTimestamp":
		return formatInt(max(m.id.Timestamp, 0))
	case "ApproximateReceiveCount":
		return strconv.Itoa(m.deliveries)
	case "ApproximateFirstReceiveTimestamp": // a ledger does not store it
		return formatInt(at.now)
	case "MessageGroupId":
		return m.groupID(at.isFIFO)
	case "MessageDeduplicationId":
		return m.details.DeduplicationID
	case "SequenceNumber":
		if at.isFIFO {
			return formatInt(int64(m.record.Offset))
		}
	case traceAttribute:
		return m.details.Trace
	case "DeadLetterQueueSourceArn":
		if m.sourceQueue != "" {
			return queueARN(at.region, m.sourceQueue)
		}
	}
	return ""
}

// groupID returns the record's key. Frameworks sort the messages of a FIFO queue by their group, so a record
// without a key, which waits for no other, is a group of its own.
func (m *receivedMessage) groupID(isFIFO bool) string {
	key := m.record.Key
	switch {
	case len(key) == 0 && isFIFO:
		return m.id.MessageID().String()
	case isText(key):
		return string(key)
	}
	return base64.StdEncoding.EncodeToString(key)
}

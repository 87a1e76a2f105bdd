//go:build ecosystem

package sqsclients

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

const edgeQueue = "edges"

// An edgeCase is a request at or beyond a limit. ElasticMQ checks fewer limits than SQS, and often
// uses other errors, so each server has its own expected outcome.
type edgeCase struct {
	name      string
	isFIFO    bool // the type of the queue
	operation string
	request   fields

	want      string // the summary of Skein's outcome
	elasticMQ string // that of ElasticMQ
}

// Frequent summaries.
const (
	accepted         = "accepted"
	crashes          = "500"
	invalidValue     = "400 InvalidParameterValue"
	invalidAttribute = "400 InvalidAttributeValue"
	invalidName      = "400 InvalidAttributeName"
	invalidReceipt   = "400 ReceiptHandleIsInvalid"
	missingParameter = "400 MissingParameter"
)

// summary returns the error, the code of the first failed entry, or accepted.
func (o outcome) summary() string {
	if len(o.Failed) > 0 {
		return "entry " + o.Failed[0].Code
	}
	return cmp.Or(o.Error, accepted)
}

// isRejectedByBoth reports whether the request fails on both servers, whichever queues they have.
func (c edgeCase) isRejectedByBoth() bool {
	if c.operation == "CreateQueue" {
		return false
	}
	return strings.HasPrefix(c.want, "400") && strings.HasPrefix(c.elasticMQ, "400")
}

func compareEdgeCases(p pair) {
	p.must("CreateQueue", creation(edgeQueue, "VisibilityTimeout", "60"))
	p.must("CreateQueue", creation(edgeQueue+".fifo", "FifoQueue", "true"))
	for _, c := range edgeCases() {
		q := testQueue{name: edgeQueue}
		if c.isFIFO {
			q.name += ".fifo"
		}
		c.compare(p, &q)
	}
}

func (c edgeCase) compare(p pair, q *testQueue) {
	ours := p.skein.call(p.t, c.operation, q.request(c.request))
	theirs := p.elasticMQ.call(p.t, c.operation, q.request(c.request))
	if ours.summary() != c.want || theirs.summary() != c.elasticMQ {
		p.t.Errorf("%s in %s: Skein: %s, want %s; ElasticMQ: %s, want %s",
			c.name, q.name, ours.summary(), c.want, theirs.summary(), c.elasticMQ)
	}
}

// compareOldReceipts uses the receipt of a message that is deleted.
func compareOldReceipts(p pair) {
	receipt := receiptOf("m0000")
	q := &testQueue{name: "receipts"}
	p.must("CreateQueue", fields{"QueueName": q.name})
	p.must("SendMessage", q.request(message()))
	for range 2 {
		request := fields{"VisibilityTimeout": 0, "WaitTimeSeconds": 10, "AttributeNames": []string{"All"}}
		p.must("ReceiveMessage", q.request(request))
	}
	for _, c := range []edgeCase{
		{"deleting after the timeout", false, "DeleteMessage", fields{"ReceiptHandle": receipt}, accepted, accepted},
		{"deleting again", false, "DeleteMessage", fields{"ReceiptHandle": receipt}, accepted, invalidReceipt},
		{"extending", false, "ChangeMessageVisibility", fields{"ReceiptHandle": receipt, "VisibilityTimeout": 1}, invalidValue, invalidReceipt},
	} {
		c.compare(p, q)
	}
	if left := p.must("ReceiveMessage", q.request(fields{"WaitTimeSeconds": 2})).Messages; len(left) > 0 {
		p.t.Errorf("received a deleted message: %v", left)
	}
}

func long(n int) string { return strings.Repeat("x", n) }

func creation(queue, attribute, value string) fields {
	return fields{"QueueName": queue, "Attributes": fields{attribute: value}}
}

func setting(attribute, value string) fields { return fields{"Attributes": fields{attribute: value}} }

// message returns a message with a body, and the given names and values.
func message(members ...any) fields {
	m := fields{"MessageBody": "x"}
	for i := 0; i < len(members); i += 2 {
		m[members[i].(string)] = members[i+1]
	}
	return m
}

func attributed(name, dataType, value string) fields {
	return message("MessageAttributes", fields{name: fields{"DataType": dataType, "StringValue": value}})
}

func batch(entries ...fields) fields { return fields{"Entries": entries} }

func edgeCases() []edgeCase {
	text := sqstest.Attribute{DataType: "String", StringValue: "x"}
	elevenAttributes := fields{}
	var elevenEntries []fields
	for i := range 11 {
		elevenAttributes["a"+strconv.Itoa(i)] = text
		elevenEntries = append(elevenEntries, message("Id", strconv.Itoa(i)))
	}
	return []edgeCase{
		{"missing queue", false, "SendMessage", fields{"QueueUrl": queueURL("absent"), "MessageBody": "x"}, "400 QueueDoesNotExist", "400 QueueDoesNotExist"},
		{"URL of a missing queue", false, "GetQueueUrl", fields{"QueueName": "absent"}, "400 QueueDoesNotExist", "400 QueueDoesNotExist"},
		{"deleting a missing queue", false, "DeleteQueue", fields{"QueueUrl": queueURL("absent")}, "400 QueueDoesNotExist", "400 QueueDoesNotExist"},
		{"purging a missing queue", false, "PurgeQueue", fields{"QueueUrl": queueURL("absent")}, "400 QueueDoesNotExist", "400 QueueDoesNotExist"},
		{"unknown operation", false, "Frobnicate", nil, "400 InvalidAction", "400 InvalidAction"},
		{"name of 80 characters", false, "CreateQueue", fields{"QueueName": long(80)}, accepted, accepted},
		{"name with leading underscores", false, "CreateQueue", fields{"QueueName": "__a"}, accepted, accepted},
		{"name with a leading hyphen", false, "CreateQueue", fields{"QueueName": "-a"}, accepted, accepted},
		{"existing queue with another attribute", false, "CreateQueue", creation(edgeQueue, "VisibilityTimeout", "77"), "400 QueueNameExists", "400 QueueNameExists"},
		{"existing queue without attributes", false, "CreateQueue", fields{"QueueName": edgeQueue}, accepted, accepted},
		{"maxReceiveCount 1000", false, "CreateQueue", creation("thousand", "RedrivePolicy", redriveTo(edgeQueue, 1000)), accepted, accepted},
		{"setting an unknown attribute", false, "SetQueueAttributes", setting("Colour", "red"), invalidName, invalidName},
		{"reading no attribute", false, "GetQueueAttributes", nil, accepted, accepted},
		{"reading an unset attribute", false, "GetQueueAttributes", fields{"AttributeNames": []string{"RedrivePolicy"}}, accepted, accepted},
		{"body of 1 MiB", false, "SendMessage", fields{"MessageBody": long(1 << 20)}, accepted, accepted},
		{"negative delay", false, "SendMessage", message("DelaySeconds", -1), invalidValue, invalidValue},
		{"group on a standard queue", false, "SendMessage", message("MessageGroupId", "g"), accepted, accepted},
		{"deduplication id on a standard queue", false, "SendMessage", message("MessageDeduplicationId", "d"), invalidValue, invalidValue},
		{"unknown attribute type", false, "SendMessage", attributed("a", "Text", "x"), invalidValue, invalidValue},
		{"number with an exponent", false, "SendMessage", attributed("a", "Number", "1e3"), accepted, accepted},
		{"no group", true, "SendMessage", message("MessageDeduplicationId", "d"), missingParameter, missingParameter},
		{"no deduplication id", true, "SendMessage", message("MessageGroupId", "g"), invalidValue, invalidValue},
		{"group with a space", true, "SendMessage", message("MessageGroupId", "a b", "MessageDeduplicationId", "d"), invalidValue, invalidValue},
		{"group of 129 characters", true, "SendMessage", message("MessageGroupId", long(129), "MessageDeduplicationId", "d"), invalidValue, invalidValue},
		{"deduplication id of 129 characters", true, "SendMessage", message("MessageGroupId", "g", "MessageDeduplicationId", long(129)), invalidValue, invalidValue},
		{"delay of a FIFO message", true, "SendMessage", message("MessageGroupId", "g", "MessageDeduplicationId", "d", "DelaySeconds", 1), invalidValue, invalidValue},
		{"eleven entries", false, "SendMessageBatch", batch(elevenEntries...), "400 TooManyEntriesInBatchRequest", "400 TooManyEntriesInBatchRequest"},
		{"repeated entry id", false, "SendMessageBatch", batch(message("Id", "a"), message("Id", "a")), "400 BatchEntryIdsNotDistinct", "400 BatchEntryIdsNotDistinct"},
		{"deleting with a malformed receipt", false, "DeleteMessage", fields{"ReceiptHandle": "x"}, invalidReceipt, invalidReceipt},
		{"extending with a malformed receipt", false, "ChangeMessageVisibility", fields{"ReceiptHandle": "x", "VisibilityTimeout": 1}, invalidReceipt, invalidReceipt},
		{"malformed receipt in a deletion batch", false, "DeleteMessageBatch", batch(fields{"Id": "a", "ReceiptHandle": "x"}), "entry ReceiptHandleIsInvalid", "entry ReceiptHandleIsInvalid"},
		{"malformed receipt in a visibility batch", false, "ChangeMessageVisibilityBatch", batch(fields{"Id": "a", "ReceiptHandle": "x", "VisibilityTimeout": 1}), "entry ReceiptHandleIsInvalid", "entry ReceiptHandleIsInvalid"},

		// ElasticMQ accepts what SQS's documentation forbids, or reports it with another error.
		{"name with a space", false, "CreateQueue", fields{"QueueName": "a b"}, invalidValue, invalidName},
		{"name with a period", false, "CreateQueue", fields{"QueueName": "a.b"}, invalidValue, invalidName},
		{"name of 81 characters", false, "CreateQueue", fields{"QueueName": long(81)}, invalidValue, invalidName},
		{"no name", false, "CreateQueue", nil, invalidValue, crashes},
		{"FIFO without the suffix", false, "CreateQueue", creation("unsuffixed", "FifoQueue", "true"), invalidValue, invalidName},
		{"suffix without FIFO", false, "CreateQueue", fields{"QueueName": "suffixed.fifo"}, invalidValue, invalidName},
		{"creating with an unknown attribute", false, "CreateQueue", creation("unknown", "Colour", "red"), invalidName, accepted},
		{"missing dead-letter queue", false, "CreateQueue", creation("orphan", "RedrivePolicy", redriveTo("absent", 1)), invalidValue, "400 QueueDoesNotExist"},
		{"dead-letter queue of another type", false, "CreateQueue", creation("mixed", "RedrivePolicy", redriveTo(edgeQueue+".fifo", 1)), invalidValue, accepted},
		{"maxReceiveCount 0", false, "CreateQueue", creation("zero", "RedrivePolicy", redriveTo(edgeQueue, 0)), invalidValue, invalidAttribute},
		{"malformed redrive policy", false, "SetQueueAttributes", setting("RedrivePolicy", "{"), invalidValue, invalidAttribute},
		{"queue visibility that is no number", false, "SetQueueAttributes", setting("VisibilityTimeout", "soon"), invalidAttribute, crashes},
		{"queue visibility above 12 hours", false, "SetQueueAttributes", setting("VisibilityTimeout", "43201"), invalidAttribute, accepted},
		{"queue wait above 20 seconds", false, "SetQueueAttributes", setting("ReceiveMessageWaitTimeSeconds", "21"), invalidAttribute, accepted},
		{"retention below a minute", false, "SetQueueAttributes", setting("MessageRetentionPeriod", "59"), invalidAttribute, accepted},
		{"maximum size below 1 KiB", false, "SetQueueAttributes", setting("MaximumMessageSize", "1023"), invalidAttribute, accepted},
		{"reading an unknown attribute", false, "GetQueueAttributes", fields{"AttributeNames": []string{"Colour"}}, invalidName, accepted},
		{"no body", false, "SendMessage", nil, missingParameter, crashes},
		{"empty body", false, "SendMessage", fields{"MessageBody": ""}, missingParameter, invalidAttribute},
		{"control character", false, "SendMessage", fields{"MessageBody": "a\x00"}, "400 InvalidMessageContents", invalidAttribute},
		{"noncharacter", false, "SendMessage", fields{"MessageBody": "\uffff"}, "400 InvalidMessageContents", "400 InvalidAction"},
		{"body above 1 MiB", false, "SendMessage", fields{"MessageBody": long(1<<20 + 1)}, invalidValue, invalidAttribute},
		{"empty attribute", false, "SendMessage", attributed("a", "String", ""), invalidValue, invalidAttribute},
		{"number that is none", false, "SendMessage", attributed("a", "Number", "x"), invalidValue, invalidAttribute},
		{"control character in an attribute", false, "SendMessage", attributed("a", "String", "\x01"), invalidValue, invalidAttribute},
		{"attribute name of AWS", false, "SendMessage", attributed("AWS.a", "String", "x"), invalidValue, accepted},
		{"attribute name with a space", false, "SendMessage", attributed("a b", "String", "x"), invalidValue, accepted},
		{"eleven attributes", false, "SendMessage", message("MessageAttributes", elevenAttributes), invalidValue, invalidAttribute},
		{"unknown system attribute", false, "SendMessage", message("MessageSystemAttributes", fields{"a": text}), invalidValue, accepted},
		{"entry without a group", true, "SendMessageBatch", batch(message("Id", "a", "MessageDeduplicationId", "d")), missingParameter, "entry MissingParameter"},
		{"empty batch", false, "SendMessageBatch", fields{"Entries": []fields{}}, "400 EmptyBatchRequest", accepted},
		{"entry id with a period", false, "SendMessageBatch", batch(message("Id", "a.b")), "400 InvalidBatchEntryId", accepted},
		{"batch above 1 MiB", false, "SendMessageBatch", batch(message("Id", "a"), message("Id", "b", "MessageBody", long(1<<20))), "400 BatchRequestTooLong", invalidAttribute},
		{"one invalid entry", false, "SendMessageBatch", batch(message("Id", "a"), message("Id", "b", "MessageBody", "\x00")), "entry InvalidMessageContents", "entry InvalidAttributeValue"},
		{"receiving none", false, "ReceiveMessage", fields{"MaxNumberOfMessages": 0}, invalidValue, invalidAttribute},
		{"receiving eleven", false, "ReceiveMessage", fields{"MaxNumberOfMessages": 11}, invalidValue, invalidAttribute},
		{"wait above 20 seconds", false, "ReceiveMessage", fields{"WaitTimeSeconds": 21}, invalidValue, invalidAttribute},
		{"negative wait", false, "ReceiveMessage", fields{"WaitTimeSeconds": -1}, invalidValue, invalidAttribute},
		{"visibility above 12 hours", false, "ReceiveMessage", fields{"VisibilityTimeout": 43201}, invalidValue, accepted},
		{"empty deletion batch", false, "DeleteMessageBatch", fields{"Entries": []fields{}}, "400 EmptyBatchRequest", accepted},
		{"no tags", false, "TagQueue", fields{"Tags": fields{}}, missingParameter, accepted},
		{"tag key of 129 characters", false, "TagQueue", fields{"Tags": fields{long(129): "x"}}, invalidValue, accepted},
		{"page of 1001 queues", false, "ListQueues", fields{"QueueNamePrefix": "absent", "MaxResults": 1001}, invalidValue, accepted},

		// Skein deliberately differs from SQS.
		{"policy", false, "SetQueueAttributes", setting("Policy", "{}"), invalidAttribute, accepted},
		{"delay above 15 minutes", false, "SendMessage", message("DelaySeconds", 901), accepted, invalidValue},
		{"number of 39 digits", false, "SendMessage", attributed("a", "Number", strings.Repeat("1", 39)), accepted, accepted},
		{"number above 10^126", false, "SendMessage", attributed("a", "Number", "1e127"), accepted, invalidAttribute},
		{"attribute name of 256 characters", false, "SendMessage", attributed(long(256), "String", "x"), invalidValue, accepted},
		{"attribute name of Skein", false, "SendMessage", attributed("skein-delay", "String", "1s"), invalidValue, accepted},
		{"permission", false, "AddPermission", fields{"Label": "l", "AWSAccountIds": []string{"000000000000"}, "Actions": []string{"*"}}, "400 UnsupportedOperation", accepted},
	}
}

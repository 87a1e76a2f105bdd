package sqs

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// memoryBroker has every queue, and keeps the records that it is given. It rejects all other changes.
type memoryBroker struct {
	core.Appender
	core.Queues
	core.GroupAdmin
	records core.Records
}

var errReadOnly = core.Invalid("change")

func (b *memoryBroker) FindSQSQueue(_ context.Context, _ core.Caller, name string) (core.SQSQueue, error) {
	q := &topology.Queue{Name: name, QueueSettings: topology.DefaultQueueSettings(name, false)}
	q.Ordering = topology.OrderingKey // its name decides whether it is a FIFO queue
	return core.SQSQueue{Queue: q, Topic: &topology.Topic{Name: name}}, nil
}

func (b *memoryBroker) CachedSQSQueue(ctx context.Context, c core.Caller, name string) (core.SQSQueue, error) {
	return b.FindSQSQueue(ctx, c, name)
}

func (*memoryBroker) CountSQSQueue(context.Context, core.Caller, string) (none topology.QueueCounts, _ error) {
	return none, nil
}

func (*memoryBroker) ListSQSQueues(context.Context, core.Caller, string) ([]topology.Queue, error) {
	return []topology.Queue{{Name: "a"}, {Name: "b"}}, nil
}

func (*memoryBroker) DeleteSQSQueue(context.Context, core.Caller, string) error { return errReadOnly }

func (*memoryBroker) StartMove(context.Context, core.Caller, string, core.MoveOptions) (core.MoveTask, error) {
	return core.MoveTask{}, errReadOnly
}

func (*memoryBroker) CancelMove(context.Context, core.Caller, string, uuid.UUID) (core.MoveTask, error) {
	return core.MoveTask{}, errReadOnly
}

func (*memoryBroker) ListMoves(context.Context, core.Caller, string) ([]core.MoveTask, error) {
	return []core.MoveTask{{Status: core.MoveRunning}}, nil
}

func (*memoryBroker) ChangeQueue(context.Context, core.Caller, core.QueueChange) (topology.Queue, bool, error) {
	return topology.Queue{}, false, errReadOnly
}

func (*memoryBroker) FindQueue(context.Context, core.Caller, string) (none topology.Queue, _ error) {
	return none, nil
}

func (*memoryBroker) SeekGroup(context.Context, core.Caller, string, topology.SeekRequest) ([]topology.PositionChange, error) {
	return nil, errReadOnly
}

func (*memoryBroker) Settle(context.Context, core.Caller, core.SettleRequest) ([]string, error) {
	return nil, errReadOnly
}

func (*memoryBroker) Receive(_ context.Context, _ core.Caller, _ core.ReceiveRequest, respond core.Responder[core.ReceiveResult]) error {
	_, err := respond(new(core.ReceiveResult))
	return err
}

func (b *memoryBroker) Append(_ context.Context, _ core.Caller, r *core.AppendRequest) (core.AppendResult, error) {
	b.records = append(b.records, r.Records.(core.Records)...)
	return core.AppendResult{Receipts: emptyReceipts{}}, nil
}

func (b *memoryBroker) AppendWrites(_ context.Context, _ core.Caller, r core.WritesRequest) []core.WriteResult {
	for _, write := range r.Writes {
		b.records = append(b.records, write.Records.(core.Records)...)
	}
	return make([]core.WriteResult, len(r.Writes))
}

type emptyReceipts struct{ core.Receipts }

func (emptyReceipts) At(int) (none core.Receipt) { return none }
func (emptyReceipts) Release()                   {}

func parseJSON(body []byte, response *sqstest.Response) error { return json.Unmarshal(body, response) }

type responseParser func(body []byte, response *sqstest.Response) error

// deliver returns a record as the clients of both protocols receive it, with all of its attributes.
func deliver(t *testing.T, record recordbatch.Record) sqstest.Message {
	m := deliverIn(t, jsonMessages{}, parseJSON, record)
	inXML := deliverIn(t, xmlMessages{}, sqstest.ParseXML, record)
	if inXML.Body != m.Body || !reflect.DeepEqual(inXML.MessageAttributes, m.MessageAttributes) {
		t.Fatalf("JSON has %+v, and XML %+v", m, inXML)
	}
	return m
}

func deliverIn(t *testing.T, format messageFormat, parse responseParser, record recordbatch.Record) sqstest.Message {
	all := []string{allAttributes}
	e := newMessageEncoder(new(core.Buffer), format, &selection{AttributeNames: all, MessageAttributeNames: all}, true, defaultRegion)
	e.Append(&core.RecordRun{Topic: &topology.Topic{Name: "jobs"}, Records: []recordbatch.Record{record}, Deliveries: 1, Receipt: "r"})
	_, parts := e.Finish()
	var response sqstest.Response
	err := parse(parts[0], &response)
	if err != nil || len(response.Messages) != 1 {
		t.Fatalf("the response is %q: %v", parts[0], err)
	}
	return response.Messages[0]
}

const seedMessage = `"MessageBody":"\ud83d\ude00\n","MessageGroupId":"g","MessageDeduplicationId":"d","MessageAttributes":` +
	`{"a":{"DataType":"Number.x","StringValue":"1e3"},"b":{"DataType":"Binary","BinaryValue":"AP8="}}`

var seedRequests = []string{
	`{"QueueUrl":"q.fifo","SourceArn":"arn:aws:sqs:r:0:d",` + seedMessage + `,"Entries":[{"Id":"a","ReceiptHandle":"r",` + seedMessage + `}]}`,
	`{"QueueName":"q","QueueUrl":"http://h/0/q","MessageBody":"x","DelaySeconds":1,"MaxResults":1,"tags":{"a":"b"},` +
		`"Attributes":{"RedrivePolicy":"{\"deadLetterTargetArn\":\"arn:aws:sqs:r:0:d\",\"maxReceiveCount\":\"2\"}"},"AttributeNames":["All"]}`,
}

func FuzzRequests(f *testing.F) {
	names := slices.Sorted(maps.Keys(operations))
	for i := range names {
		for _, body := range seedRequests {
			f.Add(uint8(i), []byte(body))
		}
	}
	f.Fuzz(func(t *testing.T, operation uint8, body []byte) {
		r := httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(body))
		r.Header.Set(targetHeader, targetPrefix+names[int(operation)%len(names)])
		checkRequest(t, r, parseJSON)
	})
}

func FuzzForms(f *testing.F) {
	for _, name := range slices.Sorted(maps.Keys(operations)) {
		for _, body := range seedRequests {
			form, err := sqstest.Form(name, []byte(body))
			if err != nil {
				f.Fatal(err)
			}
			f.Add(form)
		}
	}
	f.Fuzz(func(t *testing.T, form []byte) {
		r := httptest.NewRequest(http.MethodPost, "/", bytes.NewReader(form))
		r.Header.Set("Content-Type", formContentType)
		checkRequest(t, r, sqstest.ParseXML)
	})
}

// checkRequest checks that a request gets a result or a sender's error, that exactly the acknowledged messages
// are stored, and that they are delivered with the checksums of their acknowledgement.
func checkRequest(t *testing.T, r *http.Request, parse responseParser) {
	b := new(memoryBroker)
	server := NewServer(Config{
		Broker:       core.Broker{Appender: b, Queues: b, SQSQueues: b, GroupAdmin: b},
		FeatureLevel: func() topology.FeatureLevel { return topology.LatestLevel },
	})
	w := httptest.NewRecorder()
	server.Mount(http.NotFoundHandler()).ServeHTTP(w, r)

	var response sqstest.Response
	err := parse(w.Body.Bytes(), &response)
	isExpected := w.Code == http.StatusOK || w.Code == http.StatusBadRequest
	if err != nil || !isExpected {
		t.Fatalf("the response is %d %s: %v", w.Code, w.Body, err)
	}
	acknowledged := slices.DeleteFunc(append(response.Successful, response.Result), func(r sqstest.Result) bool { return r.MessageID == "" })
	if len(acknowledged) != len(b.records) {
		t.Fatalf("%d records are stored, and the response is %s", len(b.records), w.Body)
	}
	for i, sent := range acknowledged {
		got := deliver(t, b.records[i])
		if got.MD5OfBody != sent.MD5OfMessageBody || got.MD5OfMessageAttributes != sent.MD5OfMessageAttributes {
			t.Errorf("acknowledged %+v, delivered %+v", sent, got)
		}
	}
}

// FuzzForeignRecords checks that any record is delivered as a message that SDKs accept.
func FuzzForeignRecords(f *testing.F) {
	f.Add([]byte("key"), []byte("text"), "n", []byte("1"), []byte(`{"types":{"n":"Number"},"trace":"\"t"}`))
	f.Add([]byte{255}, []byte{0}, "n", []byte{0}, []byte(`{"types":{"n":"String.\u0000"}}`))
	f.Fuzz(func(t *testing.T, key, value []byte, name string, header, details []byte) {
		headers := []recordbatch.RecordHeader{{Key: name, Value: header}, {Key: detailsHeader, Value: details}}
		m := deliver(t, recordbatch.Record{Key: key, Value: value, Headers: headers})
		if !isText([]byte(m.Body)) || m.MD5OfBody != checksum([]byte(m.Body)) {
			t.Errorf("the body is %q with the checksum %s", m.Body, m.MD5OfBody)
		}
		_, isEncoded := m.MessageAttributes[encodingAttribute]
		if isEncoded == (m.Body == string(value)) {
			t.Errorf("the value %q is delivered as %+v", value, m)
		}
		var attributes []attribute
		for name, a := range m.MessageAttributes {
			attributes = append(attributes, attribute{name, a.DataType, append(a.BinaryValue, a.StringValue...)})
		}
		sortAttributes(attributes)
		if want := attributesChecksum(attributes); m.MD5OfMessageAttributes != want {
			t.Errorf("the attributes %+v have the checksum %q, want %q", m.MessageAttributes, m.MD5OfMessageAttributes, want)
		}
		for _, a := range attributes {
			if a.name != encodingAttribute && !reflect.DeepEqual(a.value, header) {
				t.Errorf("the header %q is delivered as %+v", header, a)
			}
		}
	})
}

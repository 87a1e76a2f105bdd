package upgrade

import (
	"encoding/json"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
)

const sqsQueue = "letters.fifo"

// callSQS signs the request unless key is nil, and expects the given status.
func callSQS(t *testing.T, b *harness.Broker, key *sqstest.Key, status int, operation, body string) (response sqstest.Response) {
	t.Helper()
	request := httptest.NewRequest("POST", b.URL(port, "/"), strings.NewReader(body))
	request.Header.Set("X-Amz-Target", "AmazonSQS."+operation)
	if key != nil {
		key.Sign(request, []byte(body), time.Now())
	}
	var header []string
	for name := range request.Header {
		header = append(header, name, request.Header.Get(name))
	}
	text := b.Must(t, status, "POST", port, "/", body, header...).Body
	mustAll(t, json.Unmarshal([]byte(text), &response))
	return response
}

// writeSQS leaves an SQS key, and a FIFO queue with a message. The queue's tags keep the key and the
// message's id for checkSQS.
func writeSQS(t *testing.T, dir string) {
	var key sqstest.Key
	withAuth(t, dir, func(t *testing.T, b *harness.Broker) {
		created := b.Must(t, 201, "POST", port, "/v1/tokens", `{"user":"alice","sqs":true,"ttl":"3650d"}`)
		mustAll(t, json.Unmarshal([]byte(created.Body), &key))
	})

	b := harness.Start(t, harness.Options{Dir: dir, Env: datasetEnv})
	callSQS(t, b, nil, 200, "CreateQueue", `{"QueueName":"`+sqsQueue+`","Attributes":{"FifoQueue":"true","MaximumMessageSize":"4096"}}`)
	b.Must(t, 200, "PATCH", port, "/v1/topics/"+sqsQueue, `{"config":{"retentionMs":-1}}`)
	sent := callSQS(t, b, nil, 200, "SendMessage", `{"QueueUrl":"`+sqsQueue+`","MessageBody":"dear","MessageGroupId":"ann",`+
		`"MessageDeduplicationId":"first","MessageAttributes":{"pages":{"DataType":"Number","StringValue":"2"}}}`)
	tags, err := json.Marshal(map[string]string{"access": key.AccessKeyID, "secret": key.SecretAccessKey, "message": sent.MessageID})
	mustAll(t, err)
	callSQS(t, b, nil, 200, "TagQueue", `{"QueueUrl":"`+sqsQueue+`","Tags":`+string(tags)+`}`)
	_, err = b.Stop(time.Minute)
	mustAll(t, err)
}

func checkSQS(t *testing.T, dir string) {
	const queue = `{"QueueUrl":"` + sqsQueue + `","AttributeNames":["All"],"MessageAttributeNames":["All"],"WaitTimeSeconds":20}`
	b := harness.Start(t, harness.Options{Dir: dir, Env: datasetEnv})
	tags := callSQS(t, b, nil, 200, "ListQueueTags", queue).Tags
	if got := callSQS(t, b, nil, 200, "GetQueueAttributes", queue).Attributes; got["MaximumMessageSize"] != "4096" || got["FifoQueue"] != "true" {
		t.Errorf("the attributes are %v", got)
	}
	messages := callSQS(t, b, nil, 200, "ReceiveMessage", queue).Messages
	if len(messages) != 1 {
		t.Fatalf("received %+v", messages)
	}
	m := messages[0]
	hasDetails := m.Attributes["MessageDeduplicationId"] == "first" && m.MessageAttributes["pages"].DataType == "Number"
	if m.MessageID != tags["message"] || m.Body != "dear" || !hasDetails {
		t.Errorf("message %s is delivered as %+v", tags["message"], m)
	}
	wantBody(t, b, "/v1/queues/"+sqsQueue, `"ownedTopic":"`+b.Topic(t, sqsQueue).ID+`"`)
	_, err := b.Stop(time.Minute)
	mustAll(t, err)

	withAuth(t, dir, func(t *testing.T, b *harness.Broker) {
		key := &sqstest.Key{AccessKeyID: tags["access"], SecretAccessKey: tags["secret"]}
		callSQS(t, b, key, 200, "ListQueues", "{}")
		key.SecretAccessKey += "0"
		callSQS(t, b, key, 403, "ListQueues", "{}")
	})
}

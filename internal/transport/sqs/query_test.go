//go:build integration

package sqs_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
)

// form sends a request of the query protocol, given as in "POST /". header has names and values.
func (b *broker) form(line, body string, header ...string) (*sqstest.Response, error) {
	method, target, _ := strings.Cut(line, " ")
	r, err := http.NewRequest(method, b.URL+target, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return b.client.Do(r)
}

func TestSpellingsOfAForm(t *testing.T) {
	b := startBroker(t)
	const entry = "&SendMessageBatchRequestEntry"
	for _, c := range []struct{ line, body string }{
		{"POST /", "Action=CreateQueue&QueueName=jobs&Attribute.Name=VisibilityTimeout&Attribute.Value=77&Tags.1.Key=team"},
		{"GET /000000000000/jobs?Action=SendMessage&MessageBody=a+%2B", ""},
		{"POST /000000000000/jobs/?Action=SendMessage", "MessageBody=b&MessageAttribute="},
		{"POST /", "Action=SendMessageBatch&QueueUrl=jobs" + entry + ".10.Id=d" + entry + ".10.MessageBody=d" + entry + ".9.Id=c" + entry + ".9.MessageBody=c"},
	} {
		_, err := b.form(c.line, c.body)
		if err != nil {
			t.Fatalf("%s %s: %v", c.line, c.body, err)
		}
	}
	b.wantBodies("jobs", nil, "a + b c d")
	_, hasTag := b.call("ListQueueTags", request{"QueueUrl": "jobs"}).Tags["team"]
	if timeout := b.attributes("jobs")["VisibilityTimeout"]; timeout != "77" || !hasTag {
		t.Errorf("the timeout is %s; the queue has its tag: %t", timeout, hasTag)
	}
}

func TestBadFormsStoreNothing(t *testing.T) {
	b := startBroker(t)
	b.createQueue("jobs", nil)
	const send, malformed = "Action=SendMessage&QueueUrl=jobs&MessageBody=x", "MalformedQueryString"
	for _, c := range []struct{ code, body string }{
		{"MissingAction", "QueueUrl=jobs"},
		{"InvalidAction", "Action=%3Cb%3E"},
		{malformed, send + "%"},
		{malformed, send + "%FC"},
		{malformed, send + "&MessageBody=y"},
		{malformed, send + "&" + strings.Repeat("a.", 100_000)},
		{malformed, send + "&MessageAttribute.1.Name=a&MessageAttribute.01.Name=b"},
		{"InvalidMessageContents", send + "%00"},
		{"MissingParameter", send + "&MessageAttribute.99999999999.Name=a"},
		{invalidValue, send + "&DelaySeconds=1.5"},
		{invalidValue, send + "&MessageAttribute.1.Name=a&MessageAttribute.1.Value.DataType=Binary&MessageAttribute.1.Value.BinaryValue=*"},
		{invalidValue, send + strings.Repeat("&a", 100_000)},
		{invalidValue, send + strings.Repeat("x", 8<<20)},
	} {
		_, err := b.form("POST /", c.body, "Expect", "100-continue") // so that no response races with its upload
		if sqstest.CodeOf(err) != c.code {
			t.Errorf("%.150s: got %v, want %s", c.body, err, c.code)
		}
	}
	_, imageErr := b.form("GET /?"+send, "", "User-Agent", "Mozilla/5.0 (X11; Linux x86_64)")
	_, formErr := b.form("POST /", send, "Origin", "https://foreign.example")
	if imageErr == nil || formErr == nil {
		t.Errorf("a web page's image got %v, and its form %v", imageErr, formErr)
	}
	for name, value := range map[string]string{"Origin": "https://foreign.example", "Referer": "https://foreign.example/", "Sec-Fetch-Site": "cross-site"} {
		_, err := b.form("GET /?"+send, "", "User-Agent", "Mozilla/5.0 (compatible; pycurl)", name, value)
		if sqstest.CodeOf(err) != "AccessDenied" {
			t.Errorf("a GET with Celery's agent and %s got %v", name, err)
		}
	}
	if stored := b.Count("jobs"); stored != 0 {
		t.Errorf("%d records are stored", stored)
	}
}

func TestOtherServicesAreNamed(t *testing.T) {
	b := startBroker(t)
	signature := "AWS4-HMAC-SHA256 Credential=a/20270101/r/sts/aws4_request, SignedHeaders=host, Signature=" + strings.Repeat("0", 64)
	for _, c := range []struct {
		service, body string
		header        []string
	}{
		{"SNS", "Action=AddPermission&Version=2010-03-31", nil},
		{"STS", "Action=GetCallerIdentity", []string{"Authorization", signature}},
		{"DynamoDB", "{}", []string{"X-Amz-Target", "DynamoDB_20120810.ListTables"}},
	} {
		_, err := b.form("POST /", c.body, c.header...)
		if sqstest.CodeOf(err) != "InvalidAction" || !strings.Contains(err.Error(), "for "+c.service) {
			t.Errorf("%s: got %v", c.service, err)
		}
	}
}

func TestTraceHeaderBecomesAnAttribute(t *testing.T) {
	b := startBroker(t)
	b.createQueue("jobs", nil)
	const send, attribute = "Action=SendMessage&QueueUrl=jobs&MessageBody=x", "&MessageSystemAttribute.1"
	for want, body := range map[string]string{
		"header": send,
		"own":    send + attribute + ".Name=AWSTraceHeader" + attribute + ".Value.DataType=String" + attribute + ".Value.StringValue=own",
	} {
		_, err := b.form("POST /", body, "X-Amzn-Trace-Id", "header")
		if err != nil {
			t.Fatal(err)
		}
		if got := b.receiveOne("jobs", nil).Attributes["AWSTraceHeader"]; got != want {
			t.Errorf("AWSTraceHeader is %q, want %q", got, want)
		}
	}
}

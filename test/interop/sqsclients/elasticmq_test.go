//go:build ecosystem

package sqsclients

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
)

const elasticMQURL = "http://127.0.0.1:9324"

// Skein and ElasticMQ give the same results, except where AWS's reference or docs/migrate/sqs.md says otherwise.
func TestAgainstElasticMQ(t *testing.T) {
	jars := installJars(t, "testdata/elasticmq/pom.xml")
	isolate(t, func(t *testing.T) {
		cmd := openEndpoint(elasticMQURL).java(t, jars, "-Dconfig.file=testdata/elasticmq/elasticmq.conf", "org.elasticmq.server.Main")
		process := harness.StartProcess(t, "ElasticMQ", commandTimeout, cmd)
		broker := harness.Start(t, harness.Options{})
		client := sqstest.Client{Endpoint: elasticMQURL, HTTP: &http.Client{Transport: fillEmptyBodies{}}}
		process.Await("it listens", func() bool {
			_, err := client.Call(t.Context(), "ListQueues", fields{})
			return err == nil
		})
		newPair := func(t *testing.T) pair {
			return pair{t, newPeer(sqstest.Client{Endpoint: broker.URL(harness.AdminPort, "")}), newPeer(client)}
		}

		t.Run("edges", func(t *testing.T) { compareEdgeCases(newPair(t)) })
		t.Run("receipts", func(t *testing.T) { compareOldReceipts(newPair(t)) })
		t.Run("timeouts", func(t *testing.T) { compareTimeouts(newPair(t)) })
		t.Run("redrives", func(t *testing.T) { compareRedrives(newPair(t)) })
		t.Run("batches", func(t *testing.T) { compareFIFOBatches(newPair(t)) })
		for seed := range uint64(sequenceSeeds) {
			t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { runSequence(newPair(t), seed) })
		}
	})
}

// fillEmptyBodies turns ElasticMQ's empty responses into JSON objects.
type fillEmptyBodies struct{}

func (fillEmptyBodies) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := http.DefaultTransport.RoundTrip(request)
	if err == nil && response.ContentLength == 0 {
		response.Body.Close()
		response.Body = io.NopCloser(strings.NewReader("{}"))
	}
	return response, err
}

// fields are the members of a request, or of a structure in it.
type fields = map[string]any

// queueURL serves both servers, because Skein reads only its last segment.
func queueURL(name string) string { return elasticMQURL + "/000000000000/" + name }

// A peer is one of the compared servers. It replaces the values that a server chooses by labels that
// are equal on both.
type peer struct {
	client   sqstest.Client
	labels   map[string]string // by message id, in the order of their first appearance
	receipts map[string]string // the latest, by label
}

func newPeer(client sqstest.Client) *peer {
	return &peer{client: client, labels: map[string]string{}, receipts: map[string]string{}}
}

// receiptOf stands in a request for the latest receipt handle of the message with that label.
func receiptOf(label string) string { return "<receipt " + label + ">" }

var receiptPlaceholder = regexp.MustCompile(`\\u003creceipt (m\d+)\\u003e`)

// An outcome is a normalized response.
type outcome struct {
	Error string `json:",omitempty"` // the status and the name
	sqstest.Response
}

func (o outcome) String() string {
	text, _ := json.Marshal(o) // it was decoded from JSON
	return emptyMember.ReplaceAllString(string(text), "")
}

var emptyMember = regexp.MustCompile(`"\w+":(""|null|false),?`)

func (p *peer) call(t *testing.T, operation string, request fields) outcome {
	t.Helper()
	body, err := json.Marshal(request)
	check(t, err)
	body = receiptPlaceholder.ReplaceAllFunc(body, func(placeholder []byte) []byte {
		label := receiptPlaceholder.FindSubmatch(placeholder)[1]
		return []byte(p.receipts[string(label)])
	})
	response, err := p.client.CallRaw(t.Context(), operation, body)
	if rejection, ok := errors.AsType[*sqstest.Error](err); ok {
		return outcome{Error: strings.TrimSpace(fmt.Sprint(rejection.Status, " ", errorName(rejection)))}
	}
	check(t, err)
	p.normalize(response)
	return outcome{Response: *response}
}

// errorName names an error as ElasticMQ does, which sends no separate code: by its shape in the service
// model, or by its code if it is common to all AWS services.
func errorName(e *sqstest.Error) string {
	if strings.HasSuffix(e.Type, "Exception") {
		return e.Code
	}
	return strings.TrimPrefix(e.Type, "com.amazonaws.sqs#")
}

func (p *peer) normalize(r *sqstest.Response) {
	if r.QueueURL != "" {
		r.QueueURL = path.Base(r.QueueURL)
	}
	for i, url := range r.QueueURLs {
		r.QueueURLs[i] = path.Base(url)
	}
	slices.Sort(r.QueueURLs)
	if r.TaskHandle != "" {
		r.TaskHandle = masked
	}
	mask(r.Attributes, "CreatedTimestamp", "LastModifiedTimestamp")

	byID := func(a, b sqstest.Result) int { return cmp.Compare(a.ID, b.ID) }
	slices.SortFunc(r.Successful, byID)
	slices.SortFunc(r.Failed, byID)
	r.MessageID = p.label(r.MessageID)
	if r.SequenceNumber != "" {
		r.SequenceNumber = masked
	}
	for i := range r.Successful {
		entry := &r.Successful[i]
		entry.MessageID = p.label(entry.MessageID)
		entry.SequenceNumber = "" // ElasticMQ omits it in batches
	}
	for i := range r.Messages {
		p.normalizeMessage(&r.Messages[i])
	}

	// SDKs do not distinguish an empty collection from an absent one.
	r.QueueURLs = append([]string(nil), r.QueueURLs...)
	r.Messages = append([]sqstest.Message(nil), r.Messages...)
	r.Successful = append([]sqstest.Result(nil), r.Successful...)
	r.Failed = append([]sqstest.Result(nil), r.Failed...)
	r.Attributes = nilIfEmpty(r.Attributes)
	r.Tags = nilIfEmpty(r.Tags)
}

func (p *peer) normalizeMessage(m *sqstest.Message) {
	m.MessageID = p.label(m.MessageID)
	p.receipts[m.MessageID] = m.ReceiptHandle
	m.ReceiptHandle = masked
	if label := p.labels[m.Attributes["MessageDeduplicationId"]]; label != "" { // of a dead letter
		m.Attributes["MessageDeduplicationId"] = label
	}
	mask(m.Attributes, "SenderId", "SentTimestamp", "ApproximateFirstReceiveTimestamp", "SequenceNumber")
	m.Attributes = nilIfEmpty(m.Attributes)
	m.MessageAttributes = nilIfEmpty(m.MessageAttributes)
}

func (p *peer) label(messageID string) string {
	if messageID != "" && p.labels[messageID] == "" {
		p.labels[messageID] = fmt.Sprintf("m%04d", len(p.labels))
	}
	return p.labels[messageID]
}

// masked replaces a value of which only the presence is compared.
const masked = "*"

func mask(values map[string]string, names ...string) {
	for _, name := range names {
		if values[name] != "" {
			values[name] = masked
		}
	}
}

func nilIfEmpty[V any](m map[string]V) map[string]V {
	if len(m) == 0 {
		return nil
	}
	return m
}

// A pair sends each request to both servers.
type pair struct {
	t                *testing.T
	skein, elasticMQ *peer
}

// same returns the outcome of a request, which must be equal on both servers.
func (p pair) same(operation string, request fields) outcome {
	p.t.Helper()
	ours := p.skein.call(p.t, operation, request)
	theirs := p.elasticMQ.call(p.t, operation, request)
	if ours.String() != theirs.String() {
		p.t.Fatalf("%s %.2000s\nSkein:     %.3000s\nElasticMQ: %.3000s", operation, fmt.Sprint(request), ours, theirs)
	}
	return ours
}

// must is like same for a request that has to succeed.
func (p pair) must(operation string, request fields) outcome {
	p.t.Helper()
	result := p.same(operation, request)
	if result.Error != "" {
		p.t.Fatalf("%s %v: %s", operation, request, result.Error)
	}
	return result
}

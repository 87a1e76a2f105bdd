//go:build cluster

package security

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
)

func (p *probe) sqsKey(t *testing.T, user, ttl string) *sqstest.Key {
	t.Helper()
	key := new(sqstest.Key)
	if err := json.Unmarshal([]byte(p.manage(t, "POST /v1/tokens", map[string]any{"user": user, "ttl": ttl, "sqs": true})), key); err != nil {
		t.Fatal(err)
	}
	p.secret(key.SecretAccessKey)
	p.secret(key.AccessKeyID[len("SK")+len(key.ID):])
	return key
}

// sqsClient uses the first broker, which knows a change to the accounts when manage returns. key may be nil.
func (p *probe) sqsClient(l login, key *sqstest.Key) *sqstest.Client {
	return &sqstest.Client{Endpoint: "https://" + p.brokers[0].Addr(harness.AdminPort), HTTP: l.client, Key: key}
}

func (p *probe) sqsUser(t *testing.T, acls ...core.ACL) *sqstest.Client {
	t.Helper()
	name, _ := p.user(t, acls...)
	return p.sqsClient(p.anonymous, p.sqsKey(t, name, "1h"))
}

func mustCall(t *testing.T, c *sqstest.Client, operation string, request sqstest.Request) *sqstest.Response {
	t.Helper()
	response, err := c.Call(t.Context(), operation, request)
	if err != nil {
		t.Fatalf("%s: %v", operation, err)
	}
	return response
}

func wantSQSError(t *testing.T, what string, err error, status int, code string) {
	t.Helper()
	e, ok := errors.AsType[*sqstest.Error](err)
	if !ok || e.Status != status || e.Code != code {
		t.Errorf("%s: got %v, want %d %s", what, err, status, code)
	}
}

// signedSend returns a SendMessage request, signed unless key is nil.
func signedSend(t *testing.T, endpoint string, key *sqstest.Key, body string, at time.Time) *http.Request {
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, endpoint, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("X-Amz-Target", "AmazonSQS.SendMessage")
	if key != nil {
		key.Sign(r, []byte(body), at)
	}
	return r
}

func (p *probe) testSQSCredentials(t *testing.T) {
	const body = `{"QueueUrl":"app-signed","MessageBody":"genuine"}`
	write := onApp(core.ResourceTopic, core.OpWrite)
	p.grant(t, "User:CN=signer", write)
	name, bearer := p.user(t, write)
	readerName, _ := p.user(t, onApp(core.ResourceTopic, core.OpRead))
	expired, revoked := p.sqsKey(t, name, "1ms"), p.sqsKey(t, name, "1h")
	key, readerKey := p.sqsKey(t, name, "1h"), p.sqsKey(t, readerName, "1h")
	p.manage(t, "DELETE /v1/tokens/"+revoked.AccessKeyID, nil)
	admin := p.sqsClient(p.anonymous, p.sqsKey(t, "admin", "1h"))
	mustCall(t, admin, "CreateQueue", sqstest.Request{"QueueName": "app-signed"})

	token := strings.TrimPrefix(bearer.authorization, "Bearer ")
	send := func(key *sqstest.Key, skew time.Duration) *http.Request {
		return signedSend(t, admin.Endpoint, key, body, time.Now().Add(skew))
	}
	withHeader := func(r *http.Request, name, value string) *http.Request {
		r.Header.Set(name, value)
		return r
	}
	accepted := 0
	for _, http2 := range []bool{false, true} {
		plain := p.sqsClient(newLogin(t, p.security.ClientTLS(t, ""), http2), nil)
		certified := p.sqsClient(newLogin(t, p.security.ClientTLS(t, "signer"), http2), nil)
		forged := signedSend(t, admin.Endpoint, nil, strings.Replace(body, "genuine", "changed", 1), time.Time{})
		forged.Header = send(key, 0).Header
		_, err := plain.Do(send(nil, 0))
		wantSQSError(t, "no signature", err, 403, "MissingAuthenticationToken")

		// The certificate would permit each of these, but a header takes precedence.
		for _, c := range []struct {
			what    string
			request *http.Request
			code    string
		}{
			{"changed body", forged, "SignatureDoesNotMatch"},
			{"changed target", withHeader(send(key, 0), "X-Amz-Target", "AmazonSQS.GetQueueAttributes"), "SignatureDoesNotMatch"},
			{"old date", send(key, -16*time.Minute), "SignatureDoesNotMatch"},
			{"future date", send(key, 20*time.Minute), "SignatureDoesNotMatch"},
			{"wrong secret", send(&sqstest.Key{AccessKeyID: key.AccessKeyID, SecretAccessKey: revoked.SecretAccessKey}, 0), "SignatureDoesNotMatch"},
			{"expired key", send(expired, 0), "InvalidClientTokenId"},
			{"revoked key", send(revoked, 0), "InvalidClientTokenId"},
			{"token as access key", send(&sqstest.Key{AccessKeyID: token, SecretAccessKey: token}, 0), "InvalidClientTokenId"},
			{"bearer token", withHeader(send(nil, 0), "Authorization", bearer.authorization), "IncompleteSignature"},
			{"unsigned payload", withHeader(send(key, 0), "X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD"), "IncompleteSignature"},
			{"another user's key", send(readerKey, 0), "AccessDenied"},
		} {
			_, err := certified.Do(c.request)
			wantSQSError(t, c.what, err, 403, c.code)
			fmt.Fprintln(&p.responses, err)
		}

		atQueueURL := signedSend(t, admin.Endpoint+"/000000000000/app-signed", key, body, time.Now())
		withSessionToken := withHeader(send(key, -10*time.Minute), "X-Amz-Security-Token", "ignored")
		_, errAtURL := plain.Do(atQueueURL)
		_, errWithToken := plain.Do(withSessionToken)
		_, errUnsigned := certified.Do(send(nil, 0))
		if err := errors.Join(errAtURL, errWithToken, errUnsigned); err != nil {
			t.Fatal(err)
		}
		accepted += 3
	}

	admin.Key.Region = "eu-north-7"
	attributes := mustCall(t, admin, "GetQueueAttributes", sqstest.Request{"QueueUrl": "app-signed", "AttributeNames": []string{"All"}}).Attributes
	if got := attributes["ApproximateNumberOfMessages"]; got != fmt.Sprint(accepted) {
		t.Errorf("the queue has %s messages, want %d", got, accepted)
	}
	if arn := attributes["QueueArn"]; arn != "arn:aws:sqs:eu-north-7:000000000000:app-signed" {
		t.Errorf("the ARN is %s", arn)
	}
	for _, part := range []string{key.AccessKeyID, key.SecretAccessKey} {
		p.await(t, 401, p.anonymous.with("Bearer "+part), "GET /v1/whoami")
	}
	harness.Eventually(t, probeTimeout, "the audit log to name the revoked key", func() bool {
		return slices.ContainsFunc(strings.Split(p.brokers[0].Log(), "\n"), func(line string) bool {
			return strings.Contains(line, "login failed") && strings.Contains(line, revoked.ID)
		})
	})

	// The body never arrives.
	stalled := send(revoked, 0)
	pending, unblock := io.Pipe()
	defer unblock.Close()
	stalled.Body, stalled.GetBody = pending, nil
	_, err := admin.Do(stalled)
	wantSQSError(t, "before the body", err, 403, "InvalidClientTokenId")
}

func (p *probe) testSQSAnonymous(t *testing.T) {
	mustCall(t, p.sqsClient(p.anonymous, p.sqsKey(t, "admin", "1h")), "CreateQueue", sqstest.Request{"QueueName": "app-open"})
	acl := core.ACL{Principal: core.Anonymous, Resource: core.ResourceTopic, Name: "app-open", Operation: core.OpWrite}
	p.grant(t, acl.Principal, acl)
	defer p.manage(t, "POST /v1/acls/remove", map[string][]core.ACL{"acls": {acl}})

	unsigned := p.sqsClient(p.anonymous, nil)
	message := sqstest.Request{"QueueUrl": "app-open", "MessageBody": "m"}
	mustCall(t, unsigned, "SendMessage", message)
	_, err := unsigned.Call(t.Context(), "ReceiveMessage", sqstest.Request{"QueueUrl": "app-open"})
	wantSQSError(t, "receive", err, 403, "AccessDenied")
	_, err = p.sqsClient(p.anonymous, &sqstest.Key{AccessKeyID: "test"}).Call(t.Context(), "SendMessage", message)
	wantSQSError(t, "a placeholder key", err, 403, "InvalidClientTokenId")
}

// testSQSMoveTask starts a task as a user who may not write to the queue that a letter came from.
func (p *probe) testSQSMoveTask(t *testing.T) {
	type request = sqstest.Request
	const dead = "arn:aws:sqs:us-east-1:000000000000:app-moved-dead"
	admin := p.sqsClient(p.anonymous, p.sqsKey(t, "admin", "1h"))
	mustCall(t, admin, "CreateQueue", request{"QueueName": "app-moved-dead"})
	redrive := request{"RedrivePolicy": `{"deadLetterTargetArn":"` + dead + `","maxReceiveCount":1}`}
	mustCall(t, admin, "CreateQueue", request{"QueueName": "app-moved", "Attributes": redrive})
	mustCall(t, admin, "SendMessage", request{"QueueUrl": "app-moved", "MessageBody": "m"})
	peek := func(queue string) int {
		return len(mustCall(t, admin, "ReceiveMessage", request{"QueueUrl": queue, "VisibilityTimeout": 0}).Messages)
	}
	isDead := func() bool { return peek("app-moved") == 0 && peek("app-moved-dead") == 1 }
	harness.Eventually(t, probeTimeout, "the dead letter", isDead)

	reader := p.sqsUser(t, onApp(core.ResourceTopic, core.OpRead), onApp(core.ResourceGroup, core.OpRead))
	mustCall(t, reader, "StartMessageMoveTask", request{"SourceArn": dead})
	harness.Eventually(t, probeTimeout, "the task to be denied", func() bool {
		return strings.Contains(mustCall(t, reader, "ListMessageMoveTasks", request{"SourceArn": dead}).Results[0].FailureReason, "write")
	})
	if !isDead() {
		t.Error("the message has left the dead-letter queue")
	}

	// Deleting a user ends their task, even if everybody has its permissions.
	forAll := map[string][]core.ACL{"acls": {onApp(core.ResourceTopic, core.OpAll), onApp(core.ResourceGroup, core.OpRead)}}
	for i := range forAll["acls"] {
		forAll["acls"][i].Principal = core.AnyPrincipal
	}
	p.manage(t, "POST /v1/acls", forAll)
	defer p.manage(t, "POST /v1/acls/remove", forAll)
	entries := make([]request, 10)
	for i := range entries {
		entries[i] = request{"Id": fmt.Sprint(i), "MessageBody": "m"}
	}
	for range 10 {
		mustCall(t, admin, "SendMessageBatch", request{"QueueUrl": "app-moved-dead", "Entries": entries})
	}
	name, _ := p.user(t)
	slowMove := request{"SourceArn": dead, "DestinationArn": strings.TrimSuffix(dead, "-dead"), "MaxNumberOfMessagesPerSecond": 1}
	mustCall(t, p.sqsClient(p.anonymous, p.sqsKey(t, name, "1h")), "StartMessageMoveTask", slowMove)
	p.manage(t, "DELETE /v1/users/"+name, nil)
	harness.Eventually(t, probeTimeout, "the deleted user's task to fail", func() bool {
		return strings.Contains(mustCall(t, admin, "ListMessageMoveTasks", request{"SourceArn": dead}).Results[0].FailureReason, "no account")
	})
}

func (p *probe) testSQSConnectionQuota(t *testing.T) {
	p.manage(t, "PUT /v1/users/single", map[string]string{"password": "unused"})
	p.manage(t, "PUT /v1/quotas", core.Quota{Principal: "User:single", Connections: 1})
	key := p.sqsKey(t, "single", "1h")
	connect := func(key *sqstest.Key) *sqstest.Client {
		return p.sqsClient(newLogin(t, p.security.ClientTLS(t, ""), true), key)
	}

	// HTTP/2 keeps this connection open. It must not count, since it has only the access key.
	_, err := connect(&sqstest.Key{AccessKeyID: key.AccessKeyID}).Call(t.Context(), "ListQueues", sqstest.Request{})
	wantSQSError(t, "without the secret", err, 403, "SignatureDoesNotMatch")
	mustCall(t, connect(key), "ListQueues", sqstest.Request{})
	_, err = connect(key).Call(t.Context(), "ListQueues", sqstest.Request{})
	wantSQSError(t, "a second connection", err, 503, "ServiceUnavailable")
}

// checkSQSUnavailable checks that a broker without current accounts denies nobody, so that SDKs retry.
func checkSQSUnavailable(t *testing.T, b *harness.Broker) {
	t.Helper()
	const body = `{"QueueUrl":"jobs","MessageBody":"m"}`
	for _, key := range []*sqstest.Key{nil, {AccessKeyID: "SK" + strings.Repeat("A", 42)}} {
		var header []string
		for name, values := range signedSend(t, "https://"+b.Addr(harness.AdminPort), key, body, time.Now()).Header {
			header = append(header, name, values[0])
		}
		if key == nil {
			header = append(header, "Authorization", "") // instead of the harness's login
		}
		r := b.Must(t, 503, "POST", harness.AdminPort, "/", body, header...)
		if !strings.Contains(r.Body, "#ServiceUnavailable") || !strings.Contains(r.Body, "ACLs") {
			t.Errorf("with the key %v: %s", key, r.Body)
		}
	}
}

// testSQSRevocation revokes a key under a long poll on each broker. A poll that went on would succeed.
func (p *probe) testSQSRevocation(t *testing.T) {
	worker := p.sqsUser(t, onApp(core.ResourceTopic, core.OpAll), onApp(core.ResourceGroup, core.OpAll))
	mustCall(t, worker, "CreateQueue", sqstest.Request{"QueueName": "app-polled"})
	var polls sync.WaitGroup
	defer polls.Wait()
	for _, b := range p.brokers {
		c := *worker
		c.Endpoint = "https://" + b.Addr(harness.AdminPort)
		harness.Eventually(t, probeTimeout, "the broker to know the key and the queue", func() bool {
			_, err := c.Call(t.Context(), "ReceiveMessage", sqstest.Request{"QueueUrl": "app-polled"})
			return err == nil
		})
		polls.Go(func() {
			_, err := c.Call(t.Context(), "ReceiveMessage", sqstest.Request{"QueueUrl": "app-polled", "WaitTimeSeconds": 20})
			wantSQSError(t, "the poll at "+b.Host, err, 403, "InvalidClientTokenId")
		})
		harness.Eventually(t, probeTimeout, "the poll to run", func() bool {
			return b.Metric(t, "skein_http_requests_running") >= 2 // with the scrape
		})
	}
	p.manage(t, "DELETE /v1/tokens/"+worker.Key.ID, nil)
	revoked := time.Now()
	polls.Wait()
	t.Logf("all polls ended %v after the revocation", time.Since(revoked))
}

// testSQSPermissions calls each operation with the ACLs that it needs, and without each of them.
func (p *probe) testSQSPermissions(t *testing.T) {
	const queue = "app-acl"
	topic := func(op core.Operation) core.ACL { return onApp(core.ResourceTopic, op) }
	group := func(op core.Operation) core.ACL { return onApp(core.ResourceGroup, op) }
	describe := topic(core.OpDescribe)
	admin := p.sqsClient(p.anonymous, p.sqsKey(t, "admin", "1h"))
	mustCall(t, admin, "CreateQueue", sqstest.Request{"QueueName": queue})
	mustCall(t, admin, "CreateQueue", sqstest.Request{"QueueName": "app-acl-dead"})
	mustCall(t, admin, "CreateQueue", sqstest.Request{"QueueName": "hidden-queue"})
	receipt := func() string {
		mustCall(t, admin, "SendMessage", sqstest.Request{"QueueUrl": queue, "MessageBody": "m"})
		received := mustCall(t, admin, "ReceiveMessage", sqstest.Request{"QueueUrl": queue, "WaitTimeSeconds": 15, "VisibilityTimeout": 3600})
		if len(received.Messages) == 0 {
			t.Fatal("no message")
		}
		return received.Messages[0].ReceiptHandle
	}
	type request = sqstest.Request
	batch := func(entry request) request {
		entry["Id"] = "a"
		return request{"Entries": []request{entry}}
	}
	attribute := func(name, value string) request { return request{"Attributes": request{name: value}} }
	const arn = "arn:aws:sqs:us-east-1:000000000000:" + queue
	const redrive = `{"deadLetterTargetArn":"arn:aws:sqs:us-east-1:000000000000:app-acl-dead","maxReceiveCount":5}`

	name, _ := p.user(t)
	client := p.sqsClient(p.anonymous, p.sqsKey(t, name, "1h"))
	// callWith returns the error code of the request or of its entry.
	callWith := func(acls []core.ACL, operation string, r request) string {
		for i := range acls {
			acls[i].Principal = "User:" + name
		}
		if len(acls) > 0 {
			p.manage(t, "POST /v1/acls", map[string][]core.ACL{"acls": acls})
			defer p.manage(t, "POST /v1/acls/remove", map[string][]core.ACL{"acls": acls})
		}
		response, err := client.Call(t.Context(), operation, r)
		switch {
		case err != nil:
			return err.Error()
		case len(response.Failed) > 0:
			return "entry " + response.Failed[0].Code
		}
		return ""
	}

	for _, c := range []struct {
		operation string
		request   request
		needs     []core.ACL
	}{
		{"GetQueueUrl", request{"QueueName": queue}, []core.ACL{describe}},
		{"GetQueueAttributes", request{"AttributeNames": []string{"All"}}, []core.ACL{describe}},
		{"ListDeadLetterSourceQueues", request{}, []core.ACL{describe}},
		{"ChangeMessageVisibility", request{"ReceiptHandle": receipt(), "VisibilityTimeout": 600}, []core.ACL{describe, group(core.OpRead)}},
		{"ChangeMessageVisibilityBatch", batch(request{"ReceiptHandle": receipt(), "VisibilityTimeout": 600}), []core.ACL{describe, group(core.OpRead)}},
		{"DeleteMessage", request{"ReceiptHandle": receipt()}, []core.ACL{describe, group(core.OpRead)}},
		{"DeleteMessageBatch", batch(request{"ReceiptHandle": receipt()}), []core.ACL{describe, group(core.OpRead)}},
		{"SendMessage", request{"MessageBody": "m"}, []core.ACL{topic(core.OpWrite)}},
		{"SendMessageBatch", batch(request{"MessageBody": "m"}), []core.ACL{topic(core.OpWrite)}},
		{"ReceiveMessage", request{}, []core.ACL{topic(core.OpRead), group(core.OpRead)}},
		{"PurgeQueue", request{}, []core.ACL{topic(core.OpRead), group(core.OpRead)}},
		{"TagQueue", request{"Tags": request{"k": "v"}}, []core.ACL{describe, group(core.OpAlter)}},
		{"ListQueueTags", request{}, []core.ACL{describe, group(core.OpDescribe)}},
		{"UntagQueue", request{"TagKeys": []string{"k"}}, []core.ACL{describe, group(core.OpAlter)}},
		{"SetQueueAttributes", attribute("VisibilityTimeout", "60"), []core.ACL{describe, group(core.OpAlter)}},
		{"SetQueueAttributes", attribute("MessageRetentionPeriod", "3600"), []core.ACL{topic(core.OpAlter), group(core.OpAlter)}},
		{"SetQueueAttributes", attribute("RedrivePolicy", redrive), []core.ACL{topic(core.OpRead), topic(core.OpWrite), group(core.OpAlter)}},
		{"ListMessageMoveTasks", request{"SourceArn": arn + "-dead"}, []core.ACL{describe, group(core.OpDescribe)}},
		{"StartMessageMoveTask", request{"SourceArn": arn + "-dead", "DestinationArn": arn}, []core.ACL{topic(core.OpRead), topic(core.OpWrite), group(core.OpRead)}},
		{"CreateQueue", request{"QueueName": queue}, []core.ACL{describe}}, // it exists
		{"DeleteQueue", request{}, []core.ACL{topic(core.OpDelete), group(core.OpDelete)}},
		{"CreateQueue", request{"QueueName": "app-acl-new"}, []core.ACL{topic(core.OpCreate), topic(core.OpRead), group(core.OpAlter)}},
	} {
		c.request["QueueUrl"] = queue
		for i, missing := range c.needs {
			acls := slices.Clone(c.needs)
			acls[i].Operation = core.OpDescribe // the next weaker permission
			if missing.Operation == core.OpDescribe {
				acls = slices.Delete(acls, i, i+1)
			}
			if got := callWith(acls, c.operation, c.request); !strings.Contains(got, "AccessDenied") {
				t.Errorf("%s without %s on the %s: got %q, want AccessDenied", c.operation, missing.Operation, missing.Resource, got)
			}
			if c.request["QueueName"] == "app-acl-new" { // a denied creation leaves nothing
				p.expect(t, 404, p.admin, p.brokers[0].Addr(harness.AdminPort), "GET /v1/topics/app-acl-new", "")
			}
		}
		if got := callWith(c.needs, c.operation, c.request); got != "" {
			t.Errorf("%s with its permissions: %s", c.operation, got)
		}
	}

	if urls := mustCall(t, client, "ListQueues", request{}).QueueURLs; len(urls) > 0 {
		t.Errorf("a user without ACLs sees %v", urls)
	}
	p.grant(t, "User:"+name, describe)
	if urls := fmt.Sprint(mustCall(t, client, "ListQueues", request{}).QueueURLs); !strings.Contains(urls, "app-acl-dead") || strings.Contains(urls, "hidden") {
		t.Errorf("a user with describe sees %s", urls)
	}
	for _, hidden := range []string{"hidden-queue", "hidden-and-missing"} {
		_, err := client.Call(t.Context(), "GetQueueUrl", request{"QueueName": hidden})
		wantSQSError(t, hidden, err, 403, "AccessDenied")
	}
}

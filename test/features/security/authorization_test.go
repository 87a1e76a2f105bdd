//go:build cluster

package security

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
)

// aclUser sends requests as one user through one broker.
type aclUser struct {
	t      *testing.T
	broker *harness.Broker
	name   string
}

const aclPassword = "correct-horse-battery"

func (u aclUser) url(path string) string {
	return "http://" + u.name + ":" + aclPassword + "@" + u.broker.Addr(harness.AdminPort) + path
}

func (u aclUser) open(request, body string, header ...string) *http.Response {
	u.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	r, err := http.NewRequestWithContext(u.t.Context(), method, u.url(path), strings.NewReader(body))
	u.check(err)
	r.Header.Set("Content-Type", "application/json")
	if !strings.Contains(path, "/stream") {
		r.Header.Set("Accept", "application/json, */*")
	}
	for pair := range slices.Chunk(header, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	resp, err := (&http.Client{Timeout: 20 * time.Second}).Do(r)
	u.check(err)
	return resp
}

func (u aclUser) read(resp *http.Response) string {
	u.t.Helper()
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	u.check(err)
	return string(body)
}

func (u aclUser) expect(status int, request, body string, header ...string) string {
	u.t.Helper()
	resp := u.open(request, body, header...)
	text := u.read(resp)
	if resp.StatusCode != status {
		u.t.Fatalf("%s as %s: got %d %.300s, want %d", request, u.name, resp.StatusCode, text, status)
	}
	return text
}

func (u aclUser) check(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

func (u aclUser) client(via client.Via) *client.Client {
	c, err := client.New(client.Config{Servers: []string{u.broker.URL(harness.AdminPort, "")}, Via: via, User: u.name, Password: aclPassword})
	u.check(err)
	u.t.Cleanup(func() { _ = c.Close() })
	return c
}

// aclBody encodes grants such as "read topic orders".
func aclBody(user string, grants ...string) string {
	var acls []string
	for _, grant := range grants {
		f := strings.Fields(grant)
		acls = append(acls, fmt.Sprintf(`{"principal":"User:%s","operation":%q,"resource":%q,"name":%q}`, user, f[0], f[1], f[2]))
	}
	return `{"acls":[` + strings.Join(acls, ",") + "]}"
}

func TestAuthorizationThroughANonLeader(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte(aclPassword), 0o600); err != nil {
		t.Fatal(err)
	}
	cluster := harness.StartCluster(t, harness.ClusterOptions{
		Stopped: true, Env: map[string]string{"SKEIN_AUTH": "required", "SKEIN_ADMIN_PASSWORD_FILE": file},
	})
	cluster.StartAll(t)
	for _, b := range cluster.Live() {
		if err := b.WaitReady(time.Minute); err != nil {
			t.Fatal(err)
		}
	}
	root := aclUser{t, cluster.Broker(0), "admin"}
	for _, name := range []string{"orders", "payroll", "bulk"} {
		root.expect(201, "POST /v1/topics", `{"name":"`+name+`","partitions":1}`)
	}
	var topic struct{ Logs []struct{ Leader int } } // one broker leads all single-partition topics
	root.check(json.Unmarshal([]byte(root.expect(200, "GET /v1/topics/orders", "")), &topic))
	leader, follower := cluster.Broker(topic.Logs[0].Leader), cluster.Broker((topic.Logs[0].Leader+1)%3)
	admin := func(t *testing.T) aclUser { return aclUser{t, follower, "admin"} }
	user := func(t *testing.T, name string, grants ...string) aclUser {
		admin(t).expect(204, "PUT /v1/users/"+name, `{"password":"`+aclPassword+`"}`)
		admin(t).expect(204, "POST /v1/acls", aclBody(name, grants...))
		return aclUser{t, follower, name}
	}
	const produce, register = "POST /v1/topic/orders/messages", "PUT /v1/consumer/register?"

	t.Run("Go client with minimal permissions", func(t *testing.T) {
		writer, reader := user(t, "writer", "write topic orders"), user(t, "reader", "read topic orders", "read group app")
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		for i, via := range []client.Via{client.Through, client.Direct} {
			p, err := writer.client(via).Producer(client.ProducerConfig{})
			writer.check(err)
			_, err = p.Send(ctx, client.Record{Topic: "orders", Value: []byte("1")})
			writer.check(errors.Join(err, p.Close(ctx)))
			c, err := reader.client(via).Consumer(client.ConsumerConfig{Group: "app", Topics: []string{"orders"}, StartAt: client.Earliest})
			reader.check(err)
			records, err := c.Poll(ctx, 1)
			if err != nil || len(records) != 1 || records[0].Offset != int64(i) {
				t.Fatalf("got %v, %v; want offset %d", records, err, i)
			}
			reader.check(errors.Join(c.Commit(ctx, records...), c.Close(ctx)))
		}
		reader.expect(403, produce, "1")
	})

	t.Run("auto-creation", func(t *testing.T) {
		u := user(t, "creator", "write topic a", "write topic b", "create topic b")
		u.expect(403, "POST /v1/topic/a/messages", "1")
		u.expect(403, "PUT /v1/topics/a", "")
		u.expect(404, "GET /v1/topics/a", "")
		u.expect(200, "POST /v1/topic/b/messages", "1")
		u.expect(403, "GET /v1/topics/missing", "")
	})

	t.Run("deduplication is per principal", func(t *testing.T) {
		users := []aclUser{user(t, "p1", "write topic orders"), user(t, "p2", "write topic orders")}
		batch := func(producer int64) string {
			return string(harness.Batch{Made: time.Now().UnixMilli(), Producer: producer, Records: make([]harness.KeyValue, 1)}.Encode())
		}
		const batches = "application/vnd.skein.recordbatch"
		for _, r := range [][]string{
			{"1", "Idempotency-Key", "k"}, {batch(7), "Content-Type", batches}, {batch(0), "Content-Type", batches, "Idempotency-Key", "b"},
		} {
			for _, u := range users {
				for _, want := range []string{"", "true"} {
					resp := u.open(produce+"?partition=0", r[0], r[1:]...)
					if body, got := u.read(resp), resp.Header.Get("Skein-Duplicate"); resp.StatusCode != 200 || got != want {
						t.Errorf("%s with %v: got duplicate=%q, want %q: %s", u.name, r[1:], got, want, body)
					}
					u.broker = leader
				}
			}
		}
	})

	t.Run("transactions", func(t *testing.T) {
		const path, record = "POST /v1/transactions", `{"topic":"tx-out","partition":0,"value":1}`
		admin(t).expect(200, path, record+`{"topic":"tx-in","value":1}`)
		u := user(t, "processor", "read topic tx-in", "read group tx", "write topic tx-out", "write topic tx-absent")
		thief := user(t, "thief", "read topic tx-in", "read group tx", "write topic tx-out")
		u.expect(200, register+"consumerId=tx&group=tx&topic=tx-in", "")
		poll := u.open("POST /v1/consumer/poll?consumerId=tx&wait=20s", "")
		u.read(poll)
		ack := path + "?consumerId=tx&ack=" + poll.Header.Get("Skein-Poll-Id")
		u.expect(403, ack, record+`{"topic":"payroll","value":1}`)
		u.expect(403, ack, record+`{"topic":"tx-absent","value":1}`)
		user(t, "groupless", "write topic tx-out").expect(403, ack, record)
		thief.expect(409, ack, record)
		if body := u.read(u.open(ack, record)); !strings.Contains(body, `"offset":1}`) {
			t.Errorf("the second record of the topic: %s", body)
		}
		thief.expect(409, ack, record)
	})

	t.Run("consumer ids are private", func(t *testing.T) {
		owner, other := user(t, "owner", "read topic orders", "read group g"), user(t, "other", "read topic orders", "read group g")
		owner.expect(200, register+"consumerId=c&group=g&topic=orders&from=latest", "")
		for _, other.broker = range cluster.Live() {
			other.expect(400, register+"consumerId=c&group=g&topic=orders", "")
			other.expect(400, register, `{"id":"c","group":"g","topics":["orders"]}`)
			other.expect(400, "GET /v1/topic/orders/stream?group=g&consumerId=c", "")
			for _, op := range []string{"poll", "commit", "nack", "heartbeat"} {
				other.expect(409, "POST /v1/consumer/"+op+"?consumerId=c", "")
			}
			other.read(other.open("POST /v1/consumer/goodbye?consumerId=c", ""))
		}
		owner.expect(204, "POST /v1/consumer/poll?consumerId=c&wait=300ms", "") // parks a poll at the leader
		admin(t).expect(200, produce, "1")
		poll := owner.open("POST /v1/consumer/poll?consumerId=c&wait=10s", "")
		if body := owner.read(poll); poll.StatusCode != 200 {
			t.Fatalf("poll: %s: %s", poll.Status, body)
		}
		owner.expect(204, "POST /v1/consumer/nack?consumerId=c&ack="+poll.Header.Get("Skein-Poll-Id"), "")
	})

	t.Run("group administration", func(t *testing.T) {
		u := user(t, "operator", "all group mixed", "all group empty", "all topic orders", "write topic absent", "write topic shared")
		admin(t).expect(200, register+"consumerId=m&group=mixed&topic=orders&topic=payroll", "")
		admin(t).expect(200, register+"consumerId=p&group=payroll&topic=orders", "")
		for _, path := range []string{"topics", "groups", "groups/mixed"} {
			if body := u.expect(200, "GET /v1/"+path, ""); strings.Contains(body, "payroll") || !strings.Contains(body, "orders") {
				t.Errorf("%s: %s", path, body)
			}
		}
		u.expect(403, register+"consumerId=n&group=mixed&topic=orders&topic=payroll", "")
		u.expect(403, "POST /v1/groups/mixed/seek", `{"topic":"payroll","to":"earliest"}`)
		u.expect(403, "POST /v1/groups/mixed/redeliver", `{"topic":"payroll","partition":0,"offset":0}`)
		u.expect(403, "PATCH /v1/groups/mixed/config", `{"deadLetterTopic":"orders"}`)
		u.expect(403, "PATCH /v1/groups/empty/config", `{"deadLetterTopic":"payroll"}`)
		u.expect(403, "PATCH /v1/groups/empty/config", `{"deadLetterTopic":"absent"}`)
		admin(t).expect(201, "POST /v1/topics", `{"name":"shared"}`)
		u.expect(403, "PATCH /v1/groups/empty/config", `{"deadLetterTopic":"shared"}`) // it would stop expiring
		admin(t).expect(200, "PATCH /v1/topics/shared", `{"config":{"retentionMs":"30d"}}`)
		u.expect(200, "PATCH /v1/groups/empty/config", `{"deadLetterTopic":"shared"}`)
		u.expect(200, "PATCH /v1/groups/empty/config", `{"deadLetterTopic":"orders"}`)
	})

	t.Run("revocation", func(t *testing.T) {
		u := user(t, "leaver", "read topic orders", "read group *")
		u.expect(200, register+"consumerId=l&group=polled&topic=orders&from=latest", "")
		streams := []*http.Response{u.open("GET /v1/topic/orders/stream", ""), u.open("GET /v1/topic/orders/stream?group=streamed&consumerId=s&from=latest", "")}
		admin(t).expect(200, produce, "1")
		for _, s := range streams {
			for lines := bufio.NewScanner(s.Body); !strings.Contains(lines.Text(), `"offset":`); {
				if !lines.Scan() {
					t.Fatalf("stream ended without a record: %s, %v", s.Status, lines.Err())
				}
			}
		}
		poll := u.open("POST /v1/consumer/poll?consumerId=l&wait=10s", "")
		if body := u.read(poll); poll.StatusCode != 200 {
			t.Fatalf("poll: %s: %s", poll.Status, body)
		}
		u.expect(204, "POST /v1/consumer/commit?consumerId=l&ack="+poll.Header.Get("Skein-Poll-Id"), "")
		revoke := time.AfterFunc(200*time.Millisecond, func() { // during the next poll
			resp, err := http.Post(root.url("/v1/acls/remove"), "application/json", strings.NewReader(aclBody("leaver", "read topic orders")))
			if err == nil {
				resp.Body.Close()
			}
		})
		defer revoke.Stop()
		for _, op := range []string{"poll?wait=30s&", "commit?", "nack?", "heartbeat?"} {
			u.expect(403, "POST /v1/consumer/"+op+"consumerId=l", "")
		}
		for _, s := range streams {
			if rest := u.read(s); !strings.Contains(rest, "permission denied") {
				t.Errorf("stream ended with %q", rest)
			}
		}
	})

	t.Run("quotas", func(t *testing.T) {
		u := user(t, "limited", "all topic bulk")
		admin(t).expect(204, "PUT /v1/quotas", `{"principal":"User:limited","produceBytesPerSecond":10,"fetchBytesPerSecond":10}`)
		for _, u.broker = range []*harness.Broker{follower, leader} { // the leader did not charge what was proxied
			for _, status := range []int{200, 429} {
				u.expect(status, "POST /v1/topic/bulk/messages", strings.Repeat("1", 5000))
				u.expect(status, "GET /v1/topic/bulk/partitions/0/records?last=1", "")
			}
		}
	})

	t.Run("Go client outlasts throttling", func(t *testing.T) {
		u := user(t, "patient", "write topic bulk")
		admin(t).expect(204, "PUT /v1/quotas", `{"principal":"User:patient","produceBytesPerSecond":2000000}`)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		p, err := u.client(client.Through).Producer(client.ProducerConfig{})
		u.check(err)
		records, random := make([]client.Record, 40), rand.NewChaCha8([32]byte{})
		for i := range records {
			records[i] = client.Record{Topic: "bulk", Value: make([]byte, 100_000)}
			_, _ = random.Read(records[i].Value)
		}
		_, err = p.Send(ctx, records...)
		u.check(errors.Join(err, p.Close(ctx)))
	})

	for _, b := range cluster.Live() {
		if log := b.Log(); strings.Contains(log, aclPassword) || strings.Contains(log, "ANONYMOUS") {
			t.Errorf("%s logged a password, or a proxied request lost its principal", b.Host)
		}
	}
	if !strings.Contains(follower.Log(), "put-user") {
		t.Error("the audit log lacks the creation of users")
	}
}

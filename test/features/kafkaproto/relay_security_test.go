//go:build cluster

package kafkaproto

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// rawRelayed is one connection to broker 0. Its requests must not have flexible versions.
type rawRelayed struct {
	t  *testing.T
	nc net.Conn
}

func (c rawRelayed) send(req kmsg.Request) {
	must(c.nc.Write(kmsg.NewRequestFormatter().AppendRequest(nil, req, 1)))(c.t)
}

func (c rawRelayed) call(req kmsg.Request) kmsg.Response {
	c.t.Helper()
	c.send(req)
	resp := req.ResponseKind()
	if !readResponse(c.nc, resp) {
		c.t.Fatalf("no response to %s", kmsg.NameForKey(req.Key()))
	}
	return resp
}

func (c rawRelayed) logIn(token string) {
	c.t.Helper()
	c.call(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "OAUTHBEARER"})
	resp := c.call(&kmsg.SASLAuthenticateRequest{Version: 1, SASLAuthBytes: []byte("n,,\x01auth=Bearer " + token + "\x01\x01")})
	if resp := resp.(*kmsg.SASLAuthenticateResponse); resp.ErrorCode != 0 || resp.SessionLifetimeMillis == 0 {
		c.t.Fatalf("login: %+v", resp)
	}
}

func fetchOf(topic string, partition int32, offset int64, wait time.Duration) *kmsg.FetchRequest {
	return &kmsg.FetchRequest{Version: 6, ReplicaID: -1, MinBytes: 1, MaxBytes: 1 << 20, MaxWaitMillis: int32(wait.Milliseconds()), Topics: []kmsg.FetchRequestTopic{{
		Topic: topic, Partitions: []kmsg.FetchRequestTopicPartition{{Partition: partition, FetchOffset: offset, PartitionMaxBytes: 1 << 20}},
	}}}
}

// awaitCode waits until the leader of each partition responds to a fetch with a code.
func (c rawRelayed) awaitCode(topic string, want int16) {
	c.t.Helper()
	for p := range int32(relayedPartitions) {
		harness.Eventually(c.t, time.Minute, fmt.Sprintf("code %d from %s/%d", want, topic, p), func() bool {
			return c.call(fetchOf(topic, p, 0, 0)).(*kmsg.FetchResponse).Topics[0].Partitions[0].ErrorCode == want
		})
	}
}

func TestRelayAppliesAccounts(t *testing.T) {
	t.Parallel()
	r := startRelayed(t, harness.ClusterOptions{Security: harness.NewSecurity(t)})
	b, password := r.Broker(0), "a password for the shop"
	change := func(method, path, body string) {
		t.Helper()
		b.Must(t, http.StatusNoContent, method, harness.AdminPort, path, body, "Content-Type", "application/json")
	}
	b.CreateTopic(t, "denied", relayedPartitions, "")
	change("PUT", "/v1/users/shop", fmt.Sprintf(`{"password":%q}`, password))
	change("POST", "/v1/acls", `{"acls":[{"principal":"User:shop","resource":"topic","name":"t","operation":"all","host":"127.0.0.0/8"}]}`)
	var tokens [2]struct{ ID, Secret string }
	for i := range tokens {
		resp := b.Must(t, http.StatusCreated, "POST", harness.AdminPort, "/v1/tokens", `{"user":"shop","ttl":"1h"}`, "Content-Type", "application/json")
		must(0, json.Unmarshal([]byte(resp.Body), &tokens[i]))(t)
	}
	connect := func() rawRelayed {
		nc := must(r.dialAs(t.Context(), 0, "localHost:1"))(t)
		t.Cleanup(func() { _ = nc.Close() })
		return rawRelayed{t, nc}
	}
	var remote int32 // a partition whose requests are relayed
	for b.Topic(t, "t").Logs[remote].Leader == 0 {
		remote++
	}

	anonymous := connect()
	if anonymous.send(fetchOf("t", remote, 0, 0)); readResponse(anonymous.nc, new(kmsg.FetchResponse)) {
		t.Error("a client without a login got a response")
	}

	renewed, stale := connect(), connect()
	renewed.logIn(tokens[0].Secret)
	renewed.awaitCode("t", 0)
	renewed.awaitCode("denied", kerr.TopicAuthorizationFailed.Code)
	renewed.logIn(tokens[1].Secret)
	stale.logIn(tokens[0].Secret)
	stale.send(fetchOf("t", remote, 0, time.Hour))
	change("DELETE", "/v1/tokens/"+tokens[0].ID, "")
	_ = stale.nc.SetReadDeadline(time.Now().Add(25 * time.Second)) // less than max-poll-wait
	if _, err := io.ReadAll(stale.nc); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("a long poll outlasted its revoked token")
	}
	renewed.awaitCode("t", 0)

	change("PUT", "/v1/quotas", `{"principal":"User:shop","produceBytesPerSecond":100000}`)
	var throttled throttleHook
	producer := r.client([]int{0}, kgo.SASL(scram.Auth{User: "shop", Pass: password}.AsSha512Mechanism()),
		kgo.WithHooks(&throttled), kgo.ProducerBatchCompression(kgo.NoCompression()))
	harness.Eventually(t, time.Minute, "the leader to throttle the producer", func() bool {
		must(0, producer.ProduceSync(r.context(), &kgo.Record{Partition: remote, Value: make([]byte, 60_000)}).FirstErr())(t)
		return throttled.Load()
	})
}

type throttleHook struct{ atomic.Bool }

func (h *throttleHook) OnBrokerThrottle(kgo.BrokerMetadata, time.Duration, bool) { h.Store(true) }

//go:build cluster

package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

const (
	nginxProducts = 50
	nginxRecords  = 2000
)

// TestBehindNginx runs the README's job through a proxy that accepts responses which the consumer
// never reads. A consumer is killed by closing its connection mid-response and dropping its state.
func TestBehindNginx(t *testing.T) {
	security := harness.NewSecurity(t)
	c := start(t, harness.ClusterOptions{Security: security})
	c.WaitWhole(t, wholeWithin)
	base := c.StartReverseProxy(t, "nginx")
	producer := newNginxClient(t, base, security)
	for product := range nginxProducts {
		var lines strings.Builder
		for n := product; n < nginxRecords; n += nginxProducts {
			fmt.Fprintf(&lines, `{"productId":%d,"units":%d,"note":%q}`+"\n", product, n, strings.Repeat("x", 1000))
		}
		producer.call("POST", fmt.Sprint("/v1/topic/product-stock/messages?partitionKey=", product), lines.String(), "Content-Type", "application/x-ndjson")
	}
	for name, live := range map[string]func(*nginxClient){"poll": (*nginxClient).pollUntilKilled, "stream": (*nginxClient).streamUntilKilled} {
		t.Run(name, func(t *testing.T) {
			consumer := newNginxClient(t, base, security)
			for !consumer.done() {
				live(consumer)
			}
			t.Logf("%d of %d records processed, %d duplicates, %d kills", len(consumer.seen), nginxRecords, consumer.processed-nginxRecords, consumer.kills)
			if consumer.kills < 5 {
				t.Errorf("only %d kills", consumer.kills)
			}
		})
	}
	t.Run("read at receipt", func(t *testing.T) {
		client := newNginxClient(t, base, security)
		for i := range 150 {
			value := fmt.Sprintf(`"value-%d"`, i)
			var receipts []struct{ Partition, Offset int }
			produced := client.call("POST", fmt.Sprintf("/v1/topic/%s/messages?partitionKey=%d", topic, i), value, "Accept", "application/json")
			client.check(json.Unmarshal([]byte(produced.Body), &receipts))
			path := fmt.Sprintf("/v1/topic/%s/partitions/%d/records?offset=%d", topic, receipts[0].Partition, receipts[0].Offset)
			if got := client.call("GET", path, "").Body; !strings.Contains(got, value) {
				t.Errorf("%s: %s, want %s", path, got, value)
			}
		}
	})
}

type stockChange struct{ Units int }

// nginxClient sends requests through the proxy and counts what a consumer has processed.
type nginxClient struct {
	t    *testing.T
	ctx  context.Context
	base string
	rng  *rand.Rand

	transport *http.Transport
	password  string // of admin

	seen             map[stockChange]bool
	processed, kills int
	lastEventID      string
}

func newNginxClient(t *testing.T, base string, security *harness.Security) *nginxClient {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	return &nginxClient{
		t: t, ctx: ctx, base: base, rng: rand.New(rand.NewPCG(1, 2)), seen: map[stockChange]bool{},
		transport: &http.Transport{TLSClientConfig: security.ClientTLS(t, "")}, password: security.AdminPassword,
	}
}

func (c *nginxClient) done() bool { return len(c.seen) == nginxRecords }

func (c *nginxClient) process(change stockChange) {
	c.seen[change] = true
	c.processed++
}

// check ends the test on an error. A skipped record shows as a timeout.
func (c *nginxClient) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatalf("after %d of %d records and %d kills: %v", len(c.seen), nginxRecords, c.kills, err)
	}
}

// open sends a request, again after 503. A 409 only announces a redelivery, so it is not an error.
func (c *nginxClient) open(method, path, body string, header ...string) *http.Response {
	c.t.Helper()
	for {
		req, err := http.NewRequestWithContext(c.ctx, method, c.base+path, strings.NewReader(body))
		c.check(err)
		for i := 0; i < len(header); i += 2 {
			req.Header.Set(header[i], header[i+1])
		}
		req.SetBasicAuth("admin", c.password)
		resp, err := c.transport.RoundTrip(req)
		c.check(err)
		if resp.StatusCode < 300 || resp.StatusCode == http.StatusConflict {
			return resp
		}
		if r := c.finish(resp); r.Status != http.StatusServiceUnavailable {
			c.t.Fatalf("%s %s: %d %s", method, path, r.Status, r.Body)
		}
	}
}

func (c *nginxClient) finish(resp *http.Response) harness.Response {
	c.t.Helper()
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	c.check(err)
	return harness.Response{Status: resp.StatusCode, Header: resp.Header, Body: string(body)}
}

func (c *nginxClient) call(method, path, body string, header ...string) harness.Response {
	c.t.Helper()
	return c.finish(c.open(method, path, body, header...))
}

// pollUntilKilled is one life of a polling consumer. Registering releases open records, so every
// other life continues without it.
func (c *nginxClient) pollUntilKilled() {
	if c.kills%2 == 0 {
		c.call("PUT", "/v1/consumer/register?consumerId=1&group=g1&topic=product-stock", "")
	}
	for ack := "&ack=none"; !c.done(); {
		resp := c.open("POST", "/v1/consumer/poll?consumerId=1&wait=1s&maxRecords=50"+ack, "")
		if resp.StatusCode != http.StatusOK {
			c.finish(resp)
			continue
		}
		if c.rng.IntN(3) == 0 {
			_, err := io.CopyN(io.Discard, resp.Body, 200)
			c.check(err)
			resp.Body.Close()
			c.kills++
			return
		}
		var batches []struct{ Records []struct{ Value stockChange } }
		c.check(json.Unmarshal([]byte(c.finish(resp).Body), &batches))
		for _, batch := range batches {
			for _, record := range batch.Records {
				c.process(record.Value)
			}
		}
		ack = "&ack=" + resp.Header.Get("Skein-Poll-Id")
	}
}

// streamUntilKilled is one life of an SSE consumer. It dies between receiving an event and processing
// it, and reconnects with the id of that event, as a browser would.
func (c *nginxClient) streamUntilKilled() {
	resp := c.open("GET", "/v1/topic/product-stock/stream?consumerId=2&group=g2", "", "Last-Event-ID", c.lastEventID)
	defer resp.Body.Close()
	var data []byte // of the current event
	for lines := bufio.NewScanner(resp.Body); !c.done() && lines.Scan(); {
		switch field, value, _ := strings.Cut(lines.Text(), ": "); field {
		case "data":
			data = []byte(value)
		case "id":
			c.lastEventID = value
			if data == nil {
				continue
			}
			if c.rng.IntN(100) == 0 {
				c.kills++
				return
			}
			var record struct{ Value stockChange }
			c.check(json.Unmarshal(data, &record))
			data = nil
			c.process(record.Value)
			if c.processed%10 == 0 {
				c.call("POST", "/v1/consumer/commit?consumerId=2&ack="+c.lastEventID, "")
			}
		}
	}
}

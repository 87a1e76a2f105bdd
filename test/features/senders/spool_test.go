//go:build integration

package senders

import (
	"compress/zlib"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const spooledBytes = `skein_pool_used{pool="spooled_body_bytes"}`

func compressWith[W io.WriteCloser](newWriter func(io.Writer) W) func(string) string {
	return func(text string) string {
		var b strings.Builder
		z := newWriter(&b)
		_, _ = io.WriteString(z, text)
		_ = z.Close()
		return b.String()
	}
}

func TestSpooledRecordsReadBackUnchanged(t *testing.T) {
	encoder, _ := zstd.NewWriter(nil)
	encodings := []struct {
		name   string
		encode func(string) string
	}{
		{"identity", func(text string) string { return text }},
		{"gzip", compress},
		{"deflate", compressWith(zlib.NewWriter)},
		{"zstd", func(text string) string { return string(encoder.EncodeAll([]byte(text), nil)) }},
		{"snappy", compressWith(snappy.NewBufferedWriter)},
		{"snappy", func(text string) string { return string(snappy.Encode(nil, []byte(text))) }},
	}
	const senders = 36 // of each framing, two with each encoding
	text := randomText(largeBytes + senders)
	var want, bodies []string
	for i := range senders {
		want = append(want, text[i:largeBytes])
		bodies = append(bodies, encodings[i%len(encodings)].encode(want[i]))
	}
	nodetest.Bubble(t, func(t *testing.T) {
		c := startBroker(t)
		var uploads sync.WaitGroup
		for i, body := range bodies {
			framing := []framing{{hasLength: true}, {}, {isHTTP2: true}}[i/len(encodings)%3]
			transport := newTransport(t, c, framing)
			encoding := encodings[i%len(encodings)].name
			uploads.Go(func() {
				outcome := framing.postWith(transport, c.URL(0)+"/v1/topic/logs/messages", body, len(body)/10, func(r *http.Request) {
					if encoding != "identity" { // the fast path takes no such header
						r.Header.Set("Content-Encoding", encoding)
					}
				})
				if outcome != "200 OK" {
					t.Errorf("%s: got %s", encoding, outcome)
				}
			})
		}
		time.Sleep(9500 * time.Millisecond)
		if spooled := c.Broker(0).Metric(spooledBytes); spooled < senders*largeBytes/3 {
			t.Errorf("the file holds only %.0f bytes", spooled)
		}
		if held := c.Broker(0).Metric("skein_produce_held_bytes"); held < largeBytes || held > 4<<20 {
			t.Errorf("the arriving bodies are reported to hold %.0f bytes of the budget", held)
		}
		if _, err := os.Stat(filepath.Join(c.DataDir(0), "data", "spool")); !os.IsNotExist(err) {
			t.Errorf("a crash would leave the file behind: %v", err)
		}
		uploads.Wait()

		var got []string
		for _, record := range c.Broker(0).Stored("logs", 0) {
			got = append(got, string(record.Value))
		}
		if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
			t.Errorf("the %d stored records differ from the %d that were sent", len(got), len(want))
		}
		checkPools(t, c.Broker(0), true)
	})
}

func TestOnlyAuthenticatedSendersUseTheFile(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		c, accounts := startWithAccounts(t, budgetFlag, "--max-request-bytes=2MiB")
		c.Broker(0).Create("logs", 1)
		createQueue(t, c)
		for _, tc := range []struct {
			name     string
			route    route
			account  account
			usesFile bool
		}{
			{name: "anonymous", route: messagesRoute},
			{name: "SQS before its signature is checked", route: sqsRoute, account: accounts[0]},
			{name: "token", route: messagesRoute, account: accounts[0], usesFile: true},
		} {
			w := seededWave{route: tc.route, framing: framings[0], account: tc.account}
			w.wave = wave{senders: 16, size: largeBytes, rate: largeBytes / 10}
			var sending sync.WaitGroup
			sending.Go(func() { sendWave(t, c, w) })
			time.Sleep(9500 * time.Millisecond)
			if spooled := c.Broker(0).Metric(spooledBytes); (spooled > 0) != tc.usesFile {
				t.Errorf("%s: the file holds %.0f bytes", tc.name, spooled)
			}
			sending.Wait()
		}
	})
}

// The disk has space for the records, but hardly any for the file. The sizes are a quarter of the
// defaults, at which the spool's memory still follows the budget.
func TestLoadsAreStoredOnANearlyFullDisk(t *testing.T) {
	integration.Simulation(t)
	const shrink = 4
	for _, load := range []load{
		{name: "shippers", waves: []wave{{senders: 40, size: 900 * kB, rate: 40 * kB}}},
		{name: "proxy", waves: []wave{{senders: 32, size: 900 * kB, rate: 9 * mB}}, isShared: true},
		{name: "more than the spool holds", waves: []wave{{senders: 12, size: 15 * mB, rate: 5 * mB}}},
	} {
		load.route = messagesRoute
		load.shrink = shrink
		t.Run(load.name, func(t *testing.T) {
			nodetest.Bubble(t, func(t *testing.T) {
				c := startForLoad(t, load)
				c.Machine(0).SetFreeSpace(4 << 20)
				time.Sleep(5 * time.Second)
				for _, framing := range framings {
					testLoad(t, c, load, framing)
				}
			})
		})
	}
}

// The body exceeds the three quarters of the pool that one request counts for.
func TestLargestBodyWaitsForTheRestOfTheBudget(t *testing.T) {
	nodetest.Bubble(t, func(t *testing.T) {
		const budget = 6 << 20
		c := nodetest.StartCluster(t, 1, "--memory-budget=6MiB", "--max-request-bytes=6MiB")
		c.Broker(0).Create("logs", 1)
		defer fillPool(t, c, 1)()
		c.API(t).Want(http.StatusOK, "POST "+messagesRoute.path, messagesRoute.body+strings.Repeat(" ", budget-100))
	})
}

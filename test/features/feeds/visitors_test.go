//go:build integration

package feeds

import (
	"bufio"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

const visitsPath = "/v1/topic/visits/stream"

// visit is a stream with a feed token.
type visit struct {
	key    string
	status int

	mu       sync.Mutex
	received []string // each record as KEY/VALUE
}

func (w *world) feedToken(key string) string {
	body, err := json.Marshal(map[string]string{"topic": "visits", "key": key})
	w.must(err)
	return nodetest.Decode[token](w.t, w.do("POST /v1/tokens", string(body))).Secret
}

func (w *world) visit(broker int, key, secret, query string) *visit {
	req, err := http.NewRequestWithContext(w.t.Context(), http.MethodGet, w.URL(broker)+visitsPath+query, nil)
	w.must(err)
	req.Header.Set("Authorization", "Bearer "+secret)
	resp, err := (&http.Transport{DialContext: w.Dial, DisableKeepAlives: true}).RoundTrip(req)
	w.must(err)
	v := &visit{key: key, status: resp.StatusCode}
	w.running.Go(func() {
		defer resp.Body.Close()
		for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
			data, isData := strings.CutPrefix(lines.Text(), "data: ")
			if !isData {
				continue
			}
			var record struct{ Key, Value any }
			if err := json.Unmarshal([]byte(data), &record); err != nil {
				w.report(err)
			}
			if record.Key == nil && record.Value == nil {
				continue // not a record
			}
			v.mu.Lock()
			v.received = append(v.received, fmt.Sprint(record.Key, "/", record.Value))
			v.mu.Unlock()
		}
	})
	return v
}

// textKeys has spellings that the filter "key" confuses with one another.
var textKeys = slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return !utf8.ValidString(key) })

func (w *world) writeToAllKeys(value int) {
	for _, key := range textKeys {
		w.do("POST /v1/topic/visits/messages?partitionKey="+url.QueryEscape(key), fmt.Sprint(value))
	}
}

// awaitVisits requires that each stream has the values from 1 to last of its own key, and nothing else.
func (w *world) awaitVisits(visits []*visit, last int) {
	w.t.Helper()
	time.Sleep(time.Second) // for records that must not arrive
	for _, v := range visits {
		var want []string
		for value := range last {
			want = append(want, fmt.Sprint(v.key, "/", value+1))
		}
		w.await(promptly, func() error {
			v.mu.Lock()
			defer v.mu.Unlock()
			if !slices.Equal(v.received, want) {
				return fmt.Errorf("a stream with status %d has received %q, want %q", v.status, v.received, want)
			}
			return nil
		})
	}
}

// With five brokers, a stream also reads history from partitions that its broker has no copy of.
func TestFeedTokensGiveEachVisitorItsKeyAndItsShare(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, rand.New(rand.NewPCG(*firstSeed, 2)), 5)
		w.do("POST /v1/topics", `{"name":"visits"}`)
		w.writeToAllKeys(1)

		t.Log("a crowd shares a reader at broker 0, and a few read by themselves at broker 1")
		var visits []*visit
		for _, key := range textKeys {
			secret := w.feedToken(key)
			visits = append(visits, w.visit(0, key, secret, "?from=earliest&key=Ann"))
			if len(visits) < sharingStreams {
				visits = append(visits, w.visit(1, key, secret, "?from=earliest"))
			}
		}
		w.awaitVisits(visits, 1)
		w.writeToAllKeys(2)
		w.awaitVisits(visits, 2)

		t.Log("one visitor opens as many streams as it can, each with a new token")
		const limit = 32
		for range limit {
			visits = append(visits, w.visit(2, "ann", w.feedToken("ann"), "?from=earliest"))
		}
		if v := w.visit(2, "ann", w.feedToken("ann"), ""); v.status != http.StatusTooManyRequests {
			t.Errorf("a stream above the limit got %d", v.status)
		}
		visits = append(visits, w.visit(2, "Ann", w.feedToken("Ann"), "?from=earliest"))
		w.writeToAllKeys(3)
		w.awaitVisits(visits, 3)
		if n := w.Broker(2).Metric(`skein_consume_feed_limits_total{limit="streams"}`); n != 1 {
			t.Errorf("%v rejections were counted, want 1", n)
		}
		if w.Broker(2).Metric(`skein_consume_feed_limits_total{limit="reads"}`) == 0 {
			t.Error("no read has waited for its visitor's turn")
		}

		t.Log("a token outlasts a restart, but a broker that cannot check it sends nothing")
		secret := w.feedToken("ann")
		defer w.pauseWrites()()
		w.Start(3)
		w.AwaitSettled()
		w.awaitVisits([]*visit{w.visit(3, "ann", secret, "?from=earliest")}, 3)
		w.Start(4, "--auth=off")
		w.AwaitSettled()
		off := w.api.At(w.URL(4))
		if r := off.Want(http.StatusServiceUnavailable, "GET "+visitsPath, "", "Authorization", "Bearer "+secret); !strings.Contains(r.Body, "feed token") {
			t.Errorf("rejected for another reason: %s", r.Body)
		}
		off.Want(http.StatusConflict, "POST /v1/tokens", `{"topic":"visits","key":"ann"}`, asAdmin...)
	})
}

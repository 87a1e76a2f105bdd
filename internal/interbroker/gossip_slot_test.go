package interbroker

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

const fewStreamIDs = 40

// sleeper handles calls and proxied requests by sleeping for the duration that they name.
func sleeper(g *gossiper) {
	sleep := func(text string) {
		d, _ := time.ParseDuration(text)
		time.Sleep(d)
	}
	g.HandleCall("sleep", func(_ context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
		sleep(string(body))
		return nil, nil
	})
	g.HandleForward(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.RawQuery == "close" {
			w.Header().Set("Connection", "close")
		}
		_ = http.NewResponseController(w).Flush()
		sleep(r.URL.RawQuery)
		_, _ = io.WriteString(w, "done")
	}))
}

// callSleeper and forwardToSleeper send a request to the sleeper of broker 1.
func (n *node) callSleeper(duration string) error {
	_, err := n.Call(context.Background(), 1, "sleep", []byte(duration))
	return err
}

func (n *node) forwardToSleeper(duration string) error {
	resp, err := n.Forward(context.Background(), 1, httptest.NewRequest("GET", "/?"+duration, nil))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.ReadAll(resp.Body)
	return err
}

func (n *node) inboundConnections() int {
	n.accepted.mu.Lock()
	defer n.accepted.mu.Unlock()
	return len(n.accepted.gossip)
}

func TestConnectionsAreReplacedBeforeTheirStreamIDsRunOut(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const ends = 5
		w := newBubbleWorld(t, 2)
		w.faults.memory.Delay(w.hosts[0], w.hosts[1], 20*time.Millisecond)
		nodes := w.startAll(setup{before: sleeper, options: Options{StreamIDs: fewStreamIDs}})
		a, b := nodes[0], nodes[1]
		var requests sync.WaitGroup
		for i := range ends * fewStreamIDs {
			for _, send := range []func(string) error{a.callSleeper, a.forwardToSleeper} {
				requests.Go(func() {
					if err := send("1s"); err != nil { // ten are in flight at each replacement
						t.Errorf("request %d: %v", i, err)
					}
				})
			}
			time.Sleep(100 * time.Millisecond)
		}
		requests.Wait()
		time.Sleep(time.Second)

		if dials := sum(t, a.reg, "skein_peer_connects_total", "gossip", "ok"); dials < 2*ends {
			t.Errorf("%v connections carried all requests", dials)
		}
		if open := b.inboundConnections(); open != 2 {
			t.Errorf("%d connections are open, want 2", open)
		}
		if len(a.events.all()) != 1 || len(b.events.all()) != 1 {
			t.Errorf("callbacks %v and %v, want the first up only", a.events.all(), b.events.all())
		}
	})
}

func TestPeerIsDownIfASpentConnectionCannotBeReplaced(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newBubbleWorld(t, 2)
		a := w.startAll(setup{before: sleeper, options: Options{StreamIDs: fewStreamIDs}})[0]
		w.faults.setRefuse(w.hosts[1], true)
		for i := range fewStreamIDs {
			if err := a.callSleeper("100ms"); err != nil {
				t.Fatalf("call %d: %v", i, err)
			}
		}
		time.Sleep(w.cfg.FailureTimeout)
		if a.IsHostUp(1) {
			t.Error("a peer that cannot be called is up")
		}
		w.faults.setRefuse(w.hosts[1], false)
		eventually(t, "a call", func() bool { return a.callSleeper("0s") == nil })
	})
}

// A response with "Connection: close" makes the peer send a GOAWAY.
func TestForwardsContinueAfterAGoAway(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		a := newBubbleWorld(t, 2).startAll(setup{before: sleeper})[0]
		long := make(chan error)
		go func() { long <- a.forwardToSleeper("10s") }()
		for _, request := range []string{"close", "0s"} {
			time.Sleep(time.Second)
			if err := a.forwardToSleeper(request); err != nil {
				t.Errorf("%s: %v", request, err)
			}
		}
		if err := <-long; err != nil {
			t.Errorf("the request in flight: %v", err)
		}
	})
}

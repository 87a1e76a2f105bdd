//go:build integration

package feeds

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// The streams that a broker gets first lose their access or get a quota. That must not affect the
// streams that share a reader with them.
func TestLossOfAccessEndsOnlyItsStreams(t *testing.T) {
	integration.Simulation(t)
	t.Logf("repeat with -seed %d", *firstSeed)
	nodetest.Bubble(t, func(t *testing.T) {
		w := startWorld(t, rand.New(rand.NewPCG(*firstSeed, 1)), 3)
		w.requireLogins()
		mine, theirs := w.topics[0], w.topics[1]
		w.crowd(view{topic: theirs})

		t.Log("a token is revoked")
		revoked := w.createToken(mine.name)
		first := w.openFirst(mine, revoked.Secret)
		w.evict(first, func() { w.do("DELETE /v1/tokens/"+revoked.ID, "") })

		t.Log("a user gets a quota")
		first = w.openFirst(mine, w.tokens[guestOf(mine)])
		w.setQuota(mine, 1<<10)
		for _, s := range first {
			s.isHindered = true
		}
		w.flood(first[0], 200<<10)
		w.awaitDelivery(promptly)

		t.Log("that user loses its permission")
		w.evict(first, func() { w.do("POST /v1/acls/remove", readACL(guestOf(mine), mine)) })

		for _, b := range w.Running() {
			request := "GET " + request{view: view{topic: theirs}}.path()
			w.api.At(b.URL).Want(http.StatusForbidden, request, "", "Authorization", "Bearer "+w.tokens[mine.name])
			w.api.At(b.URL).Want(http.StatusUnauthorized, request, "")
		}
	})
}

// requireLogins restarts the brokers so that they reject anonymous clients. They cannot start that
// way, because nodetest is one.
func (w *world) requireLogins() {
	defer w.pauseWrites()()
	for i := range w.Size() {
		w.Start(i, "--auth=required")
		nodetest.Await(w.t, "the broker to be ready", func() bool {
			r, _ := w.api.At(w.URL(i)).Try("GET /healthz/ready", "")
			return r.Status == http.StatusOK
		})
	}
	time.Sleep(eventually) // leaders return to their ranges
}

// openFirst replaces the streams of a topic. It returns the first ones, which have the given token and
// are enough to share a reader. A crowd of the topic's owner follows them.
func (w *world) openFirst(t *topic, token string) (first []*stream) {
	v := view{topic: t}
	w.thinOut(v, 0)
	for range sharingStreams {
		r := w.randomRequest(v)
		r.token = token
		if len(first) == 0 {
			r.filter = filter{}
		}
		first = append(first, w.open(r, w.homeBroker()))
		w.awaitDelivery(eventually)
	}
	w.settle()
	for range sharingStreams {
		w.open(w.randomRequest(v), w.homeBroker())
	}
	w.amidWrites(t, func() {})
	w.settle()
	return first
}

// evict checks that revoke ends the given streams. If another one ends, it fails the test by itself.
func (w *world) evict(streams []*stream, revoke func()) {
	t := streams[0].topic
	for _, s := range streams {
		s.expectsEviction.Store(true)
	}
	w.amidWrites(t, revoke)
	w.await(eventually, func() error {
		for _, s := range streams {
			if !s.wasEvicted.Load() {
				return fmt.Errorf("%v has not ended", s)
			}
		}
		return nil
	})
	w.closeStreams(streams)
	w.amidWrites(t, func() {})
	w.awaitDelivery(promptly)
	w.settle()
}

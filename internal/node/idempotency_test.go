package node_test

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestChosenKeyOutlastsGeneratedOnes(t *testing.T) {
	const limit = 40
	const produce = "POST /v1/topic/t/messages"
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3, fmt.Sprint("--idempotency-keys=", limit))
		api, library := c.API(t), c.Client(client.Config{})
		c.Broker(0).Create("t", 1)
		send := func(key string) (isDuplicate bool) {
			t.Helper()
			return api.Want(http.StatusOK, produce, "1", "Idempotency-Key", key).Header.Get("Skein-Duplicate") == "true"
		}
		chosen := []string{"receipt-7", uuid.NewString(), rand.Text()}
		check := func(when string) {
			t.Helper()
			for _, key := range chosen {
				if !send(key) {
					t.Fatalf("%s, the record with the key %q was stored again", when, key)
				}
			}
		}
		for _, key := range chosen {
			send(key)
		}
		for range 2 * limit {
			if _, err := library.Enqueue(t.Context(), client.Record{Topic: "t", Value: []byte("1")}, client.EnqueueOptions{}); err != nil {
				t.Fatal(err)
			}
		}
		check("after the library's calls")

		chosen = chosen[:1] // the others have the shapes of these
		hex := func() string { return strings.ReplaceAll(uuid.NewString(), "-", "") }
		for _, generate := range []func() string{rand.Text, hex, uuid.NewString} {
			first := generate()
			send(first)
			for range 2 * limit {
				send(generate())
			}
			check("after keys such as " + first)
			if send(first) {
				t.Errorf("the partition remembers more than %d keys such as %s", limit, first)
			}
		}

		for i := range c.Size() { // one of them leads the partition
			c.Kill(i)
			c.AwaitReady()
			check(fmt.Sprint("without broker ", i))
			c.Start(i)
			c.AwaitSettled()
		}
		for i := range c.Size() {
			c.Kill(i)
		}
		for i := range c.Size() {
			c.Start(i)
		}
		c.AwaitSettled()
		check("after a restart")
	})
}

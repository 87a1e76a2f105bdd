//go:build cluster

package schemas

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/sr"
)

func TestMain(m *testing.M) { harness.Main(m) }

// TestIDsSurviveFailovers kills each broker in turn, so also the registry's leader, while clients
// register schemas through all of them. Large schemas force a snapshot, and with SKEIN_SOAK they
// nearly fill the registry.
func TestIDsSurviveFailovers(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ClusterOptions{})
	var clients []*sr.Client
	for i := range c.Size() {
		clients = append(clients, connect(t, c.Broker(i).URL(harness.AdminPort, "")))
	}
	var mu sync.Mutex
	acknowledged := map[int]string{} // schemas by id
	register := func(ctx context.Context, client *sr.Client, name string, padding int) error {
		text := fmt.Sprintf(`{"type":"record","name":%q,"doc":"%s","fields":[]}`, name, strings.Repeat("x", padding))
		id, err := client.RegisterSchema(ctx, name, sr.Schema{Schema: text}, -1, -1)
		if mu.Lock(); err == nil && acknowledged[id] != "" && acknowledged[id] != text {
			t.Errorf("id %d was assigned twice", id)
		} else if err == nil {
			acknowledged[id] = text
		}
		mu.Unlock()
		return err
	}
	awaitChange := func(client *sr.Client, name string, padding int) {
		harness.Eventually(t, 2*time.Minute, "registering "+name, func() bool { return register(t.Context(), client, name, padding) == nil })
	}
	large := 5
	if os.Getenv("SKEIN_SOAK") != "" {
		large = 31
	}
	for i := range large {
		awaitChange(clients[i%len(clients)], fmt.Sprint("large", i), 1_000_000)
	}

	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	for i, client := range clients {
		wg.Go(func() {
			for n := 0; n < 1000 && wait.Sleep(ctx, 20*time.Millisecond); n++ {
				_ = register(ctx, client, fmt.Sprintf("s%d_%d", i, n), 0) // it may fail while a broker is down
			}
		})
	}
	for i := range clients {
		c.Kill(i)
		awaitChange(clients[(i+1)%len(clients)], fmt.Sprint("without", i), 0)
		c.Start(t, i)
		c.WaitWhole(t, 2*time.Minute)
	}
	stop()
	wg.Wait()
	c.Kill(0, 1, 2)
	c.StartAll(t)

	for i, client := range clients {
		awaitChange(client, fmt.Sprint("after", i), 0)
		all, err := client.AllSchemas(t.Context())
		check(t, err)
		stored := map[int]string{}
		for _, v := range all {
			stored[v.ID] = v.Schema.Schema
		}
		for id, text := range acknowledged {
			if stored[id] != text {
				t.Errorf("broker %d: schema %d is %.60q, want %.60q", i, id, stored[id], text)
			}
		}
	}
	t.Logf("%d schemas were acknowledged", len(acknowledged))

	// Without a quorum, a broker resolves the ids that it knows.
	c.Kill(0, 1)
	if _, err := clients[2].SchemaByID(t.Context(), 1); err != nil {
		t.Errorf("a known id: %v", err)
	}
}

package cluster

import (
	"io"
	"testing"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestWaitCoversAListThatWasJustChanged(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		client, err := apiclient.New(apiclient.Config{Brokers: c.URL(0), Transport: c.HTTP.Transport})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		a := commands{Env: &command.Env{Err: io.Discard, Terminal: func(any) bool { return false }}}
		for _, size := range []int{4, 3} {
			c.Scale(size)
			cluster, err := replicationOverview(t.Context(), client)
			if err != nil {
				t.Fatal(err)
			}
			cluster, err = a.awaitReplicated(t.Context(), client, cluster)
			if err != nil || cluster.Size != size {
				t.Fatalf("scaling to %d brokers: the wait ended with %d, and the error %v", size, cluster.Size, err)
			}
		}
		c.AwaitSettled() // the removed broker needs its peers until it has exited
	})
}

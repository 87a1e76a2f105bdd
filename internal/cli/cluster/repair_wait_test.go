//go:build integration

package cluster

import (
	"io"
	"testing"
	"time"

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

func TestStatusPassesRightAfterTheWait(t *testing.T) {
	integration.Simulation(t)
	nodetest.Bubble(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		client, err := apiclient.New(apiclient.Config{Brokers: c.URL(0), Transport: c.HTTP.Transport})
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		a := commands{Env: &command.Env{Err: io.Discard, Terminal: func(any) bool { return false }}}
		statusAfterWait := func() error {
			overview, err := replicationOverview(t.Context(), client)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := a.awaitReplicated(t.Context(), client, overview); err != nil {
				t.Fatal(err)
			}
			cluster, _, err := settledCluster(t.Context(), client, settleTime)
			if err != nil {
				t.Fatal(err)
			}
			return checkHealth(cluster)
		}

		// The idle broker has every record, so the wait ends although its disk stays full.
		c.Machine(1).SetFreeSpace(0)
		time.Sleep(recoveryTime)
		if statusAfterWait() == nil {
			t.Error("the status passes with a full disk")
		}
		c.Machine(1).SetFreeSpace(1 << 40)
		if err := statusAfterWait(); err != nil {
			t.Errorf("after freeing space: %v", err)
		}
	})
}

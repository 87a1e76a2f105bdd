//go:build cluster

package cluster

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/test/harness"
)

// docs/internals/groups.md: groups that are far behind, of the client library and of polls that take little at a time, take turns, so that those
// at the end hardly notice them, and need no more memory than their answers.
func TestFarBehind(t *testing.T) {
	c := start(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_FLUSH": "interval"}})
	fillTopic(t, c, "far", 60_000)
	f := startTail(t, c)
	alone := f.measure("alone", 3*time.Second)
	check := memory(t, c)
	n := held(t, c.Broker(0), "far")
	var drains sync.WaitGroup
	for i := range 4 {
		drains.Go(func() { drainStored(t, c, fmt.Sprint("stored", i), "far", n) })
	}
	quit := make(chan struct{})
	bits := c.Broker(2)
	bits.Register(t, "bits", "bits", "far")
	drains.Go(func() {
		for ack := "none"; ; {
			select {
			case <-quit:
				return
			default:
			}
			_, id, err := bits.Poll("bits", "maxRecords=20&wait=500ms&ack="+ack)
			if err != nil {
				t.Errorf("small polls: %v", err)
				return
			}
			if ack = "none"; id != "" {
				ack = id
			}
		}
	})
	beside := f.measure("beside 5 groups far behind", 4*time.Second)
	close(quit)
	drains.Wait()
	t.Logf("half of the records take %.1f times as long beside them", float64(beside)/float64(alone))
	f.alike("groups far behind", alone, beside)
	check("after drains", 128<<20)
	f.end()
}

// drainStored has a group of one member of the client library get n records.
func drainStored(t *testing.T, c *harness.Cluster, group, topic string, n int64) {
	l, err := client.New(client.Config{Servers: []string{c.Broker(0).Addr(harness.AdminPort)}})
	if err != nil {
		t.Error(err)
		return
	}
	defer func() { _ = l.Close() }()
	k, err := l.Consumer(client.ConsumerConfig{Group: group, Topics: []string{topic}, StartAt: client.Earliest, MaxWait: time.Second})
	if err != nil {
		t.Error(err)
		return
	}
	defer func() { _ = k.Close(context.WithoutCancel(t.Context())) }()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for got := int64(0); got < n; {
		records, err := k.Poll(ctx, 1000)
		if err != nil {
			t.Errorf("%s has %d of %d records: %v", group, got, n, err)
			return
		}
		got += int64(len(records))
	}
}

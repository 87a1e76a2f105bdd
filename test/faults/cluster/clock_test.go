//go:build cluster

package cluster

import (
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// clockClient sends stored batches to one partition by a clock that is off.
type clockClient struct {
	batchClient
	off      time.Duration
	sequence int32
	end      int
}

// send sends three records and gives back when all of them were stored for sure, by the clock of the brokers.
func (b *clockClient) send(t *testing.T, c *harness.Cluster) time.Time {
	t.Helper()
	batch := harness.Batch{Made: time.Now().Add(b.off).UnixMilli(), Producer: 1000 + int64(b.partition), Sequence: b.sequence}
	for range 3 {
		batch.Records = append(batch.Records, harness.KeyValue{Value: fmt.Appendf(nil, "%d", b.sequence)})
		b.sequence++
	}
	first, err := b.batchClient.send(c, batch.Encode())
	if err != nil || first != b.end {
		t.Fatalf("partition %d: stored at %d, want %d, %v", b.partition, first, b.end, err)
	}
	b.end += 3
	after := time.Now().Add(2 * time.Millisecond)
	harness.Eventually(t, time.Second, "the clock goes on", func() bool { return time.Now().After(after) })
	return after
}

// TestClientsWithWrongClocks: retention by age, reads and seeks by time, and where a group begins that came while nobody
// led go by when the leader appended, on leaders and followers, before and after failovers and restarts; never by the clock
// of a client that made the batches (docs/internals/storage.md).
func TestClientsWithWrongClocks(t *testing.T) {
	t.Parallel()
	rng := random(t)
	c := harness.StartCluster(t, harness.ClusterOptions{Env: map[string]string{"SKEIN_FLUSH": *flush}})
	c.Broker(0).CreateTopic(t, topic, partitions, fmt.Sprintf(`{"retentionMs":%d}`, time.Hour.Milliseconds()))
	var clients []*clockClient
	for p := range partitions {
		off := []time.Duration{-24 * time.Hour, 24 * time.Hour, -1000 * 24 * time.Hour}[p%3]
		clients = append(clients, &clockClient{batchClient: batchClient{partition: p, rng: rng}, off: off})
	}
	before := time.Now()
	marks := make([]time.Time, partitions) // between the first and the second batch
	for p, b := range clients {
		marks[p] = b.send(t, c)
		b.send(t, c)
	}
	c.WaitWhole(t, 30*time.Second)
	// wrong is what is wrong with reads by time of a partition through a broker.
	wrong := func(b *harness.Broker, p int) string {
		for _, w := range []struct {
			at    time.Time
			first int
		}{{before, 0}, {marks[p], 3}, {time.Now().Add(time.Hour), clients[p].end}} {
			at := w.at.Format(time.RFC3339Nano)
			var a harness.ReadAnswer
			b.MustJSON(t, &a, "GET", harness.AdminPort, fmt.Sprintf("/v1/topic/%s/partitions/%d/records?time=%s", topic, p, url.QueryEscape(at)), "")
			if want := clients[p].end - w.first; len(a.Records) != want || want > 0 && a.Records[0].Offset != int64(w.first) {
				return fmt.Sprintf("broker %d, partition %d, clock off by %v: %d records from %s on, want %d", c.Ordinal(b), p, clients[p].off, len(a.Records), at, want)
			}
		}
		return ""
	}
	check := func(when string) {
		t.Helper()
		for _, b := range c.Live() {
			for p := range partitions { // a follower learns a little later what is on a majority
				for deadline := time.Now().Add(5 * time.Second); ; time.Sleep(20 * time.Millisecond) {
					fault := wrong(b, p)
					if fault == "" {
						break
					}
					if time.Now().After(deadline) {
						t.Fatalf("%s: %s", when, fault)
					}
				}
			}
		}
	}
	check("at first")

	// A group that begins at the latest while nobody leads a part of the partitions.
	settled := time.Now().Add(1500 * time.Millisecond) // clocks of brokers may be a second apart
	harness.Eventually(t, 3*time.Second, "the clock goes on", func() bool { return time.Now().After(settled) })
	c.Kill(0)
	c.Broker(1).Must(t, 200, "PUT", harness.ConsumePort, "/v1/consumer/register?consumerId=late&group=late&topic="+topic+"&onNewGroup=startFromLatest", "")
	for _, b := range clients {
		b.send(t, c)
	}
	check("with another leader")
	var got []string
	ack := "none"
	harness.Eventually(t, 30*time.Second, "all comes that was stored since the group is there", func() bool {
		records, id, err := c.Broker(1).Poll("late", "wait=1s&ack="+ack)
		if err != nil {
			t.Fatal(err)
		}
		if ack = "none"; id != "" {
			ack = id
		}
		for _, r := range records {
			got = append(got, fmt.Sprintf("%d@%d", r.Partition, r.Offset))
		}
		return len(got) >= 3*partitions
	})
	var want []string
	for p := range partitions {
		want = append(want, fmt.Sprintf("%d@6", p), fmt.Sprintf("%d@7", p), fmt.Sprintf("%d@8", p))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("a group that begins at the latest got %v, want %v", got, want)
	}

	c.Start(t, 0) // and is sent what it lacks
	c.WaitServing(t, 30*time.Second)
	c.WaitWhole(t, 30*time.Second)
	check("when one is back")
	c.Kill(0, 1, 2)
	c.StartAll(t)
	c.WaitServing(t, 30*time.Second)
	c.WaitWhole(t, 30*time.Second)
	check("after a restart of all")

	var moved struct {
		Positions []struct{ Partition, To int64 }
	}
	c.Broker(2).MustJSON(t, &moved, "POST", harness.AdminPort, "/v1/groups/other/seek", fmt.Sprintf(`{"topic":%q,"to":"time","time":%q}`, topic, marks[partitions-1].Format(time.RFC3339Nano)))
	for _, m := range moved.Positions { // the mark is that of the last partition, and all but its second batch is older
		want := int64(6)
		if m.Partition == partitions-1 {
			want = 3
		}
		if m.To != want {
			t.Errorf("partition %d: seek to %d, want %d", m.Partition, m.To, want)
		}
	}
	if len(moved.Positions) != partitions {
		t.Errorf("seek moved %d partitions", len(moved.Positions))
	}

	// Retention passes each few seconds. What is a day old by the client's clock stays; what is a day ahead goes.
	for p, b := range clients {
		logs := c.Broker(0).Topic(t, topic).Logs
		if logs[p].Start != 0 {
			t.Errorf("partition %d, clock off by %v: retention of an hour removed what is seconds old", p, b.off)
		}
	}
	c.Broker(1).Must(t, 200, "PATCH", harness.AdminPort, "/v1/topics/"+topic, `{"config":{"retentionMs":1000}}`)
	harness.Eventually(t, 60*time.Second, "all records go that are older than a second", func() bool {
		for _, l := range c.Broker(0).Topic(t, topic).Logs {
			if l.Start != l.End {
				return false
			}
		}
		return true
	})
}

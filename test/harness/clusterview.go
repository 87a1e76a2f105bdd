package harness

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// ClusterView is what GET /v1/cluster tells.
type ClusterView struct {
	ClusterID string       `json:"clusterId"`
	Size      int          `json:"size"`
	Brokers   []BrokerView `json:"brokers"`
	Ranges    []RangeView  `json:"ranges"`

	FeatureLevels topology.FeatureLevels `json:"featureLevels"`
}

// BrokerView is a broker as another one sees it.
type BrokerView struct {
	Ordinal int      `json:"ordinal"`
	Zone    string   `json:"zone"`
	Ready   bool     `json:"ready"`
	Reasons []string `json:"reasons"`
	Disk    string   `json:"disk"`
	Run     string   `json:"run"`
}

// RangeView is a range of the ring.
type RangeView struct {
	Generation GenerationView `json:"generation"`
	State      string         `json:"state"`
	Waits      string         `json:"waits"`
	Replicas   []ReplicaView  `json:"replicas"`
}

// GenerationView is a generation.
type GenerationView struct {
	Start     int64  `json:"start,string"`
	End       int64  `json:"end,string"`
	Version   int    `json:"version"`
	Leader    int    `json:"leader"`
	Followers []int  `json:"followers"`
	Reason    string `json:"reason"`
}

// ReplicaView is a replica as the leader sees it.
type ReplicaView struct {
	Ordinal    int       `json:"ordinal"`
	Role       string    `json:"role"`
	Connected  bool      `json:"connected"`
	InStep     bool      `json:"inStep"`
	LagRecords int64     `json:"lagRecords"`
	LagBytes   int64     `json:"lagBytes"`
	Missing    int64     `json:"missing"`
	LastHeard  time.Time `json:"lastHeard"`
}

// Cluster asks the broker for its view.
func (b *Broker) Cluster() (view ClusterView, err error) {
	err = b.getJSON("/v1/cluster", &view)
	return view, err
}

// Leads tells how many ranges the broker leads, as it says itself.
func (c *Cluster) Leads(i int) (n int) {
	b := c.brokers[i].Load()
	if b == nil || !b.Alive() {
		return 0
	}
	view, err := b.Cluster()
	if err != nil {
		return 0
	}
	for _, r := range view.Ranges {
		if r.State == "open" && r.Generation.Leader == i {
			n++
		}
	}
	return n
}

// holders maps each partition of a topic to the ordinals of its replicas.
func (c *Cluster) holders(t testing.TB, topic string) map[int]map[int]bool {
	t.Helper()
	view, err := c.Live()[0].Cluster()
	if err != nil {
		t.Fatal(err)
	}
	holders := map[int]map[int]bool{}
	for p, start := range c.RangesOf(t, topic) {
		for _, r := range view.Ranges {
			if g := r.Generation; g.Start == start {
				holders[p] = map[int]bool{g.Leader: true}
				for _, f := range g.Followers {
					holders[p][f] = true
				}
			}
		}
	}
	return holders
}

// RangesOf maps each partition of a topic to the start of its range in the ring of the cluster.
func (c *Cluster) RangesOf(t testing.TB, topic string) map[int]int64 {
	t.Helper()
	b := c.Live()[0]
	view, err := b.Cluster()
	if err != nil {
		t.Fatal(err)
	}
	ranges := map[int]int64{}
	for _, l := range b.Topic(t, topic).Logs {
		var token int64
		if _, err := fmt.Sscan(l.Token, &token); err != nil {
			t.Fatal(err)
		}
		for _, r := range view.Ranges {
			if start, end := r.Generation.Start, r.Generation.End; token >= start && (end <= start || token < end) {
				ranges[l.Partition] = start
			}
		}
	}
	return ranges
}

// ReadAll reads every partition of a topic at a broker, up to its high watermark.
func (b *Broker) ReadAll(t testing.TB, topic string, partitions int) (all [][]Record) {
	t.Helper()
	for p := range partitions {
		records, damaged, _ := b.ReadPartition(t, topic, p, 0)
		if len(damaged) > 0 {
			t.Errorf("%s/%d at %s has damaged offsets: %v", topic, p, b.Host, damaged)
		}
		all = append(all, records)
	}
	return all
}

// WaitAlike waits until all replicas of a topic have heard up to where its logs are on a majority.
// Empty logs are alike: a follower keeps its old end if all records that it missed were deleted.
func (c *Cluster) WaitAlike(t testing.TB, topic string) {
	t.Helper()
	live, holds := c.Live(), c.holders(t, topic)
	c.eventually(t, 20*time.Second, "all replicas show the same high watermarks", func() string {
		var want []LogInfo
		for _, b := range live {
			logs, err := c.ownLogs(b, topic)
			if err != nil {
				return err.Error()
			}
			if want == nil {
				want = make([]LogInfo, len(logs))
			}
			for p, l := range logs {
				if !holds[p][c.Ordinal(b)] {
					continue
				}
				if l.Repairing {
					return fmt.Sprintf("%s/%d is being repaired at %s", topic, p, b.Host)
				}
				if want[p].Token == "" {
					want[p] = l
				}
				bothAreEmpty := l.isEmpty() && want[p].isEmpty()
				if l.HighWatermark != want[p].HighWatermark && !bothAreEmpty {
					return fmt.Sprintf("%s/%d: %d at %s, %d at another", topic, p, l.HighWatermark, b.Host, want[p].HighWatermark)
				}
				if l.HighWatermark != l.End {
					return fmt.Sprintf("%s/%d at %s: high watermark %d, end %d", topic, p, b.Host, l.HighWatermark, l.End)
				}
			}
		}
		return ""
	})
}

// ownLogs describes a topic's partitions with the offsets of a broker's own replicas. The topic's
// description has those of the leaders, at any broker.
func (c *Cluster) ownLogs(b *Broker, topic string) ([]LogInfo, error) {
	var described Topic
	if err := b.getJSON("/v1/topics/"+topic, &described); err != nil {
		return nil, err
	}
	held := map[int]topology.Holding{}
	for after, more := "", true; more; {
		var page topology.Holdings
		if err := b.getJSON(fmt.Sprintf("/v1/brokers/%d/logs?limit=10000%s", c.Ordinal(b), after), &page); err != nil {
			return nil, err
		}
		for _, h := range page.Logs {
			if h.Log.Topic.String() == described.ID {
				held[int(h.Log.Partition)] = h
			}
			after = fmt.Sprintf("&after=%s/%d", h.Log.Topic, h.Log.Partition)
		}
		more = page.More
	}
	for p := range described.Logs {
		l, h := &described.Logs[p], held[p]
		l.Start = int64(max(h.Start, h.Decided.From))
		l.End = int64(max(h.End, h.Decided.To))
		l.HighWatermark = int64(max(h.HighWatermark, h.Decided.To))
	}
	return described.Logs, nil
}

func (b *Broker) getJSON(path string, into any) error {
	r, err := b.Do("GET", AdminPort, path, nil)
	if err != nil {
		return err
	}
	if r.Status != http.StatusOK {
		return fmt.Errorf("GET %s at %s: %d %s", path, b.Host, r.Status, r.Body)
	}
	return json.Unmarshal([]byte(r.Body), into)
}

// CheckAll reads a topic at every live broker: all must hold the same, at dense offsets, and what they hold must fit
// the ledger.
func (c *Cluster) CheckAll(t testing.TB, ledger *Ledger, topic string, partitions int) Report {
	t.Helper()
	var first [][]Record
	checker := NewChecker(ledger)
	checker.AllowLate = true
	live := c.Live()
	c.WaitAlike(t, topic)
	for n, b := range live {
		all := b.ReadAll(t, topic, partitions)
		for p, records := range all {
			for i, r := range records {
				if r.Offset != int64(i) {
					t.Fatalf("%s/%d at %s: offset %d where %d was due", topic, p, b.Host, r.Offset, i)
				}
				if n == 0 {
					checker.Add(p, r.Offset, r.Value)
				} else if i < len(first[p]) && (string(r.Value) != string(first[p][i].Value) || r.Timestamp != first[p][i].Timestamp) {
					t.Fatalf("%s/%d@%d is %s at %s and %s at %s", topic, p, i, r.Value, b.Host, first[p][i].Value, live[0].Host)
				}
			}
			if n > 0 && len(records) != len(first[p]) {
				t.Errorf("%s/%d: %d records at %s, %d at %s", topic, p, len(records), b.Host, len(first[p]), live[0].Host)
			}
		}
		if n == 0 {
			first = all
		}
	}
	report := checker.Report()
	if bad := report.Bad(); bad != "" {
		t.Errorf("topic %s: %s", topic, bad)
		for _, twice := range report.Twice[:min(5, len(report.Twice))] {
			var name string
			var p, q int
			var first, second int64
			if _, err := fmt.Sscanf(twice, "%s at %d@%d and %d@%d", &name, &p, &first, &q, &second); err == nil {
				t.Logf("%s: %s; %s", name, live[0].describe(topic, p, first), live[0].describe(topic, q, second))
			}
		}
	}
	return report
}

// describe tells of the batch that holds a record what its header says (docs/internals/formats.md), for the log of a failure.
func (b *Broker) describe(topic string, partition int, offset int64) string {
	r, err := b.Do("GET", AdminPort, fmt.Sprintf("/v1/topic/%s/partitions/%d/records?offset=%d&maxRecords=1", topic, partition, offset), nil, "Accept", "application/vnd.skein.recordbatch")
	if err != nil || r.Status != http.StatusOK || len(r.Body) < 61 {
		return fmt.Sprintf("%d@%d: %v %d, %d bytes", partition, offset, err, r.Status, len(r.Body))
	}
	h := []byte(r.Body)
	u32, u64 := binary.BigEndian.Uint32, binary.BigEndian.Uint64
	return fmt.Sprintf("%d@%d: chunk at %d, %d records, version %d, producer %x epoch %d sequence %d, timestamp %s", partition, offset, u64(h), u32(h[57:]), u32(h[12:]),
		u64(h[43:]), binary.BigEndian.Uint16(h[51:]), int32(u32(h[53:])), time.UnixMilli(int64(u64(h[35:]))).Format("05.000"))
}

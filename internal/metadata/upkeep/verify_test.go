package upkeep

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep/upkeeptest"
)

// verify checks c without waiting for the clock.
func verify(t *testing.T, c *upkeeptest.Cluster) (r Report) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var err error
		if r, err = Verify(t.Context(), c, Options{Rate: 1 << 20, Patience: 2 * time.Second}); err != nil {
			t.Fatal(err)
		}
	})
	return r
}

func TestVerifyFinds(t *testing.T) {
	for _, tc := range []struct {
		name string
		size int
		harm func(c *upkeeptest.Cluster)
		want []string // "kind where: what" of each finding, a part of it
	}{
		{"nothing, with one broker", 1, func(*upkeeptest.Cluster) {}, nil},
		{"nothing, with three", 3, func(*upkeeptest.Cluster) {}, nil},
		{"nothing, with seven", 7, func(*upkeeptest.Cluster) {}, nil},
		{"a broker that is away", 3, func(c *upkeeptest.Cluster) { c.Lose(1) }, []string{"broker broker 1: not responding"}},
		{"one that is not ready", 3, func(c *upkeeptest.Cluster) { c.Members[2].Reasons = []string{"topics: being read"} }, []string{"broker broker 2: not ready: topics"}},
		{"a full disk", 3, func(c *upkeeptest.Cluster) {
			c.Members[2].Troubles = []topology.Trouble{{What: "its disk is full", Do: "Make room."}}
		}, []string{"broker broker 2: its disk is full"}},
		{"one that refuses another", 3, func(c *upkeeptest.Cluster) {
			c.Lose(1) // it is there, but not for the one that was asked
			c.Members[2].Troubles = []topology.Trouble{{What: "broker 1 refuses it", Do: "Mend the list.", Peer: new(topology.Ordinal(1))}}
		}, []string{"broker broker 2: broker 1 refuses it"}},
		{"a lost majority", 6, func(c *upkeeptest.Cluster) { c.Lose(0, 3) }, []string{
			"broker broker 0", "broker broker 3", "generation range -9223372036854775808: version 1 is open at 1 of 3", "generation range 6148914691236513792: version 1 is open at 1 of 3",
		}},
		{"a generation that nobody has heard of", 3, func(c *upkeeptest.Cluster) {
			for _, m := range c.Members {
				m.Unheard[c.Generations[1].ID()] = true
			}
		}, []string{"generation range -3074457345618259968: version 1 is open at 0 of 3 replicas"}},
		{"a hole", 6, func(c *upkeeptest.Cluster) { c.Generations = append(c.Generations[:2], c.Generations[3:]...) }, []string{
			"ring range -6148914691236517888: no leader for tokens from -3074457345618259968 to -2048",
		}},
		{"an overlap", 3, func(c *upkeeptest.Cluster) { c.Generations[0].End++ }, []string{"ring range -9223372036854775808: overlaps range -3074457345618259968: broker 0 and 1 lead"}},
		{"another disk", 3, func(c *upkeeptest.Cluster) { c.Members[1].Disk = uuid.Max }, []string{
			"replica range -9223372036854775808: broker 1 has a new disk", "replica range -3074457345618259968: broker 1", "replica range 3074457345618255872: broker 1",
		}},
		{"a majority of other disks", 3, func(c *upkeeptest.Cluster) { c.Members[1].Disk, c.Members[2].Disk = uuid.Max, uuid.Max }, []string{
			"generation range -9223372036854775808: the disks of brokers 1 and 2 were replaced", "generation range -3074457345618259968: the disks", "generation range 3074457345618255872: the disks",
		}},
		{"another run", 3, func(c *upkeeptest.Cluster) { c.Members[1].Run = uuid.Max }, []string{"generation range -3074457345618259968: broker 1 has restarted"}},
		{"few replicas", 3, func(c *upkeeptest.Cluster) { c.Generations[0].Replicas = c.Generations[0].Replicas[:2] }, []string{"replica range -9223372036854775808: has 2 of 3"}},
		{"a leaver with a copy", 4, func(c *upkeeptest.Cluster) { c.Size = 3 }, []string{
			"replica range -9223372036854775808: still replicated on decommissioning broker 3", "replica range -6148914691236517888: still replicated on decommissioning broker 3", "replica range 3074457345618255872: still replicated on decommissioning broker 3",
		}},
		{"missing records", 3, func(c *upkeeptest.Cluster) {
			for at := range topology.Offset(40) {
				c.Members[1].Copies["orders/5"].Lacks[at] = true
			}
		}, []string{"replica broker 1: missing 40 records of 1 log: orders/5"}},
		{"a missing copy", 3, func(c *upkeeptest.Cluster) { delete(c.Members[2].Copies, "orders/0") }, []string{"replica broker 2: missing 100 records of 1 log: orders/0"}},
		{"a follower that ends early", 3, func(c *upkeeptest.Cluster) { c.Members[1].Copies["orders/0"].End = 90 }, []string{"replica broker 1: missing 10 records"}},
		{"a leader that ends early", 3, func(c *upkeeptest.Cluster) { c.Members[0].Copies["orders/0"].End = 90 }, []string{"replica broker 0: missing 10 records"}},
		{"copies that differ", 3, func(c *upkeeptest.Cluster) { c.Members[1].Copies["orders/0"].Wrong[7] = true }, []string{"records orders/0: replicas on brokers 0, 1 and 2 differ at offsets 0 to 99"}},
		{"a copy that is compacted further", 3, func(c *upkeeptest.Cluster) {
			l := c.Members[1].Copies["orders/0"]
			l.Wrong[7], l.Compaction = true, topology.Compaction{Target: 50, Cleaned: 50}
		}, nil},
		{"equally compacted copies that differ", 3, func(c *upkeeptest.Cluster) {
			for o, m := range c.Members {
				l := m.Copies["orders/0"]
				l.Wrong[7], l.Compaction = o == 1, topology.Compaction{Target: 50, Cleaned: 50}
			}
		}, []string{"records orders/0: replicas on brokers 0, 1 and 2 differ"}},
		{"records that nobody holds", 3, func(c *upkeeptest.Cluster) {
			for o, m := range c.Members {
				m.Copies["orders/0"].Lacks[7], m.Copies["orders/0"].Lacks[8] = true, o == 1
			}
			for _, o := range []topology.Ordinal{0, 2} {
				delete(c.Members[o].Copies["orders/0"].Lacks, 8)
			}
		}, []string{"replica broker 1: missing 1 record", "records orders/0: no replica holds the offsets 7 to 7"}},
		{"a log that starts later at one", 3, func(c *upkeeptest.Cluster) { c.Members[1].Copies["orders/0"].Start = 50 }, nil},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := upkeeptest.NewCluster(tc.size)
			tc.harm(c)
			r := verify(t, c)
			for i, f := range r.Findings {
				text := f.Kind + " " + f.Where + ": " + f.What
				if i >= len(tc.want) || !strings.HasPrefix(text, tc.want[i]) || f.Do == "" {
					t.Errorf("found %q (%s)", text, f.Do)
				}
			}
			if len(r.Findings) < len(tc.want) {
				t.Errorf("%d findings, want %q", len(r.Findings), tc.want)
			}
		})
	}
}

// What an operator has left out by force is no fault any more (O17).
func TestVerifyKnowsWhatWasForced(t *testing.T) {
	c := upkeeptest.NewCluster(3)
	forced := c.Generations[0]
	forced.Reason = "recover"
	c.Past = []topology.Generation{forced}
	for _, m := range c.Members {
		m.Copies["orders/0"].Lacks[7] = true
	}
	if r := verify(t, c); len(r.Findings) != 0 || len(r.Notes) != 1 || !strings.Contains(r.Notes[0], "offsets 7 to 7") {
		t.Errorf("%+v", r)
	}
}

// The brokers are not asked for more than the rate, and every record is compared once.
func TestVerifyKeepsItsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		r, err := Verify(t.Context(), upkeeptest.NewCluster(3), Options{Rate: 36_000})
		if took := time.Since(began); err != nil || r.Records != 1200 || r.Logs != 12 || r.Bytes != 360_000 || took < 9900*time.Millisecond || took > 11*time.Second {
			t.Errorf("%+v, %v, after %v", r, err, took)
		}
	})
}

func TestVerifyFindsLostTails(t *testing.T) {
	c := upkeeptest.NewCluster(3)
	for _, m := range c.Members {
		m.Copies = map[string]*upkeeptest.Copy{
			"t/0": {Topic: "t", End: 4, Decided: topology.OffsetSpan{To: 10}},
			"t/1": {Topic: "t", Partition: 1, Decided: topology.OffsetSpan{From: 2, To: 5}},
			"t/2": {Topic: "t", Partition: 2, Start: 9, End: 9, Decided: topology.OffsetSpan{To: 5}},
		}
	}
	f := verify(t, c).Findings
	if len(f) != 2 || f[0].What != "no replica holds the offsets 4 to 9" || f[1].What != "no replica holds the offsets 2 to 4" {
		t.Errorf("findings: %+v", f)
	}
}

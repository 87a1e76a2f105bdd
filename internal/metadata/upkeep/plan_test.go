package upkeep

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/upkeep/upkeeptest"
)

func viewOf(t interface{ Fatal(...any) }, c *upkeeptest.Cluster) View {
	v, err := Look(context.Background(), c)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func group(partitions ...int) topology.GroupDetail {
	g := topology.GroupDetail{Name: "billing"}
	for _, p := range partitions {
		g.Partitions = append(g.Partitions, topology.GroupPartition{Topic: "orders", Partition: topology.Partition(p), Token: token.At(12, p), Owner: "c1"})
	}
	return g
}

// brief is a plan in one line.
func brief(p Plan) string {
	var b strings.Builder
	for _, m := range p.Moves {
		fmt.Fprintf(&b, "%d>%d%v ", m.From, m.To, m.Replicas)
	}
	for _, r := range p.Risks {
		if r.Stops {
			b.WriteString("stop ")
		} else {
			b.WriteString("risk ")
		}
	}
	fmt.Fprintf(&b, "copy %d", p.CopyAfter)
	for _, g := range p.Groups {
		fmt.Fprintf(&b, " %s %d/%d", g.Group, g.Partitions, g.Of)
	}
	return b.String()
}

func TestPlans(t *testing.T) {
	restart := func(o topology.Ordinal) func(View) (Plan, error) {
		return func(v View) (Plan, error) { return PlanRestart(v, o) }
	}
	scale := func(n int) func(View) (Plan, error) {
		return func(v View) (Plan, error) { return PlanScale(v, n) }
	}
	for _, tc := range []struct {
		name string
		size int
		away []topology.Ordinal
		plan func(View) (Plan, error)
		want string
	}{
		{"the same size", 3, nil, scale(3), "copy 0"},
		{"one more", 3, nil, scale(4), "0>0[0 3 1] 0>3[3 1 0] 0>3[3 2 1] 1>1[1 3 2] 1>1[1 3 2] 1>0[0 1 2] 2>2[2 0 3] 2>2[2 3 0] 2>3[3 0 2] copy 90000 billing 1/3"},
		{"one less", 4, nil, scale(3), "0>0[0 1 2] 3>0[0 1 2] 2>2[2 0 1] copy 80000 billing 1/3"},
		{"two of three go", 3, nil, scale(1), "0>0[0] 1>0[0] 2>0[0] risk risk risk risk copy 0 billing 2/3"},
		{"from one to three", 1, nil, scale(3), "0>0[0 1 2] 0>1[1 2 0] 0>2[2 0 1] copy 240000 billing 2/3"},
		{"while one is away", 3, []topology.Ordinal{1}, scale(3), "risk risk risk copy 120000"},
		{"restart of one of three", 3, nil, restart(1), "1>2[1 2 0] copy 0 billing 1/3"},
		{"restart of the second one", 3, []topology.Ordinal{0}, restart(1), "1>2[1 2 0] stop stop stop copy 0 billing 1/3"},
		{"restart of one that is no neighbour", 6, []topology.Ordinal{0}, restart(1), "1>4[1 4 2] stop copy 0 billing 1/3"},
		{"restart of a broker alone", 1, nil, restart(0), "0>0[0] stop copy 0 billing 3/3"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := upkeeptest.NewCluster(tc.size)
			c.Groups = []topology.GroupDetail{group(2, 4, 8)}
			c.Lose(tc.away...)
			p, err := tc.plan(viewOf(t, c))
			if got := brief(p); err != nil || got != tc.want {
				t.Errorf("%s, %v; want %s", got, err, tc.want)
			}
			if p.CopyBefore != 0 {
				t.Errorf("%d bytes are copied before the first write", p.CopyBefore)
			}
		})
	}
}

func TestExpiredRecordsMakeNoCopyTooLarge(t *testing.T) {
	for _, isExpired := range []bool{false, true} {
		v := viewOf(t, upkeeptest.NewCluster(4))
		for o, s := range v.Surveys {
			s.Usage = &topology.BrokerUsage{DiskBytes: 200_000}
			s.Repair = &topology.RepairStatus{AvailableBytes: 10_000}
			v.Surveys[o] = s
			for i, h := range v.Logs[o] {
				if isExpired {
					v.Logs[o][i].Expired = h.Bytes / 2
				}
			}
		}
		p, err := PlanScale(v, 3)
		if fits := len(p.Risks) == 0; err != nil || fits != isExpired {
			t.Errorf("with expired records: %t; got the risks %v, %v", isExpired, p.Risks, err)
		}
	}
}

func TestPlanWarnsOfACopyThatLeavesADiskShort(t *testing.T) {
	const diskBytes = 10_000_000
	const shortBelow = diskBytes / 100 * topology.ShortSpacePercent
	for available, wantWarning := range map[int64]bool{diskBytes: false, shortBelow: true, shortBelow - 1: false} {
		v := viewOf(t, upkeeptest.NewCluster(4))
		for o, s := range v.Surveys {
			s.Usage = &topology.BrokerUsage{DiskBytes: diskBytes}
			s.Repair = &topology.RepairStatus{AvailableBytes: available}
			v.Surveys[o] = s
		}
		p, err := PlanScale(v, 3)
		warns := len(p.Risks) > 0 && strings.Contains(p.Risks[0].What, "leaves its disk space short")
		if err != nil || warns != wantWarning {
			t.Errorf("with %d bytes available: got the risks %v, %v", available, p.Risks, err)
		}
	}
}

func TestPlansRefuse(t *testing.T) {
	v := viewOf(t, upkeeptest.NewCluster(3))
	for _, n := range []int{-1, 0, token.MaxSize + 1} {
		if _, err := PlanScale(v, n); !errors.Is(err, topology.ErrInvalid) {
			t.Errorf("scale %d: %v", n, err)
		}
	}
	for _, o := range []topology.Ordinal{-1, 3} {
		if _, err := PlanRestart(v, o); !errors.Is(err, topology.ErrInvalid) {
			t.Errorf("restart %d: %v", o, err)
		}
	}
	v.Waits = "broker 2"
	if _, err := PlanScale(v, 4); !errors.Is(err, topology.ErrConflict) {
		t.Errorf("before the cluster has begun: %v", err)
	}
}

func TestLosses(t *testing.T) {
	c := upkeeptest.NewCluster(6) // ring 0 3 1 4 2 5
	lost := []topology.Replica{{Ordinal: 3, Disk: c.Members[3].Disk}, {Ordinal: 1, Disk: c.Members[1].Disk}}
	c.Members[0].Copies["orders/0"].End = 90 // 5 follows nobody there, but has heard of more
	c.Members[5].Copies["orders/0"] = &upkeeptest.Copy{Topic: "orders", End: 95}
	c.Lose(3, 1)
	v := viewOf(t, c)
	away, losses, err := Losses(v, nil)
	if err != nil || len(away) != 2 || away[0] != lost[1] || len(losses) != 2 {
		t.Fatalf("%v, %+v, %v", away, losses, err)
	}
	if l := losses[0]; l.Missing != 5 || len(l.Left) != 1 || l.Left[0] != 0 || l.Logs != 2 {
		t.Errorf("%+v", l)
	}
	if _, losses, err = Losses(v, lost[:1]); err != nil || len(losses) != 0 {
		t.Errorf("with one of them: %+v, %v", losses, err)
	}
	empty := v.Surveys[0]
	empty.Disk = &uuid.Max
	v.Surveys[1] = empty
	if _, losses, err = Losses(v, lost[:1]); err != nil || len(losses) != 2 {
		t.Errorf("with one of them, while the broker of the other is back with an empty disk: %+v, %v", losses, err)
	}
	delete(v.Surveys, 1)
	for why, r := range map[string]topology.Replica{
		"no range uses":   {Ordinal: 1, Disk: uuid.Max},
		"is running with": {Ordinal: 0, Disk: c.Members[0].Disk},
	} {
		if _, _, err := Losses(v, []topology.Replica{r}); !errors.Is(err, topology.ErrInvalid) || !strings.Contains(err.Error(), why) {
			t.Errorf("%s: %v", why, err)
		}
	}
}

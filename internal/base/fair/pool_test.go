package fair

import (
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/skeinmq/skein/internal/base/memory"
)

// fill reserves single units until the pool rejects one, and returns what the principal holds.
func fill(p *Pool, principal string) int64 {
	for p.Reserve(principal, 1) == nil {
	}
	return p.Held(principal)
}

func TestLonePrincipalGetsExactlyTheLimit(t *testing.T) {
	for _, limit := range []int64{0, 1, 2, 7, 1000} {
		if got := fill(NewPool("p", limit), ""); got != limit {
			t.Errorf("got %d of a limit of %d", got, limit)
		}
	}
}

func TestNewcomerFitsAfterGreedyPrincipals(t *testing.T) {
	p := NewPool("p", 1000)
	for i := range 20 {
		if fill(p, strconv.Itoa(i)) == 0 {
			t.Fatalf("principal %d got nothing", i)
		}
	}
	if got := p.Held("1"); got < 150 {
		t.Errorf("the second principal got %d, want 15%% of the limit", got)
	}
	for i := range 1000 {
		fill(p, strconv.Itoa(i))
	}
	if p.Used() > Bound(1000) {
		t.Errorf("%d units exceed the bound", p.Used())
	}
}

func TestLighterPrincipalGrowsAfterTheHeaviestIsStopped(t *testing.T) {
	p := NewPool("p", 1000)
	p.Charge("light", 300)
	fill(p, "heavy")
	if got := fill(p, "light"); got < 350 {
		t.Errorf("the lighter principal grew from 300 to %d", got)
	}
	if heavy, light := p.Held("heavy"), p.Held("light"); heavy < light {
		t.Errorf("the heavier principal holds %d, and the lighter one %d", heavy, light)
	}
}

func TestWaitAndMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, reg := NewPool("p", 10), prometheus.NewRegistry()
		p.Register(reg)
		RegisterMetrics(reg, "q", 0, func() int64 { return 0 })
		p.Charge("a", 10)
		if err := p.Wait(t.Context(), "a", 1, time.Second); !errors.Is(err, memory.ErrBusy) {
			t.Fatalf("got %v, want ErrBusy", err)
		}
		time.AfterFunc(time.Second, func() { p.Release("a", 4) })
		if err := p.Wait(t.Context(), "a", 1, time.Minute); err != nil {
			t.Fatal(err)
		}
		families, err := reg.Gather()
		if err != nil || len(families) != 3 {
			t.Fatalf("got %d metrics, %v", len(families), err)
		}
		want := map[string]float64{"skein_pool_used": 7, "skein_pool_limit": 10, "skein_pool_rejections_total": 1}
		for _, f := range families {
			m := f.GetMetric()[0]
			if got := m.GetGauge().GetValue() + m.GetCounter().GetValue(); got != want[f.GetName()] {
				t.Errorf("%s is %v, want %v", f.GetName(), got, want[f.GetName()])
			}
		}
	})
}

func TestLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool("p", 320)
		heavy, light := p.Lease("heavy"), p.Lease("light")
		if err := heavy.Grow(1000); err != nil || heavy.Held() != 320 {
			t.Fatalf("an oversized lease holds %d, %v; want the limit", heavy.Held(), err)
		}
		if err := light.Admit(t.Context(), 200, 0); err != nil {
			t.Fatalf("a principal's first request: %v", err)
		}
		light.Resize(20)

		next := p.Lease("heavy")
		admitted := make(chan error)
		go func() { admitted <- next.Admit(t.Context(), 100, time.Minute) }()
		synctest.Wait()
		if !heavy.Blocks() || light.Blocks() {
			t.Errorf("heavy blocks: %t, light blocks: %t; want only the first", heavy.Blocks(), light.Blocks())
		}
		heavy.Release()
		if err := <-admitted; err != nil || p.Used() != 120 {
			t.Errorf("after a release: %v, with %d used", err, p.Used())
		}
	})
}

func TestEveryLimitHasAUsableReserve(t *testing.T) {
	for limit := int64(1); limit <= 20; limit++ {
		p := NewPool("p", limit)
		if fill(p, "greedy"); fill(p, "light") == 0 || p.Used() > Bound(limit) {
			t.Errorf("with a limit of %d, the second principal holds %d of %d units", limit, p.Held("light"), p.Used())
		}
	}
}

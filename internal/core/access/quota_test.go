package access

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type nopAppender struct{}

func (nopAppender) AppendEncoded(context.Context, core.Caller, *core.EncodedRequest) (core.AppendResult, error) {
	return core.AppendResult{}, nil
}

func (nopAppender) AppendPipelined(context.Context, core.Caller, *core.PipelinedRequest) error {
	return nil
}

func (nopAppender) Append(context.Context, core.Caller, *core.AppendRequest) (core.AppendResult, error) {
	return core.AppendResult{}, nil
}

// newAppender returns an appender with a produce quota.
func newAppender(perSecond int64) appender {
	g := newTestGuard(core.ACL{Principal: "*", Operation: "write", Resource: "topic", Name: "t"})
	g.setQuota(core.Quota{ProduceBytesPerSecond: perSecond})
	return appender{g.Guard, nopAppender{}}
}

// newAppend returns a function that appends a request under a produce quota.
func newAppend(perSecond int64) func(core.Caller, *core.AppendRequest) error {
	return newAppender(perSecond).send
}

func (a appender) send(c core.Caller, r *core.AppendRequest) error {
	_, err := a.Append(context.Background(), c, r)
	return err
}

func TestProduceQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAppender(1000)
		send, large := a.send, &core.AppendRequest{Topic: "t", BodyBytes: 4000}
		proxied := core.Caller{Principal: alice.Principal, Via: new(topology.Ordinal)}
		for _, c := range []core.Caller{alice, proxied, {Principal: "User:bob"}} {
			if err := send(c, large); err != nil {
				t.Fatalf("%+v: %v", c, err)
			}
		}
		throttled, ok := errors.AsType[*core.Throttled](send(alice, large))
		if !ok || throttled.RetryAfter != 3*time.Second {
			t.Fatalf("got %#v, want a retry after 3s", throttled)
		}
		time.Sleep(throttled.RetryAfter)
		if err := send(alice, large); err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		pipelined := &core.PipelinedRequest{Topic: "t", BodyBytes: 4000, Stream: &core.AppendStream{MemoryWait: time.Minute}}
		if err := a.AppendPipelined(t.Context(), alice, pipelined); err != nil || time.Since(start) != 4*time.Second {
			t.Errorf("pipelined append: got %v after %v, want success after 4s", err, time.Since(start))
		}
		time.Sleep(4 * time.Second) // pays for the pipelined append
		encoded := &core.EncodedRequest{Topic: "t", Batches: make([]byte, 4000)}
		for _, isThrottled := range []bool{false, true} {
			if _, err := a.AppendEncoded(t.Context(), alice, encoded); errors.As(err, new(*core.Throttled)) != isThrottled {
				t.Errorf("encoded append: got %v, want throttled=%t", err, isThrottled)
			}
		}
	})
}

func TestAppendDoesNotAllocate(t *testing.T) {
	for _, quota := range []int64{0, 1 << 30} {
		send, r := newAppend(quota), &core.AppendRequest{Topic: "t", BodyBytes: 1}
		var err error
		if n := testing.AllocsPerRun(100, func() { err = send(alice, r) }); n != 0 || err != nil {
			t.Errorf("quota %d: %v allocations, error %v", quota, n, err)
		}
	}
}

func BenchmarkAppend(b *testing.B) {
	for _, quota := range []int64{0, 1 << 30} {
		b.Run(fmt.Sprint("quota=", quota), func(b *testing.B) {
			send, r := newAppend(quota), &core.AppendRequest{Topic: "t", BodyBytes: 1}
			for b.Loop() {
				if err := send(alice, r); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestBucketsAreBoundedAndDebtSurvivesEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &newTestGuard().produced
		m.admit(alice, 1, 1000)
		for i := range maxBuckets + 10 {
			m.admit(core.Caller{Principal: fmt.Sprint(i)}, 1, 1)
		}
		if len(m.buckets) != maxBuckets {
			t.Errorf("got %d buckets, want %d", len(m.buckets), maxBuckets)
		}
		time.Sleep(sweepInterval)
		if delay := m.admit(alice, 1, 1); delay != maxRetryAfter || len(m.buckets) != 1 {
			t.Errorf("got delay %v and %d buckets, want only the one in debt", delay, len(m.buckets))
		}
	})
}

type nopSink struct{ core.StreamSink }

func (nopSink) Record([]byte) error { return nil }
func (nopSink) Flush() error        { return nil }

func TestFetchQuotaPacesStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, start := newTestGuard(), time.Now()
		g.setQuota(core.Quota{FetchBytesPerSecond: 1000})
		sink := pacedSink{nopSink{}, t.Context(), g.Guard, alice}
		for range 12 { // the burst and one overdraft are immediate
			if err := sink.Record(make([]byte, 1000)); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(start); took != 10*time.Second {
			t.Errorf("took %v, want 10s", took)
		}
	})
}

func TestAVisitorLeavesFetchQuotaForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newTestGuard()
		g.setQuota(core.Quota{FetchBytesPerSecond: 1000})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		send := func(key string) error {
			visitor := core.Caller{Principal: alice.Principal, Feed: &core.FeedScope{Key: key}}
			sink := pacedSink{nopSink{}, ctx, g.Guard, visitor}
			return sink.Record(make([]byte, 100))
		}
		for range 32 {
			go func() {
				for send("ann") == nil {
				}
			}()
		}
		for range 10 {
			time.Sleep(time.Second)
			synctest.Wait()
			start := time.Now()
			if err := send("bob"); err != nil || time.Since(start) != 0 {
				t.Fatalf("another visitor's record: got %v after %v", err, time.Since(start))
			}
		}
	})
}

type fakeConn struct {
	core.Conn
	close func()
}

func (c *fakeConn) OnClose(fn func()) func() {
	c.close = fn
	return func() {}
}

func TestConnectionQuota(t *testing.T) {
	g, first, second := newTestGuard(), &fakeConn{}, &fakeConn{}
	g.setQuota(core.Quota{Connections: 1})
	expect := func(conn core.Conn, want error) {
		t.Helper()
		if err := g.AdmitConn(core.Caller{Principal: alice.Principal, Conn: conn}); !errors.Is(err, want) {
			t.Fatalf("got %v, want %v", err, want)
		}
	}
	expect(first, nil)
	expect(first, nil)
	expect(second, topology.ErrBusy)
	first.close()
	expect(second, nil)
	second.close()
	if len(g.conns.open) != 0 {
		t.Errorf("still tracked: %v", g.conns.open)
	}
}

func TestConnectionShare(t *testing.T) {
	g, pool := newTestGuard(), fair.NewPool("connections", 20)
	g.conns.pool = pool
	var conns []*fakeConn
	admit := func(principal string) error {
		conns = append(conns, &fakeConn{})
		return g.AdmitConn(core.Caller{Principal: principal, Conn: conns[len(conns)-1]})
	}
	for range pool.Limit() {
		if err := admit("a"); err != nil {
			t.Fatal(err)
		}
	}
	if a, b := admit("a"), admit("b"); !errors.Is(a, topology.ErrBusy) || b != nil {
		t.Errorf("a got %v and b got %v, want only a rejected", a, b)
	}
	conns[0].close()
	conns[1].close()
	if err := admit("a"); err != nil {
		t.Errorf("after closing connections: %v", err)
	}
	for i := 0; admit(fmt.Sprint("other", i)) == nil; i++ {
		if i > 2*int(pool.Limit()) {
			t.Fatal("the pool admits any number of principals")
		}
	}
	if b, admin := admit("b"), admit(core.Superuser); !errors.Is(b, topology.ErrBusy) || admin != nil {
		t.Errorf("with a full pool, b got %v and admin got %v, want only b rejected", b, admin)
	}
	g.setQuota(core.Quota{Connections: 100})
	if err := admit("a"); err != nil {
		t.Errorf("with a quota above the share: %v", err)
	}
}

func TestDecodedRecordsAreCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		send, r := newAppend(1000), &core.AppendRequest{Topic: "t", Records: core.Records{{Value: make([]byte, 4000)}}}
		if first, second := send(alice, r), send(alice, r); first != nil || !errors.Is(second, topology.ErrBusy) {
			t.Errorf("got %v and %v, want the second request throttled", first, second)
		}
	})
}

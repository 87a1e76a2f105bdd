package fair

import (
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/base/memory"
)

const (
	testLimit   = 64 << 20
	testLargest = 16 << 20
)

// upload receives size bytes in doubling steps, at a rate in bytes per second.
func upload(t *testing.T, l *Lease, size, rate int64, isDeclared bool) error {
	need := Need{Most: testLargest}
	if isDeclared {
		need = Whole(size)
	}
	for received := int64(0); received < size; received = need.Now {
		need.Now = min(max(2*received, smallRequest), need.Most)
		if err := l.Receive(t.Context(), need, 24*time.Hour); err != nil {
			return err
		}
		time.Sleep(time.Duration(min(need.Now, size)-received) * time.Second / time.Duration(rate))
	}
	return nil
}

func requireEmpty(t *testing.T, p *Pool) {
	t.Helper()
	entries := len(p.held) + len(p.partial) + len(p.receiving) + len(p.receivers)
	if p.used != 0 || p.partialUsed != 0 || p.partialWaiting != 0 || entries != 0 {
		t.Errorf("at rest: used %d, partial %d, %d entries", p.used, p.partialUsed, entries)
	}
}

func TestLargeUploadCompletesBesideOpenEndedOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool("test", testLimit)
		p.SetLargestRequest(2 * testLargest)
		var uploads sync.WaitGroup
		start := func(size, rate int64, isDeclared bool) {
			l := p.Lease("a")
			uploads.Go(func() {
				defer l.Release()
				if err := upload(t, &l, size, rate, isDeclared); err != nil {
					t.Errorf("%d bytes: %v", size, err)
				}
			})
		}
		for range 80 {
			start(480<<10, 40<<10, false)
		}
		time.Sleep(9 * time.Second)
		start(31<<20, 1<<30, true)
		uploads.Wait()
		requireEmpty(t, p)
	})
}

// The streams never end, so a request that waited for them would starve.
func TestLargestAndSmallRequestsFitBesideStreams(t *testing.T) {
	for _, tc := range []struct{ limit, largest, need int64 }{
		{limit: 64 << 20, largest: 32 << 20, need: 32 << 20},
		{limit: 64 << 20, largest: 64 << 20, need: 40 << 20},
		{limit: 32 << 20, largest: 32 << 20, need: 20 << 20},
		{limit: 16 << 20, largest: 32 << 20, need: 10 << 20},
		{limit: 256 << 20, largest: 32 << 20, need: 32 << 20},
	} {
		for _, streamSize := range []int64{100 << 10, 800 << 10, 3 << 20} {
			p := NewPool("test", tc.limit)
			p.SetLargestRequest(tc.largest)
			for hasStep := true; hasStep; {
				stream := p.Lease("a")
				hasStep = p.takeStep(&stream, Need{Now: streamSize, Most: testLargest})
			}
			for i := range tc.limit / 16 / smallRequest {
				small := p.Lease("a")
				if !p.takeStep(&small, Need{Now: smallRequest, Most: testLargest}) {
					t.Errorf("%+v: no step for small request %d beside streams of %d", tc, i, streamSize)
					break
				}
			}
			large := p.Lease("a")
			for size := int64(1 << 20); size <= tc.need; size += 1 << 20 {
				if !large.TryReceive(Need{Now: size, Most: tc.need}) {
					t.Errorf("%+v: no room for %d bytes beside streams of %d", tc, size, streamSize)
					break
				}
			}
		}
	}
}

func TestRequestsThatFitDoNotWaitForStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool("test", testLargest)
		p.SetLargestRequest(2 * testLargest)
		for range 36 {
			stream := p.Lease("a")
			stream.TryReceive(Need{Now: 128 << 10, Most: testLargest})
		}
		for _, size := range []int64{11 << 20, 200 << 10} {
			began := time.Now()
			l := p.Lease("a")
			err := upload(t, &l, size, 1<<30, size > 1<<20)
			if took := time.Since(began); err != nil || took > time.Second {
				t.Errorf("%d bytes: got %v after %v", size, err, took)
			}
			l.Release()
		}
	})
}

// The burst fills the part for steps and waits, while the steady uploads never leave the pool empty.
func TestOpenEndedBurstCompletesBesideSteadyUploads(t *testing.T) {
	const (
		uploadSeconds = 4
		steadySize    = 1 << 20
		steadyTime    = 2 * time.Minute
	)
	for _, tc := range []struct{ limit, steadyAtOnce, burstSize int64 }{
		{limit: 64 << 20, steadyAtOnce: 8, burstSize: 2 << 20},
		{limit: 64 << 20, steadyAtOnce: 15, burstSize: 2 << 20},
		{limit: 64 << 20, steadyAtOnce: 15, burstSize: 1 << 20},
		{limit: 128 << 20, steadyAtOnce: 40, burstSize: 2 << 20},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := NewPool("test", tc.limit)
			p.SetLargestRequest(2 * testLargest)
			var uploads sync.WaitGroup
			start := func(after time.Duration, size int64, isDeclared bool) {
				uploads.Go(func() {
					time.Sleep(after)
					began := time.Now()
					l := p.Lease("a")
					defer l.Release()
					err := upload(t, &l, size, size/uploadSeconds, isDeclared)
					if took := time.Since(began); err != nil || took > steadyTime/2 {
						t.Errorf("%+v: %d bytes got %v after %v", tc, size, err, took)
					}
				})
			}
			interval := uploadSeconds * time.Second / time.Duration(tc.steadyAtOnce)
			for after := time.Duration(0); after < steadyTime; after += interval {
				start(after, steadySize, true)
			}
			for range tc.limit / tc.burstSize * 5 / 4 {
				start(5*time.Second, tc.burstSize, false)
			}
			uploads.Wait()
			requireEmpty(t, p)
		})
	}
}

func TestRequestsOfOneConnectionUseMostOfTheMargin(t *testing.T) {
	p := NewPool("test", testLimit)
	p.SetLargestRequest(2 * testLargest)
	for i := range 30 {
		stream := p.Lease("a")
		if !p.takeStep(&stream, Need{Now: 1 << 20, Most: testLargest, SharesConnection: true}) {
			t.Fatalf("no step for stream %d", i)
		}
	}
	small := p.Lease("a")
	if !p.takeStep(&small, Need{Now: smallRequest, Most: testLargest}) {
		t.Errorf("no step for a small request while %d bytes are used", p.Used())
	}
}

func TestMediumRequestsDoNotWaitForLargeUploads(t *testing.T) {
	const mediumSize = 1 << 20
	for _, tc := range []struct {
		uploads, size    int64
		isDeclared       bool
		mediums          int
		sharesConnection bool
	}{
		{uploads: 6, size: 8 << 20, mediums: 4},
		{uploads: 6, size: 8 << 20, mediums: 6, sharesConnection: true},
		{uploads: 3, size: 16 << 20, isDeclared: true, mediums: 8, sharesConnection: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := NewPool("test", testLimit)
			p.SetLargestRequest(2 * testLargest)
			var uploads sync.WaitGroup
			for i := range tc.uploads {
				uploads.Go(func() {
					time.Sleep(time.Duration(i) * time.Millisecond)
					l := p.Lease("a")
					defer l.Release()
					if err := upload(t, &l, tc.size, 1<<20, tc.isDeclared); err != nil {
						t.Errorf("%+v: %v", tc, err)
					}
				})
			}
			need := Need{Now: mediumSize, Most: testLargest, SharesConnection: tc.sharesConnection}
			time.Sleep(time.Second / 10)
			for p.Used() > 0 {
				mediums := make([]Lease, tc.mediums)
				for i := range mediums {
					mediums[i] = p.Lease("a")
					if !mediums[i].TryReceive(need) {
						t.Errorf("%+v: request %d must wait while %d bytes are used", tc, i, p.Used())
					}
				}
				for i := range mediums {
					mediums[i].Release()
				}
				time.Sleep(time.Second)
			}
			uploads.Wait()
			requireEmpty(t, p)
		})
	}
}

func TestSteadyOpenEndedUploadsDoNotStarveALargeOne(t *testing.T) {
	const (
		slowUploadTime = 12 * time.Second
		loadTime       = 10 * slowUploadTime // at least
	)
	for _, large := range []struct {
		principal string
		size      int64
	}{{"shipper", 31 << 20}, {"shipper", 44 << 20}, {"other", 31 << 20}} {
		synctest.Test(t, func(t *testing.T) {
			p := NewPool("test", testLimit)
			p.SetLargestRequest(2 * large.size)
			var uploads sync.WaitGroup
			send := func(principal string, size, rate int64, isDeclared bool) {
				l := p.Lease(principal)
				defer l.Release()
				if err := upload(t, &l, size, rate, isDeclared); err != nil {
					t.Errorf("%d bytes of %s: %v", size, principal, err)
				}
			}
			for range 120 {
				uploads.Go(func() {
					for range 10 {
						send("shipper", 480<<10, 40<<10, false)
					}
				})
				time.Sleep(slowUploadTime / 120)
			}
			uploads.Go(func() {
				start := time.Now()
				send(large.principal, large.size, 1<<30, true)
				if took := time.Since(start); took > loadTime/2 { // it waits its turn behind earlier uploads
					t.Errorf("%+v took %v", large, took)
				}
			})
			uploads.Wait()
			requireEmpty(t, p)
		})
	}
}

func TestLargeUploadWaitsForItsExcessOnlyWhileOthersCanFreeIt(t *testing.T) {
	for _, tc := range []struct {
		name    string
		partial int // leases of 512 KiB, before the upload waits
		later   int // requests that take 64 KiB while it waits, and then wait too
		want    error
	}{
		{name: "a complete request ends"},
		{name: "partial leases end", partial: 40},
		{name: "waiting requests hold the memory", later: 100, want: memory.ErrBusy},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := NewPool("test", testLimit)
			p.SetLargestRequest(60 << 20)
			for range tc.partial {
				l := p.Lease("a")
				l.TryReceive(Need{Now: 512 << 10, Most: testLargest})
				time.AfterFunc(time.Second, l.Release)
			}
			large := p.Lease("a")
			if !large.TryReceive(Need{Now: 20 << 20, Most: 60 << 20}) {
				t.Fatalf("%s: the upload was not admitted", tc.name)
			}
			complete := p.Lease("a")
			complete.Resize(5 << 20)
			time.AfterFunc(time.Second, complete.Release)
			var uploads sync.WaitGroup
			for range tc.later {
				uploads.Go(func() {
					time.Sleep(time.Second / 2)
					l := p.Lease("a")
					defer l.Release()
					if err := upload(t, &l, 2*smallRequest, 2*smallRequest, false); err != nil {
						t.Errorf("%s: %v", tc.name, err)
					}
				})
			}

			began := time.Now()
			err := large.Receive(t.Context(), Whole(60<<20), time.Hour)
			waited := time.Since(began)
			if !errors.Is(err, tc.want) || waited != time.Second {
				t.Errorf("%s: got %v after %v, want %v after 1s", tc.name, err, waited, tc.want)
			}
			large.Release()
			uploads.Wait()
		})
	}
}

func TestSlowUploadsCompleteAndLeaveRoom(t *testing.T) {
	for seed := range uint64(12) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			principals := []string{"a", "b", "c"}[:1+seed%3]
			p := NewPool("test", testLimit)
			var uploads sync.WaitGroup
			for range 60 {
				l := p.Lease(principals[random.IntN(len(principals))])
				size := 3<<20 + random.Int64N(testLargest-3<<20)
				isDeclared := seed < 6 || random.IntN(2) == 0
				uploads.Go(func() {
					defer l.Release()
					if err := upload(t, &l, size, 250_000, isDeclared); err != nil {
						t.Errorf("seed %d: %v", seed, err)
					}
				})
			}
			for synctest.Wait(); p.Used() > 0; synctest.Wait() {
				for _, need := range []Need{Whole(100), Whole(smallRequest), {Now: smallRequest, Most: testLargest}} {
					l := p.Lease("light")
					if len(principals) == 1 {
						l = p.Lease("a")
					}
					if !l.TryReceive(need) {
						t.Errorf("seed %d: no room for %+v while %d bytes are used", seed, need, p.Used())
					}
					l.Release()
				}
				time.Sleep(5 * time.Second)
			}
			uploads.Wait()
			requireEmpty(t, p)
		})
	}
}

// Each body is held while it waits for the memory of its content, so they must not fill the pool.
func TestCompressedBodiesCannotDeadlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const compressed = 800_000
		p := NewPool("test", testLimit)
		var uploads sync.WaitGroup
		for i := range int64(100) {
			uploads.Go(func() {
				l := p.Lease("a")
				defer l.Release()
				err := l.Receive(t.Context(), Need{Now: compressed, Declared: compressed, Most: compressed + testLargest}, time.Hour)
				time.Sleep(time.Second)
				content := Whole(compressed + (1+i%16)<<20)
				for err == nil && l.Held() < content.Now {
					err = l.Receive(t.Context(), content, time.Hour)
				}
				if err != nil {
					t.Error(err)
				}
				time.Sleep(time.Second)
			})
		}
		uploads.Wait()
		requireEmpty(t, p)
	})
}

func TestDeclaredLengthHoldsLittle(t *testing.T) {
	p := NewPool("test", testLimit)
	for range 50 {
		stalled := p.Lease("a")
		if !stalled.TryReceive(Need{Now: smallRequest, Declared: testLargest, Most: testLargest}) {
			t.Fatal("a first step did not fit")
		}
	}
	if l := p.Lease("a"); !l.TryReceive(Whole(testLargest)) {
		t.Errorf("no room for a large request while %d bytes are used", p.Used())
	}
}

func TestLargeRequestsWaitInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool("test", testLimit)
		holder := p.Lease("a")
		holder.TryReceive(Whole(40 << 20))
		results := make(chan error)
		for _, size := range []int64{16 << 20, 4 << 20} { // the second would fit
			go func() {
				l := p.Lease("a")
				err := l.Receive(t.Context(), Whole(size), time.Minute)
				l.Release()
				results <- err
			}()
			time.Sleep(time.Second)
		}
		if !holder.Blocks() {
			t.Error("the holder is not reported to be in the way")
		}
		for principal, size := range map[string]int64{"a": 1 << 20, "b": 16 << 20} {
			l := p.Lease(principal)
			if !l.TryReceive(Whole(size)) {
				t.Errorf("%d bytes of %s had to wait", size, principal)
			}
			l.Release()
		}
		began := time.Now()
		first, second := <-results, <-results
		oneFailed := errors.Is(errors.Join(first, second), memory.ErrBusy) && (first == nil || second == nil)
		if waited := time.Since(began); !oneFailed || waited != 58*time.Second {
			t.Errorf("after %s: %v and %v; want the second admitted when the first gives up", waited, first, second)
		}
		holder.Release()
		requireEmpty(t, p)
	})
}

func TestRequestsAsLargeAsThePoolTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool("test", testLargest)
		var uploads sync.WaitGroup
		for range 8 {
			uploads.Go(func() {
				l := p.Lease("a")
				defer l.Release()
				if err := upload(t, &l, testLargest, 1<<20, true); err != nil {
					t.Error(err)
				}
			})
		}
		uploads.Wait()
		requireEmpty(t, p)
	})
}

// Without a step, a body of unknown size must reserve the most that it can need, and waits.
func TestModestBodyOfUnknownSizePassesSlowUploads(t *testing.T) {
	p := NewPool("test", testLimit)
	for p.Used() < 40<<20 {
		slow := p.Lease("a")
		if !slow.TryReceive(Need{Now: 1 << 20, Declared: 2 << 20, Most: 2 << 20}) {
			t.Fatal("a slow upload was not admitted")
		}
	}
	l := p.Lease("a")
	for size := int64(smallRequest); size <= 512<<10; size *= 2 {
		if !l.TryReceive(Need{Now: size, Most: testLargest}) {
			t.Fatalf("no room for %d bytes", size)
		}
	}
}

func TestOpenEndedUploadsLeaveRoomForKnownSizes(t *testing.T) {
	p := NewPool("test", testLimit)
	for range 2 {
		large := p.Lease("a")
		if !large.TryReceive(Whole(15 << 20)) {
			t.Fatal("a large request does not fit the empty pool")
		}
	}
	slow := make([]Lease, 150)
	for i := range slow {
		slow[i] = p.Lease("a")
	}
	for size := int64(smallRequest); size < 400<<10; size += 16 << 10 {
		for i := range slow {
			slow[i].TryReceive(Need{Now: size, Most: testLargest})
		}
	}
	fast := p.Lease("a")
	if !fast.TryReceive(Whole(1 << 20)) {
		t.Errorf("a request of 1 MiB must wait, because others hold %d bytes", p.Used())
	}
}

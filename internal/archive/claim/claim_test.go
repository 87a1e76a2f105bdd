package claim

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const settle = 15 * time.Second

// disk is a data directory.
type disk struct {
	place string
	value []byte
	full  bool
}

// snapshots orders the copies of disks with the writes of running brokers.
var snapshots sync.Mutex

func snapshotOf(disks []disk) []disk {
	snapshots.Lock()
	defer snapshots.Unlock()
	return slices.Clone(disks)
}

// cluster is a set of brokers in a synctest bubble. Its fields change only while they are stopped.
type cluster struct {
	t       *testing.T
	disks   []disk
	evicted string
	dropPut func(from topology.Ordinal, deliver func()) bool // if true, the upload fails, and may be delivered later
	brokers []*broker
	stop    func()
}

type broker struct {
	objectstore.Store // only Get, Put, ListPage and Delete are used
	*cluster
	self    topology.Ordinal
	mounted atomic.Pointer[storetest.Memory]
	calls   *call.Set
	claim   *Store
}

func inBubble(t *testing.T, brokers int, test func(c *cluster, store *storetest.Memory)) {
	synctest.Test(t, func(t *testing.T) { test(newCluster(t, make([]disk, brokers)), storetest.NewMemory()) })
}

func newCluster(t *testing.T, disks []disk) *cluster {
	c := &cluster{t: t, disks: snapshotOf(disks), stop: func() {}}
	t.Cleanup(func() { c.stop() })
	return c
}

// start restarts the brokers with the given stores, of which the last is repeated.
func (c *cluster) start(stores ...*storetest.Memory) *cluster {
	c.stop()
	c.brokers = nil
	for i, d := range c.disks {
		b := &broker{cluster: c, self: topology.Ordinal(i)}
		b.mounted.Store(stores[min(i, len(stores)-1)])
		b.calls = call.NewSet(b.self, b)
		var err error
		if b.claim, err = New(Config{Store: b, Self: b.self, Cluster: b, Calls: b.calls, DB: db{&c.disks[i]}, Place: d.place, Logger: zerolog.Nop()}); err != nil {
			c.t.Fatal(err)
		}
		c.brokers = append(c.brokers, b)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, b := range c.brokers {
		running.Go(func() { _ = b.claim.Run(ctx) })
	}
	c.stop = func() { cancel(); running.Wait() }
	return c
}

// want checks what each broker makes of a write and a deletion. The last error is repeated.
func (c *cluster) want(errs ...error) {
	c.t.Helper()
	time.Sleep(settle)
	synctest.Wait()
	for i, b := range c.brokers {
		want, ctx := errs[min(i, len(errs)-1)], context.Background()
		put, del := b.claim.Put(ctx, "key", nil), b.claim.Delete(ctx, "key")
		if !(errors.Is(put, want) && errors.Is(del, want)) && (want != errAny || put == nil || del == nil) {
			c.t.Fatalf("broker %d: put: %v; delete: %v; want %v", i, put, del, want)
		}
	}
}

var errAny = errors.New("any error")

func (c *cluster) adopt(broker int) {
	c.t.Helper()
	if err := c.brokers[broker].claim.Adopt(context.Background()); err != nil {
		c.t.Fatal(err)
	}
}

func (b *broker) evicts() bool {
	return b.claim.Shared([]topology.Replica{{Ordinal: 0}, {Ordinal: 1}, {Ordinal: 2}}[:min(3, len(b.disks))]) == nil
}

func (b *broker) ID() uuid.UUID         { return uuid.Max }
func (b *broker) EvictedPrefix() string { return b.evicted }

func (b *broker) Replicas() (all []topology.Ordinal) {
	for o := range topology.Ordinal(len(b.disks)) {
		all = append(all, o)
	}
	return all
}

func (b *broker) Live() []topology.Ordinal {
	return slices.Delete(b.Replicas(), int(b.self), int(b.self)+1)
}

func (b *broker) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	return b.brokers[to].calls.Calls()[name](ctx, b.self, body)
}

func (b *broker) Get(ctx context.Context, key string, offset, length int64) ([]byte, error) {
	return b.mounted.Load().Get(ctx, key, offset, length)
}

func (b *broker) Put(ctx context.Context, key string, data []byte) error {
	if b.dropPut != nil && b.dropPut(b.self, func() { _ = b.mounted.Load().Put(context.Background(), key, data) }) {
		return context.DeadlineExceeded
	}
	return b.mounted.Load().Put(ctx, key, data)
}

func (b *broker) Delete(ctx context.Context, key string) error {
	return b.mounted.Load().Delete(ctx, key)
}

func (b *broker) ListPage(ctx context.Context, prefix, after string) ([]objectstore.Object, bool, error) {
	return b.mounted.Load().ListPage(ctx, prefix, after)
}

type db struct{ *disk }

func (d db) Get([]byte) ([]byte, error) { return d.value, nil }

func (d db) Update(_ bool, fn func(put func(key, value []byte), del func(key []byte))) error {
	snapshots.Lock()
	defer snapshots.Unlock()
	if d.full {
		return topology.ErrDiskFull
	}
	fn(func(_, value []byte) { d.value = value }, nil)
	return nil
}

func forSizes(t *testing.T, test func(c *cluster, store *storetest.Memory)) {
	for _, brokers := range []int{1, 2, 3} {
		inBubble(t, brokers, test)
	}
}

func TestA19BareMountPointIsRejected(t *testing.T) {
	forSizes(t, func(c *cluster, store *storetest.Memory) {
		c.start(store).want(nil)
		b, bare := c.brokers[0], storetest.NewMemory()
		epoch := b.claim.Epoch()
		b.mounted.Store(bare)
		if c.want(ErrOtherStore, nil); b.evicts() || len(bare.Keys()) > 0 {
			t.Fatalf("evicts: %t; the mount point has %q", b.evicts(), bare.Keys())
		}
		b.mounted.Store(store)
		if c.want(nil); !b.evicts() || b.claim.Epoch() == epoch {
			t.Fatalf("after the mount, evicts: %t, epoch %d", b.evicts(), b.claim.Epoch())
		}
	})
}

func TestA19FirstClaimNeedsAMajority(t *testing.T) {
	inBubble(t, 3, func(c *cluster, store *storetest.Memory) {
		c.start(storetest.NewMemory(), storetest.NewMemory(), store).want(errAny)
		c.brokers[1].mounted.Store(store)
		c.want(ErrOtherStore, nil)
		c.brokers[0].mounted.Store(store)
		c.want(nil)
	})
}

func TestA19ChangedURL(t *testing.T) {
	forSizes(t, func(c *cluster, store *storetest.Memory) {
		c.start(store).want(nil)
		outdated := store.Snapshot()
		time.Sleep(3 * roundInterval)
		c.stop()
		c.start(storetest.NewMemory()).want(ErrOtherStore)
		c.start(store.Snapshot()).want(nil)
		c.start(outdated).want(ErrOtherOwner)
		c.adopt(0)
		c.want(nil)
	})
}

func TestA19CopyOfTheFilesOwnsNothing(t *testing.T) {
	forSizes(t, func(c *cluster, store *storetest.Memory) {
		c.start(store).want(nil)
		c.stop()
		clone := newCluster(c.t, c.disks)
		for i := range clone.disks {
			clone.disks[i].place = "elsewhere"
		}
		clone.start(store).want(ErrOtherOwner) // although it is the first to start
		c.start(store).want(nil)
		clone.want(ErrOtherOwner)
		clone.adopt(0)
		clone.want(nil)
		c.want(ErrOtherOwner)
	})
}

func TestA19SnapshotOfTheVolumesIsOutdated(t *testing.T) {
	forSizes(t, func(c *cluster, store *storetest.Memory) {
		c.start(store).want(nil)
		clone := newCluster(c.t, c.disks)
		time.Sleep(roundInterval + time.Second)
		clone.start(store).want(ErrOtherOwner)
		c.want(nil)
	})
}

func TestPeersVouchForOneDisk(t *testing.T) {
	for _, change := range []func(c *cluster, snapshot disk){
		func(c *cluster, _ disk) { c.disks[1] = disk{} },
		func(c *cluster, _ disk) { c.disks[1].place = "moved" },
		func(c *cluster, snapshot disk) { c.disks[1] = snapshot },
		func(c *cluster, _ disk) { c.disks = append(c.disks, make([]disk, 4)...) },
		func(c *cluster, _ disk) { c.disks[0].full, c.disks[1].full = true, true },
	} {
		inBubble(t, 3, func(c *cluster, store *storetest.Memory) {
			c.start(store).want(nil)
			snapshot := snapshotOf(c.disks)[1]
			time.Sleep(3 * roundInterval)
			c.stop()
			change(c, snapshot)
			c.start(store).want(nil)
		})
	}
}

func TestA19StoreOfOneBrokerJustifiesNoEviction(t *testing.T) {
	inBubble(t, 1, func(c *cluster, store *storetest.Memory) {
		c.start(store).want(nil)
		c.stop()
		c.disks = append(c.disks, disk{}, disk{})
		if c.start(store, storetest.NewMemory(), storetest.NewMemory()).want(nil, ErrOtherStore); c.brokers[0].evicts() {
			t.Error("broker 0 evicts")
		}
	})
}

func TestStoreWithEvictedRecordsAndNoMarkers(t *testing.T) {
	inBubble(t, 3, func(c *cluster, store *storetest.Memory) {
		c.evicted = "topics/t/"
		_ = store.Put(context.Background(), "topics/t/0/object", nil)
		c.start(storetest.NewMemory()).want(ErrOtherStore)
		c.start(store, storetest.NewMemory()).want(errAny)
		if c.start(store).want(nil); !c.brokers[0].evicts() {
			t.Error("the broker does not evict")
		}
	})
}

func TestUnreliableStoreKeepsItsOwner(t *testing.T) {
	for _, fault := range []storetest.Fault{storetest.Fail, storetest.LoseResponse} {
		inBubble(t, 1, func(c *cluster, store *storetest.Memory) {
			c.start(store).want(nil)
			store.SetFaults(func(op storetest.Op, _ string) storetest.Fault {
				return map[bool]storetest.Fault{true: fault}[op == storetest.OpPut]
			})
			time.Sleep(5 * roundInterval)
			store.SetFaults(nil)
			c.start(store).want(nil)
		})
	}
}

func TestFailingStoreIsNamedAsTheCause(t *testing.T) {
	inBubble(t, 1, func(c *cluster, store *storetest.Memory) {
		store.SetFaults(func(storetest.Op, string) storetest.Fault { return storetest.Fail })
		c.start(store).want(errUndecided)
		claim := c.brokers[0].claim
		if err := claim.Err(); !strings.Contains(err.Error(), storetest.ErrInjected.Error()) {
			t.Errorf("Err() = %v, which lacks the store's error", err)
		}
		store.SetFaults(nil)
		if c.want(nil); claim.Epoch() != 0 {
			t.Errorf("epoch %d after the first acceptance, want 0", claim.Epoch())
		}
	})
}

func TestAdoptOnABareMountPointIsOutvoted(t *testing.T) {
	inBubble(t, 3, func(c *cluster, store *storetest.Memory) {
		c.start(store).want(nil)
		c.brokers[0].mounted.Store(storetest.NewMemory())
		if err := c.brokers[0].claim.Adopt(context.Background()); !errors.Is(err, topology.ErrConflict) {
			t.Errorf("Adopt: %v", err)
		}
		c.brokers[0].mounted.Store(store)
		c.want(nil)
	})
}

func TestPlaceSurvivesARename(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("directories have no place")
	}
	before, after := filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")
	if err := os.Mkdir(before, 0o700); err != nil {
		t.Fatal(err)
	}
	place := PlaceOf(before)
	if err := errors.Join(os.WriteFile(filepath.Join(before, "file"), nil, 0o600), os.Rename(before, after), os.Chmod(after, 0o750)); err != nil {
		t.Fatal(err)
	}
	if PlaceOf(after) != place || PlaceOf(os.TempDir()) == place {
		t.Errorf("%q became %q", place, PlaceOf(after))
	}
}

// A marker that was never uploaded must not count as one that the store lacks.
func TestA19FailedFirstUploadIsNoVote(t *testing.T) {
	for _, size := range []struct{ before, after int }{{1, 2}, {1, 3}, {3, 6}} {
		inBubble(t, size.before, func(c *cluster, store *storetest.Memory) {
			c.start(store).want(nil)
			c.stop()
			c.disks = append(c.disks, make([]disk, size.after-size.before)...)
			healed := time.Now().Add(time.Minute)
			c.dropPut = func(topology.Ordinal, func()) bool { return time.Now().Before(healed) }
			c.start(store)
			time.Sleep(time.Minute)
			c.want(nil)
		})
	}
}

// Some stores allow one write a second to a key, and a marker is one key.
func TestA19MarkerIsWrittenOnceASecond(t *testing.T) {
	forSizes(t, func(c *cluster, store *storetest.Memory) {
		var written sync.Map // the time of each broker's last write
		c.dropPut = func(from topology.Ordinal, _ func()) bool {
			last, ok := written.Swap(from, time.Now())
			if ok && time.Since(last.(time.Time)) < time.Second {
				c.t.Errorf("broker %d has written twice within %s", from, time.Since(last.(time.Time)))
			}
			return false
		}
		wantAccepted := func() { // unlike want, it writes nothing
			time.Sleep(settle)
			for _, b := range c.brokers {
				if err := b.claim.Err(); err != nil {
					c.t.Fatalf("broker %d: %v", b.self, err)
				}
			}
		}
		c.start(store)
		wantAccepted()
		c.start(storetest.NewMemory())
		time.Sleep(settle)
		c.adopt(0)
		wantAccepted()
	})
}

func TestA19LateFirstUploadIsRecognized(t *testing.T) {
	forSizes(t, func(c *cluster, store *storetest.Memory) {
		var dropped sync.Map
		c.dropPut = func(from topology.Ordinal, deliver func()) bool {
			_, again := dropped.LoadOrStore(from, true)
			if !again {
				time.AfterFunc(settle/2, deliver)
			}
			return !again
		}
		c.start(store).want(nil)
	})
}

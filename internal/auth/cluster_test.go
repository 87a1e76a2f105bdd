package auth

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
)

var (
	root       = core.Caller{Principal: core.Superuser}
	adminLogin = core.Credentials{User: "admin", Password: "root password"}
	aliceLogin = core.Credentials{User: "alice", Password: "wonder land"}
)

// fakeCluster connects three brokers through an in-memory log that broker 0 leads.
type fakeCluster struct {
	brokers    []*Accounts
	generation topology.Version
	lost       bool   // gaps are permanent
	slowDisk   bool   // the leader has not written any record yet
	overtake   []byte // a document that lands just before the next append

	mu       sync.Mutex
	batches  [][]byte // one record each; nil is a gap
	leaseErr error
}

func newCluster(t testing.TB, options ...func(*Config)) *fakeCluster {
	c := &fakeCluster{}
	file := passwordFile(t, adminLogin.Password)
	for self := range topology.Ordinal(3) {
		cfg := Config{
			Enabled: true, AdminPasswordFile: file, MaxStaleness: time.Hour, Self: self,
			Log: c, Appender: c, Cluster: c,
			Authorize: func(core.Caller, core.Operation) error { return nil },
		}
		for _, option := range options {
			option(&cfg)
		}
		a, err := New(cfg)
		wantErr(t, err, nil)
		c.brokers = append(c.brokers, a)
	}
	return c
}

// withAlice creates a user and returns a broker that is not the leader.
func (c *fakeCluster) withAlice(t testing.TB) *Accounts {
	wantErr(t, c.brokers[1].PutUser(t.Context(), root, "alice", aliceLogin.Password), nil)
	return c.brokers[2]
}

func (c *fakeCluster) Serve(token.Token) (topology.Version, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.generation, c.leaseErr
}

func (c *fakeCluster) setLeaseErr(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaseErr = err
}

func (c *fakeCluster) Leader(token.Token) (topology.Ordinal, error) { return 0, nil }
func (c *fakeCluster) Replicas() []topology.Ordinal                 { return []topology.Ordinal{0, 1, 2} }
func (c *fakeCluster) Live() []topology.Ordinal                     { return c.Replicas() }
func (c *fakeCluster) Begin(topology.LogID) (topology.Offset, bool) { return 0, true }

func (c *fakeCluster) Call(ctx context.Context, to topology.Ordinal, name string, body []byte) ([]byte, error) {
	return c.brokers[to].Calls()[name](ctx, 0, body)
}

func (c *fakeCluster) Lost(_ topology.LogID, at topology.Offset) (topology.Offset, bool) {
	if c.lost {
		return at + 1, true
	}
	return 0, false
}

func (c *fakeCluster) HighWatermark(topology.LogID) topology.Offset {
	c.mu.Lock()
	defer c.mu.Unlock()
	return topology.Offset(len(c.batches))
}

func (c *fakeCluster) Info(log topology.LogID) data.LogInfo {
	if c.slowDisk {
		return data.LogInfo{}
	}
	end := c.HighWatermark(log)
	return data.LogInfo{End: end, HighWatermark: end}
}

func (c *fakeCluster) Read(_ topology.LogID, from topology.Offset, _ int, _ []byte) (data.ReadResult, []byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.batches[from] == nil {
		return data.ReadResult{Next: from + 1, Missing: []data.OffsetRange{{From: from, To: from + 1}}}, nil, nil
	}
	return data.ReadResult{Next: from + 1, Batches: []data.Batch{{Bytes: c.batches[from]}}}, nil, nil
}

func (c *fakeCluster) Append(_ context.Context, _ topology.LogID, _ token.Token, records []recordbatch.Record) (at topology.Offset, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.overtake != nil {
		records, c.overtake = []recordbatch.Record{{Key: records[0].Key, Value: c.overtake}, records[0]}, nil
	}
	for _, r := range records {
		at = topology.Offset(len(c.batches))
		var b recordbatch.Builder
		b.Reset(0)
		b.Append(&r)
		batch := b.Seal(nil)
		recordbatch.SetPosition(batch, at, 1)
		c.batches = append(c.batches, batch)
	}
	return at, nil
}

// callerWith returns the caller that a transport builds from accepted credentials.
func callerWith(principal string, cr core.Credentials) core.Caller {
	return core.Caller{Principal: principal, Login: &cr}
}

func passwordFile(t testing.TB, content string) string {
	path := filepath.Join(t.TempDir(), "password")
	wantErr(t, os.WriteFile(path, []byte(content), 0o600), nil)
	return path
}

func wantErr(t testing.TB, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got error %v, want %v", got, want)
	}
}

func wantPrincipal(t testing.TB, a *Accounts, cr core.Credentials, want string) {
	t.Helper()
	if got, err := a.Authenticate(t.Context(), cr); got != want || err != nil {
		t.Fatalf("authenticated as %q, %v; want %q", got, err, want)
	}
}

func wantRejected(t testing.TB, a *Accounts, cr core.Credentials, want error) {
	t.Helper()
	_, err := a.Authenticate(t.Context(), cr)
	wantErr(t, err, want)
}

// load makes a stored document the current one of all brokers.
func (c *fakeCluster) load(t *testing.T, stored string) {
	key := offsetKey(c.HighWatermark(topology.LogID{}))
	_, err := c.Append(t.Context(), topology.LogID{}, logToken, []recordbatch.Record{{Key: []byte(key), Value: []byte(stored)}})
	wantErr(t, err, nil)
	c.brokers[0].store.notify(t.Context())
}

package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/testport"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/localdb"
	"github.com/skeinmq/skein/internal/node/lifecycle"
	"github.com/spf13/pflag"
)

// A broker that is reported to stop while it starts has stopped as one that ran: without an error, so its process ends with status 0.
func TestStopWhileStarting(t *testing.T) {
	host := fmt.Sprintf("127.91.%d.%d", os.Getpid()>>8&0xff, os.Getpid()&0xff|1)
	testport.NeedHosts(t, host)
	if err := runStopped(t, t.TempDir(), host); err != nil {
		t.Error(err)
	}
}

// A broker of a cluster that has lost its database, but not its logs, does not know where these were cut, and others may not know any
// more: it could never take part in all of its ranges again.
func TestLostDatabaseInACluster(t *testing.T) {
	dir := t.TempDir()
	store, err := data.Open(data.Config{
		Dir:          filepath.Join(dir, "data"),
		KV:           memfs.NewKV(memfs.New(1, 1<<30)),
		ReserveBytes: 16 << 20, // the default is a share of the disk, which may be nearly full
	})
	if err != nil {
		t.Fatal(err)
	}
	var b recordbatch.Builder
	b.Reset(1)
	b.Append(&recordbatch.Record{Timestamp: 1, Value: []byte("v")})
	a := &data.Append{Log: topology.LogID{Topic: uuid.New()}, Version: 1, Batch: b.Seal(nil)}
	store.Commit([]*data.Append{a})
	if err := errors.Join(a.Err, store.Close()); err != nil {
		t.Fatal(err)
	}
	for range 2 { // it says so each time
		if err := runStopped(t, dir, "127.91.0.1,127.91.0.2,127.91.0.3"); err == nil || !strings.Contains(err.Error(), "empty data directory") {
			t.Errorf("%v", err)
		}
	}
}

// The process of a force-deleted pod may still hold the data directory when its successor starts.
func TestPodWaitsForThePreviousOne(t *testing.T) {
	settings := conf.Settings{StatefulSet: "skein", DataDir: t.TempDir()}
	synctest.Test(t, func(t *testing.T) {
		held, err := localdb.Lock(databaseDir(settings.DataDir))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := lockDataDir(t.Context(), &settings, zerolog.Nop()); !errors.Is(err, localdb.ErrLocked) || !strings.Contains(err.Error(), "previous pod") {
			t.Errorf("while the previous pod runs: %v", err)
		}
		time.AfterFunc(10*time.Second, func() { held.Close() })
		lock, err := lockDataDir(t.Context(), &settings, zerolog.Nop())
		if err != nil {
			t.Fatal(err)
		}
		lock.Close()
	})
}

// The kubelet would wait for as long as a drain may take.
func TestDeletedPodAbandonsAStartThatHangs(t *testing.T) {
	const hang = 24 * time.Hour
	members, err := discovery.NewStatic(0, []string{"127.0.0.1"})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		// The first warning blocks. Afterwards the start fails for lack of a data directory.
		block := sync.OnceFunc(func() { time.Sleep(hang) })
		logger := zerolog.New(io.Discard).Hook(zerolog.HookFunc(func(*zerolog.Event, zerolog.Level, string) { block() }))
		settings := conf.Settings{StatefulSet: "skein", DataDir: os.DevNull, Auth: conf.Auth{Mode: conf.AuthOptional}}
		cfg := Config{Settings: settings, Logger: logger}
		signaled, cancel := context.WithCancel(t.Context())
		cancel()
		began := time.Now()
		err := run(signaled, cfg, members, nil)
		if took := time.Since(began); !errors.Is(err, lifecycle.ErrStopDeadline) || took != 11*time.Minute {
			t.Errorf("ended after %v with %v, want the stop deadline after 11m", took, err)
		}
		time.Sleep(hang) // lets the abandoned start end
	})
}

// runStopped runs broker 0 of some hosts, and stops it as soon as it has started.
func runStopped(t *testing.T, dir, hosts string) error {
	t.Helper()
	env := map[string]string{"SKEIN_DATA_DIR": dir, "SKEIN_BROKERS": hosts, "SKEIN_ORDINAL": "0"}
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	conf.RegisterFlags(flags)
	cfg, err := conf.Load(flags, func(name string) (string, bool) { v, ok := env[name]; return v, ok })
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	return Run(ctx, Config{Settings: cfg, Opened: func(Endpoints) { stop() }})
}

//go:build integration

package client

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/test/harness"
)

// damageReports is a log destination that counts the client's reports of damaged batches, and
// allows no warning from a broker.
type damageReports struct {
	atomic.Int64
	t *testing.T
}

func (r *damageReports) Write(line []byte) (int, error) {
	r.Add(int64(bytes.Count(line, []byte("received a damaged batch"))))
	if bytes.Contains(line, []byte("ignored")) {
		r.t.Errorf("the client logged %s", line)
	}
	return len(line), nil
}

// Brokers send a backlog to the Go client unverified. Whichever field of a stored batch is damaged,
// the application gets the original records once, and the leader repairs its copy.
func TestBacklogWithDamagedBatches(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	drainDamagedBacklog(t, nil)
}

// With TLS, brokers copy the files that they would otherwise pass to sendfile.
func TestBacklogWithDamagedBatchesOverTLS(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	drainDamagedBacklog(t, harness.NewSecurity(t))
}

// drainDamagedBacklog uses plaintext if security is nil.
func drainDamagedBacklog(t *testing.T, security *harness.Security) {
	const records = 40
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	value := func(offset int) []byte {
		noise := make([]byte, 40_000)
		_, _ = rand.NewChaCha8([32]byte{byte(offset)}).Read(noise)
		return fmt.Appendf(nil, `"%x"`, noise)
	}
	fields := map[string]int{"offset": 7, "length": 11, "generation": 15, "count": 60, "value": 1000} // one topic each
	cluster := harness.StartCluster(t, harness.ClusterOptions{Security: security})
	cluster.WaitWhole(t, time.Minute)
	for field := range fields {
		cluster.Broker(0).CreateTopic(t, field, 1, "")
		for offset := range records {
			cluster.Broker(0).MustProduce(t, field, "k", string(value(offset)))
		}
		cluster.WaitAlike(t, field)
	}
	for i := range cluster.Size() {
		cluster.Stop(t, i) // flushes its segments
		cluster.Start(t, i)
		cluster.WaitWhole(t, time.Minute)
	}

	reports := damageReports{t: t}
	cfg := client.Config{Servers: cluster.Hosts, Logger: slog.New(slog.NewTextHandler(&reports, nil))}
	if security != nil {
		cfg.Servers = []string{"https://" + cluster.Hosts[0] + ":9250"}
		cfg.TLS = security.ClientTLS(t, "")
		cfg.User, cfg.Password = "admin", security.AdminPassword
	}
	c, err := client.New(cfg)
	must(err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	intact := map[string][]byte{} // by file
	for field, at := range fields {
		topic := cluster.Broker(0).Topic(t, field)
		file := filepath.Join(cluster.Dirs[topic.Logs[0].Leader], "data", "logs", topic.ID, "0", fmt.Sprintf("%020d.log", 0))
		intact[file], err = os.ReadFile(file)
		must(err)
		must(flipBit(file, intact[file], 22, at))

		k, err := c.Consumer(client.ConsumerConfig{Group: field, Topics: []string{field}, StartAt: client.Earliest, MaxBytes: 500_000})
		must(err)
		for next := int64(0); next < records; {
			got, err := k.Poll(ctx, 3)
			must(err)
			for _, r := range got {
				if r.Offset != next || !bytes.Equal(r.Value, value(int(r.Offset))) {
					t.Fatalf("damaged %s: got offset %d with %d bytes, want offset %d", field, r.Offset, len(r.Value), next)
				}
				next++
			}
			must(k.Commit(ctx))
		}
		must(k.Close(ctx))
	}
	for file, want := range intact {
		harness.Eventually(t, 30*time.Second, file+" to be repaired", func() bool {
			stored, _ := os.ReadFile(file)
			return bytes.Equal(stored, want)
		})
	}
	// The broker itself finds damage in a header at which a response would end.
	t.Logf("the client found %d of %d damaged batches", reports.Load(), len(fields))
	if runtime.GOOS == "linux" && reports.Load() == 0 {
		t.Error("unverified responses were not tested")
	}
}

// flipBit changes byte at of a batch in a segment file that has the given content.
func flipBit(file string, content []byte, batch, at int) error {
	start := 0
	for range batch {
		start += 12 + int(binary.BigEndian.Uint32(content[start+8:]))
	}
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{content[start+at] ^ 1}, int64(start+at))
	return errors.Join(err, f.Close())
}

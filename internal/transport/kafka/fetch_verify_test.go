//go:build integration

package kafka_test

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Each client reads a partition of its own, in which a batch of the second response is damaged.
func TestOnlyVerifyingClientsMeetDamageAndOnlyOnce(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	for _, setting := range []string{"auto", "always"} {
		t.Run(setting, func(t *testing.T) { testDamagedBacklog(t, setting) })
	}
}

func testDamagedBacklog(t *testing.T, setting string) {
	t.Parallel()
	const damaged = 14
	clients := []struct {
		software string
		verifies bool
		restarts bool // it drops the whole response after a mismatch
	}{{"kgo", true, false}, {"kafka-python", false, false}, {"sarama", true, true}, {"librdkafka", false, false}, {"apache-kafka-java", false, false}}
	dir, records := t.TempDir(), noiseRecords(slices.Repeat([]int{100_000}, 18)...)
	b := nodetest.Start(t, "--data-dir="+dir)
	b.Create("t", len(clients))
	for p := range clients {
		b.Add("t", p, records...)
	}
	b.Stop()
	b = nodetest.Start(t, "--data-dir="+dir, "--kafka-fetch-verify="+setting) // a clean stop has flushed the segments
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if filepath.Ext(path) != ".log" {
			return nil
		}
		stored, err := os.ReadFile(path)
		if at := bytes.Index(stored, records[damaged].Value[:100]); at >= 0 {
			stored[at]++
			return os.WriteFile(path, stored, 0o600)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for partition, tc := range clients {
		cl, mismatches := newClient(t, b, kgo.SoftwareNameAndVersion(tc.software, "1")), 0
		for next := int64(0); next < int64(len(records)) && mismatches < 2; {
			req := fetchFrom("t", next)
			req.Topics[0].Partitions[0].Partition = int32(partition)
			p := fetchPartitions(t, cl, req)[0]
			fetched, after := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{Offset: next}, &p, kgo.DefaultDecompressor(), nil)
			if fetched.Err != nil {
				mismatches++
			}
			if fetched.Err == nil || !tc.restarts {
				next = after
			}
		}
		if want := tc.verifies && setting == "auto" && runtime.GOOS == "linux"; mismatches > 1 || (mismatches == 1) != want {
			t.Errorf("%s met %d mismatches", tc.software, mismatches)
		}
	}
}

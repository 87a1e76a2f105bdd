//go:build kafka

package lagmonitor

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"
)

var cost = flag.Duration("cost", 0, "how long to measure what `broker monitor` costs with 1,000 groups of 24 partitions")

// TestCost prints processor time and memory of the program as it is shipped, beside groups that commit all their partitions every ten seconds.
func TestCost(t *testing.T) {
	if *cost == 0 {
		t.Skip("with -cost 1m it measures")
	}
	const groups, partitions, topic = 1000, 24, "cost"
	cl, err := kgo.NewClient(kgo.SeedBrokers(broker), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	if _, err := admin.CreateTopic(t.Context(), partitions, 1, nil, topic); err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	program, config := filepath.Join(dir, "broker"), filepath.Join(dir, "monitor.yaml")
	build := exec.Command("go", "build", "-o", program, "../../../cmd/broker")
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	settings := fmt.Sprintf("listen: 127.0.0.1:0\nclusters:\n  real:\n    kafka:\n      servers: [%q]\n", broker)
	if err := os.WriteFile(config, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	monitor := exec.Command(program, "monitor", "--config", config)
	monitor.Stderr = &log
	monitor.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := monitor.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = monitor.Process.Signal(syscall.SIGTERM)
		_ = monitor.Wait()
		t.Logf("the monitor said:\n%s", log.String())
	}()

	commits := 0
	round := func(offset int64) {
		var g errgroup.Group
		g.SetLimit(8)
		for i := range groups {
			g.Go(func() error {
				var offsets kadm.Offsets
				for p := range int32(partitions) {
					offsets.AddOffset(topic, p, offset, -1)
				}
				return admin.CommitAllOffsets(t.Context(), "group-"+strconv.Itoa(i), offsets)
			})
		}
		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}
		for p := range int32(partitions) {
			cl.Produce(t.Context(), &kgo.Record{Topic: topic, Partition: p, Value: []byte("x")}, nil)
		}
		commits += groups * partitions
	}
	round(0)
	round(0)
	commits = 0
	before, began := spent(t, monitor.Process.Pid), time.Now()
	for offset := int64(1); time.Since(began) < *cost; offset++ {
		next := time.Now().Add(10 * time.Second)
		round(offset)
		time.Sleep(time.Until(next))
	}
	used, took := spent(t, monitor.Process.Pid)-before, time.Since(began)
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", monitor.Process.Pid))
	if err != nil {
		t.Fatal(err)
	}
	_, rss, _ := bytes.Cut(status, []byte("VmRSS:"))
	rss, _, _ = bytes.Cut(rss, []byte("\n"))
	t.Logf("%d commits in %v: %.2f s of processor time, %.2f %% of a core; %s resident", commits, took.Round(time.Second), used.Seconds(),
		100*used.Seconds()/took.Seconds(), bytes.TrimSpace(rss))
}

// spent is the processor time of a process so far. The kernel counts it in hundredths of a second.
func spent(t *testing.T, pid int) time.Duration {
	t.Helper()
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	user, err1 := strconv.Atoi(string(fields[11]))
	system, err2 := strconv.Atoi(string(fields[12]))
	if err1 != nil || err2 != nil {
		t.Fatalf("no times in %s", stat)
	}
	return time.Duration(user+system) * 10 * time.Millisecond
}

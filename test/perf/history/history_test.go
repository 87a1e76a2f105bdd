//go:build cluster

package history

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"
)

var (
	size    = flag.String("size", "400MiB", "history on each broker")
	window  = flag.Duration("window", 8*time.Second, "length of each latency measurement")
	profile = flag.String("refill-profile", "", "file for a CPU profile of the broker during its unlimited refill")
)

const (
	topic       = "history"
	partitions  = 12
	recordBytes = 1 << 10
	mib         = 1 << 20
	defaultRate = 32 * mib
	timeout     = 5 * time.Minute

	replaced = 2 // the broker that gets new disks
)

func TestMain(m *testing.M) { harness.Main(m) }

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

type cluster struct {
	*harness.Cluster
	b       *testing.B
	peakRSS int64 // of any broker so far
}

// BenchmarkHistory takes three brokers through two new disks, a restart and growth to four. They start
// at the lowest repair rate, so that a copy stands still until a measurement releases it.
func BenchmarkHistory(b *testing.B) {
	bytes, err := units.ParseSize(*size)
	must(b, err)
	c := &cluster{b: b}
	c.Cluster = harness.StartCluster(b, harness.ClusterOptions{Most: 4, Env: map[string]string{
		"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort), "SKEIN_REPAIR_RATE": "1KiB",
		"GOMEMLIMIT":       "410MiB", // as in the chart
		"SKEIN_PPROF":      "true",
		"SKEIN_SCRUB_RATE": "0", // its reads would count as those of a lookup
	}})
	c.Broker(0).CreateTopic(b, topic, partitions, "")
	c.setRate(topology.MaxRepairRate)

	perPartition := bytes / recordBytes / partitions
	older := perPartition * 7 / 10
	c.fill(older)
	lookup := point{time: time.Now().Add(10 * time.Millisecond), offset: older}
	time.Sleep(20 * time.Millisecond)
	c.fill(perPartition - older)
	c.WaitWhole(b, timeout)

	c.measureUnlimitedRefill()
	c.measurePause("restart", func() {
		c.notePeakRSS()
		c.Stop(b, 1)
		c.start(1)
	})
	c.finishCopy()
	c.measureTimeLookups(lookup) // the leaders are now a warm, a restarted and a refilled broker

	c.measurePause("new-disk", c.replaceDisk)
	c.measurePacedRefill()
	c.finishCopy()
	c.measurePause("growth", func() {
		c.Resize(b, 4, timeout)
		c.awaitLeading(3)
		c.setRate(defaultRate)
	})

	c.notePeakRSS()
	c.report(float64(c.peakRSS)/mib, "peak-RSS-MiB")
	b.ReportMetric(0, "ns/op")
}

// report also prints a figure at once, so that a run that fails later keeps it.
func (c *cluster) report(value float64, unit string) {
	fmt.Printf("%s %10.2f %s\n", time.Now().Format(time.TimeOnly), value, unit)
	c.b.ReportMetric(value, unit)
}

func (c *cluster) notePeakRSS() {
	for _, broker := range c.Live() {
		c.peakRSS = max(c.peakRSS, broker.PeakRSS(c.b))
	}
}

func (c *cluster) kafka() *kgo.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Hosts[0]), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(256<<10))
	must(c.b, err)
	return client
}

// fill writes incompressible records to every partition.
func (c *cluster) fill(perPartition int64) {
	client := c.kafka()
	defer client.Close()
	noise := make([]byte, 16*mib)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // it never fails
	var result kgo.FirstErrPromise
	for i := range perPartition * partitions {
		value := noise[rand.IntN(len(noise)-recordBytes):][:recordBytes]
		client.Produce(c.b.Context(), &kgo.Record{Topic: topic, Partition: int32(i % partitions), Value: value}, result.Promise())
	}
	must(c.b, result.Err())
}

func (c *cluster) setRate(bytesPerSecond int64) {
	var change topology.RepairRateChange
	body := fmt.Sprintf(`{"bytesPerSecond":%d}`, bytesPerSecond)
	c.Broker(0).MustJSON(c.b, &change, http.MethodPut, harness.AdminPort, "/v1/cluster/repair-rate", body, "Content-Type", "application/json")
	if len(change.Unconfirmed) > 0 {
		c.b.Fatalf("brokers %v did not confirm the rate", change.Unconfirmed)
	}
}

func (c *cluster) repairStatus() topology.RepairStatus {
	var status topology.Survey
	c.Broker(replaced).MustJSON(c.b, &status, http.MethodGet, harness.AdminPort, fmt.Sprint("/v1/brokers/", replaced), "")
	return *status.Repair
}

func (c *cluster) finishCopy() {
	c.setRate(topology.MaxRepairRate)
	c.WaitWhole(c.b, timeout)
}

func (c *cluster) start(broker int) {
	must(c.b, c.Start(c.b, broker).WaitReady(timeout))
	c.awaitLeading(broker)
}

func (c *cluster) awaitLeading(broker int) {
	harness.Eventually(c.b, timeout, "the broker leads", func() bool { return c.Leads(broker) > 0 })
}

// replaceDisk returns once the broker leads again, without its history.
func (c *cluster) replaceDisk() {
	c.notePeakRSS()
	c.Stop(c.b, replaced)
	c.Wipe(c.b, replaced)
	c.start(replaced)
}

// measureUnlimitedRefill compares the refill of an idle cluster's broker with a plain copy.
func (c *cluster) measureUnlimitedRefill() {
	c.replaceDisk()
	syscall.Sync()
	plain := plainCopy(c.b, c.Dirs[0])
	syscall.Sync()

	var profiling errgroup.Group
	if *profile != "" {
		profiling.Go(func() error { return saveProfile(c.Broker(replaced), min(2*plain, 10*time.Second)) })
	}
	began := time.Now()
	c.setRate(topology.MaxRepairRate)
	harness.Eventually(c.b, timeout, "the refill ends", func() bool { return c.repairStatus().MissingRecords == 0 })
	refill := time.Since(began)
	must(c.b, profiling.Wait())
	c.WaitWhole(c.b, timeout)

	c.report(plain.Seconds(), "plain-copy-s")
	c.report(refill.Seconds(), "refill-s")
	c.report(refill.Seconds()/plain.Seconds(), "refill/plain")
}

func saveProfile(broker *harness.Broker, length time.Duration) error {
	path := fmt.Sprint("/debug/pprof/profile?seconds=", 1+int(length.Seconds()))
	r, err := broker.Do(http.MethodGet, harness.MetricsPort, path, nil)
	if err != nil {
		return err
	}
	return os.WriteFile(*profile, []byte(r.Body), 0o644)
}

// measurePacedRefill compares the latency of writes while a copy stands still, and while it runs at the
// default rate.
func (c *cluster) measurePacedRefill() {
	syscall.Sync()
	idle := c.writeDuring(func() { time.Sleep(*window) })

	var speed float64
	copying := c.writeDuring(func() {
		before := c.repairStatus()
		lasts := time.Duration(before.MissingBytes * 1000 / defaultRate * int64(time.Millisecond))
		began := time.Now()
		c.setRate(defaultRate)
		time.Sleep(min(*window, lasts*3/4))
		speed = float64(c.repairStatus().CopiedBytes-before.CopiedBytes) / time.Since(began).Seconds()
	})

	c.report(speed/mib, "paced-MiB/s")
	c.report(idle.quantile(0.99), "p99-idle-ms")
	c.report(copying.quantile(0.99), "p99-copying-ms")
	c.report(copying.quantile(0.99)/idle.quantile(0.99), "p99-copying/idle")
}

// measurePause reports the slowest write during a change and the moves of ranges that follow it.
func (c *cluster) measurePause(name string, change func()) {
	writes := c.writeDuring(func() {
		change()
		time.Sleep(*window / 2)
	})
	c.report(writes.quantile(1), "pause-"+name+"-ms")
}

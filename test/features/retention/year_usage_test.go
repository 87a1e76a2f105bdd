//go:build integration

package retention

import (
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// usageCounts has the amounts of resources, by name and summed over all brokers.
type usageCounts map[string]int64

// holdings measures what the brokers and the resident Go client hold now.
func (y *calendar) holdings() usageCounts {
	counts := usageCounts{}
	for _, b := range y.Running() {
		for line := range strings.Lines(y.metrics(b.Ordinal())) {
			if !strings.HasPrefix(line, "#") {
				counts["metric series"]++
			}
		}
		y.measureDisk(b.Ordinal(), counts)
	}
	for _, topic := range nodetest.Decode[struct {
		Topics []struct{ Usage struct{ Bytes int64 } }
	}](y.t, y.ok("GET /v1/topics?usage=true", "")).Topics {
		counts["record bytes"] += topic.Usage.Bytes
	}
	objects, err := y.store.List(y.t.Context(), "")
	y.must(err)
	for _, object := range objects {
		counts["archived objects"]++
		counts["archived bytes"] += object.Size
	}

	synctest.Wait()
	y.takeCensus(counts)
	counts["goroutines"] = int64(runtime.NumGoroutine())
	if files, err := os.ReadDir("/dev/fd"); err == nil {
		counts["open files"] = int64(len(files))
	}
	runtime.GC()
	runtime.GC() // a sync.Pool takes two
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	counts["heap bytes"] = int64(memory.HeapAlloc)
	for _, b := range y.Running() {
		counts["heap bytes"] -= int64(len(b.Log())) // which only the test keeps
	}
	return counts
}

func (y *calendar) takeCensus(counts usageCounts) {
	c := census{counts: counts, seen: map[reference]bool{}}
	c.walk(reflect.ValueOf(y.producer), "") // and its client
	for _, b := range y.Running() {
		c.walk(reflect.ValueOf(b.Core), "")
	}
	if len(c.databases) != y.Size() {
		y.t.Fatalf("the census has reached %d databases, want one for each broker", len(c.databases))
	}
	for _, db := range c.databases {
		y.must(db.Scan(nil, func(key, value []byte) error {
			counts["database keys under "+keySpace.FindString(string(key))]++
			counts["database bytes"] += int64(len(key) + len(value))
			return nil
		}))
	}
}

var keySpace = regexp.MustCompile(`^(n/.|[a-z]/([a-z]+/)?)`)

func (y *calendar) measureDisk(broker int, counts usageCounts) {
	y.must(filepath.Walk(y.DataDir(broker), func(path string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		counts["files"]++
		if !info.IsDir() && info.Name() != "reserve" {
			counts["disk bytes"] += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	}))
}

func (y *calendar) metrics(broker int) string {
	return y.api.At("http://"+y.Broker(broker).MetricsAddr).Want(200, "GET /metrics", "").Body
}

// spent returns the work that has been done since the start.
func (y *calendar) spent() usageCounts {
	counts := usageCounts{}
	for i := range y.Size() {
		for line := range strings.Lines(y.metrics(i)) {
			if strings.HasPrefix(line, "skein_peer_calls_total") {
				calls, err := strconv.ParseFloat(strings.TrimSpace(line[strings.LastIndex(line, " "):]), 64)
				y.must(err)
				counts["peer calls"] += int64(calls)
			}
		}
	}
	for _, op := range []storetest.Op{storetest.OpPut, storetest.OpGet, storetest.OpList, storetest.OpDelete} {
		counts["store requests"] += int64(y.store.Requests(op))
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	counts["allocations"] = int64(memory.Mallocs)
	return counts
}

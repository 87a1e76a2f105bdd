package data_test

import (
	"fmt"
	"runtime"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/data/memfs"
)

// BenchmarkCompact runs one pass over b.N records, two for each key, on the real file system. The
// bytes allocated by the whole pass are an upper bound for its memory.
func BenchmarkCompact(b *testing.B) {
	k := &keyedLog{t: b, cfg: data.Config{Dir: b.TempDir(), KV: memfs.NewKV(memfs.New(1, 1<<20)), Flush: data.FlushInterval}}
	k.open()
	defer k.store.Close()
	var builder recordbatch.Builder
	for i := 0; i < b.N; {
		for builder.Reset(0); builder.Count() < 500; i++ {
			builder.Append(&recordbatch.Record{Key: fmt.Append(nil, i/2), Value: make([]byte, 100)})
		}
		a := &data.Append{Log: keyedID, Version: 1, Batch: builder.Seal(nil)}
		commitAlone(k.store, a)
		k.must(a.Err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	b.ResetTimer()
	k.must(k.compact(k.store.Info(keyedID).End, 0))
	b.StopTimer()
	runtime.ReadMemStats(&after)
	b.ReportMetric(float64(after.TotalAlloc-before.TotalAlloc)/(1<<20), "MiB/pass")
}

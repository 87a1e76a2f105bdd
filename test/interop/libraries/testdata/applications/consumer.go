// A consumer that works off a backlog, and checks the order of each partition. See TestSideBySide.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"runtime"
	"sync"
	"syscall"
	"time"

	"github.com/skeinmq/skein/client"
)

const records = 200_000 // the test has written them

func main() {
	c, err := client.New(client.Config{Servers: []string{os.Getenv("SKEIN_URL")}})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()

	var mu sync.Mutex
	var handled, disordered int
	next := map[int32]int64{}
	cfg := client.ConsumerConfig{Group: "billing", Topics: []string{"orders"}, StartAt: client.Earliest}
	err = c.Consume(ctx, cfg, func(_ context.Context, r *client.Record) error {
		mu.Lock()
		defer mu.Unlock()
		if r.Offset != next[r.Partition] {
			disordered++
		}
		next[r.Partition] = r.Offset + 1
		handled++
		if handled == records {
			stop()
		}
		return nil
	})
	if ctx.Err() == nil {
		log.Fatal(err)
	}

	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		log.Fatal(err)
	}
	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	_ = json.NewEncoder(os.Stdout).Encode(map[string]any{
		"outcome":     fmt.Sprintf("%d records, %d out of order", handled, disordered),
		"cpuSeconds":  time.Duration(usage.Utime.Nano() + usage.Stime.Nano()).Seconds(),
		"memoryBytes": memory.Sys,
	})
}

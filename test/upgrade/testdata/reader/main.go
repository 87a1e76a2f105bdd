// Command reader prints the values of a topic as the Go client reads them, first without a group and
// then with one. It is built in the source tree of each release.
//
// Usage: reader URL TOPIC PARTITIONS GROUP
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/skeinmq/skein/client"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	c := must(client.New(client.Config{Servers: []string{os.Args[1]}}))
	topic, left := os.Args[2], 0
	show := func(r *client.Record) { fmt.Printf("%d/%d %.12s %d\n", r.Partition, r.Offset, r.Value, len(r.Value)) }
	for p := range int32(must(strconv.Atoi(os.Args[3]))) {
		for r, err := range c.Read(ctx, topic, p, client.FromEarliest().ToEnd()) {
			show(must(r, err))
			left++
		}
	}
	consumer := must(c.Consumer(client.ConsumerConfig{Group: os.Args[4], Topics: []string{topic}, StartAt: client.Earliest}))
	for left > 0 {
		for _, r := range must(consumer.Poll(ctx, 1000)) {
			show(r)
			left--
		}
	}
	must(0, consumer.Close(ctx))
}

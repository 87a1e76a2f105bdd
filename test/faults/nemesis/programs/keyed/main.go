// Command keyed writes and consumes numbered keys with the Go library. See ../../growth.py.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/skeinmq/skein/client"
)

const (
	writeInterval = 250 * time.Millisecond
	handlingTime  = 10 * time.Millisecond
)

func main() {
	ctx := context.Background()
	topic := os.Args[2]
	c, err := client.New(client.Config{Servers: strings.Split(os.Args[1], ",")})
	check(err)
	producer, err := c.Producer(client.ProducerConfig{Timeout: 4 * time.Minute})
	check(err)
	for _, key := range os.Args[3:] {
		go write(ctx, producer, topic, key)
	}

	_, err = bufio.NewReader(os.Stdin).ReadString('\n')
	check(err)
	cfg := client.ConsumerConfig{Group: "Go", Topics: []string{topic}, Concurrency: 4}
	check(c.Consume(ctx, cfg, func(_ context.Context, record *client.Record) error {
		fmt.Printf("read %s %s\n", record.Key, record.Value)
		time.Sleep(handlingTime)
		return nil
	}))
}

func write(ctx context.Context, producer *client.Producer, topic, key string) {
	for n := 1; ; n++ {
		_, err := producer.Send(ctx, client.Record{Topic: topic, Key: []byte(key), Value: fmt.Append(nil, n)})
		check(err)
		fmt.Println("wrote", key, n)
		time.Sleep(time.Until(time.Now().Add(writeInterval).Truncate(writeInterval)))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

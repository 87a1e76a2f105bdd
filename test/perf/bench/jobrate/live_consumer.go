package main

import (
	"context"
	"encoding/json"
	"os"
	"strings"
	"time"

	"github.com/skeinmq/skein/client"
)

// goConsumerCommand, followed by an address and a topic, makes this program the Go consumer of a live
// stream. See loads/live.js.
const goConsumerCommand = "follow"

const (
	liveCallTime = 100 * time.Millisecond
	liveMaxBatch = 500
)

// followInGo runs until it fails or is killed. Go's batches come from Poll, and can span partitions.
func followInGo(address, topic string) error {
	skein, err := client.New(client.Config{Servers: strings.Split(address, ",")})
	if err != nil {
		return err
	}
	consumer, err := skein.Consumer(client.ConsumerConfig{Group: topic, Topics: []string{topic}, StartAt: client.Earliest})
	if err != nil {
		return err
	}
	output := json.NewEncoder(os.Stdout)
	for {
		records, err := consumer.Poll(context.Background(), liveMaxBatch)
		if err != nil {
			return err
		}
		if len(records) == 0 {
			continue
		}
		numbers := make([]int, len(records))
		for i, record := range records {
			var value liveRecord
			if err := json.Unmarshal(record.Value, &value); err != nil {
				return err
			}
			numbers[i] = value.N
		}
		time.Sleep(liveCallTime)
		if err := output.Encode(numbers); err != nil {
			return err
		}
	}
}

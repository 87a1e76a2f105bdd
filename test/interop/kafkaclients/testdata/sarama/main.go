// Command sarama drives Sarama with default settings. See client in ../../clients_test.go.
package main

import (
	"bufio"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/IBM/sarama"
)

func main() {
	command, brokers, topic, args := os.Args[1], os.Args[2:3], os.Args[3], os.Args[4:]
	cfg := sarama.NewConfig()
	cfg.Producer.Return.Successes = true // required by SyncProducer
	switch command {
	case "produce":
		check(cfg.Producer.Compression.UnmarshalText([]byte(args[0])))
		produce(brokers, topic, cfg)
	case "consume":
		count, err := strconv.ParseInt(args[1], 10, 64)
		check(err)
		cfg.Consumer.Offsets.Initial = sarama.OffsetOldest
		consume(brokers, topic, args[0], count, cfg)
	case "transact":
		cfg.Producer.Transaction.ID, cfg.Producer.Idempotent = topic, true
		cfg.Producer.RequiredAcks, cfg.Net.MaxOpenRequests = sarama.WaitForAll, 1
		produce(brokers, topic, cfg)
	}
}

func produce(brokers []string, topic string, cfg *sarama.Config) {
	producer, err := sarama.NewSyncProducer(brokers, cfg)
	check(err)
	var messages []*sarama.ProducerMessage
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		key, value, _ := strings.Cut(lines.Text(), "\t")
		messages = append(messages, &sarama.ProducerMessage{Topic: topic, Key: sarama.StringEncoder(key), Value: sarama.StringEncoder(value)})
	}
	if producer.IsTransactional() {
		check(producer.BeginTxn())
	}
	check(producer.SendMessages(messages))
	if producer.IsTransactional() {
		check(producer.CommitTxn())
	}
	check(producer.Close())
}

func consume(brokers []string, topic, group string, count int64, cfg *sarama.Config) {
	consumer, err := sarama.NewConsumerGroup(brokers, group, cfg)
	check(err)
	ctx, cancel := context.WithCancel(context.Background())
	handler := &printer{done: cancel}
	handler.remaining.Store(count)
	for ctx.Err() == nil {
		check(consumer.Consume(ctx, []string{topic}, handler))
	}
	check(consumer.Close())
}

type printer struct {
	remaining atomic.Int64
	done      func()
}

func (*printer) Setup(sarama.ConsumerGroupSession) error   { return nil }
func (*printer) Cleanup(sarama.ConsumerGroupSession) error { return nil }

func (p *printer) ConsumeClaim(session sarama.ConsumerGroupSession, claim sarama.ConsumerGroupClaim) error {
	for m := range claim.Messages() {
		fmt.Printf("%s\t%s\n", m.Key, m.Value)
		session.MarkMessage(m, "")
		if p.remaining.Add(-1) == 0 {
			p.done()
		}
	}
	return nil
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

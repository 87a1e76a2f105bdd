package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"strings"
	"time"
)

// longBacklogFactor is how much longer the second backlog is, which shows whether memory depends on it.
const longBacklogFactor = 10

// A consumer is a library that reads a topic as the only member of a group.
type consumer struct {
	language, library string
	kafka             bool // it uses the Kafka port
}

// consumers are compared with the first of their language.
var consumers = []consumer{
	{"Node", "KafkaJS", true},
	{"Node", "skeinmq", false},
	{"Python", "kafka-python", true},
	{"Python", "confluent-kafka", true},
	{"Python", "skeinmq", false},
	{"Python", "asyncio", false},
}

// A drain is one run of a consumer.
type drain struct {
	phase
	PeakMiB      float64 // the client's resident memory
	serverMicros float64
}

type streamRow struct {
	consumer
	rounds []drain
	long   drain // of the long backlog; only for Skein's libraries
}

// A backlog is a filled topic.
type backlog struct {
	topic   string
	records int
}

// compareStreams has each consumer drain the same topic of three brokers.
func (b *bench) compareStreams(ctx context.Context, records, rounds int) ([]streamRow, error) {
	short := backlog{"short", records}
	long := backlog{"long", records * longBacklogFactor}
	for _, l := range []backlog{short, long} {
		log.Printf("producing %d records", l.records)
		_, err := b.execute(ctx, "node", "fill.js", b.servers[threeBrokers].address, l.topic, fmt.Sprint(l.records))
		if err != nil {
			return nil, err
		}
	}

	rows := make([]streamRow, len(consumers))
	for range rounds {
		for i, c := range consumers {
			result, err := b.drain(ctx, c, short)
			if err != nil {
				return nil, err
			}
			rows[i].consumer = c
			rows[i].rounds = append(rows[i].rounds, result)
		}
	}
	for i, c := range consumers {
		if c.kafka {
			continue
		}
		result, err := b.drain(ctx, c, long)
		if err != nil {
			return nil, err
		}
		rows[i].long = result
	}
	return rows, nil
}

func (b *bench) drain(ctx context.Context, c consumer, l backlog) (drain, error) {
	log.Printf("%s drains %d records with %s", c.language, l.records, c.library)
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	s := b.servers[threeBrokers]
	address := s.addressFor(c)
	language := languages[c.language]
	group := fmt.Sprint("g", time.Now().UnixNano())
	before := s.cpuTime()
	out, err := b.execute(ctx, language.interpreter, "drain"+language.extension, c.library, address, group, l.topic, fmt.Sprint(l.records))
	if err != nil {
		return drain{}, err
	}
	result := drain{serverMicros: float64((s.cpuTime() - before).Microseconds()) / float64(l.records)}
	err = json.Unmarshal([]byte(out), &result)
	if err != nil {
		return drain{}, fmt.Errorf("the output of %s: %w", c.library, err)
	}
	return result, nil
}

// streamTable renders rows in Markdown.
func streamTable(rows []streamRow) string {
	var b strings.Builder
	fmt.Fprintf(&b, "| Language | Library | Consumed/s | Client µs | Server µs | Peak MiB | With %d× the backlog |\n", longBacklogFactor)
	b.WriteString("|---|---|--:|--:|--:|--:|--:|\n")
	peerRates := map[string]float64{}
	for _, r := range rows {
		rate := median(r.rounds, func(d drain) float64 { return d.Rate })
		fmt.Fprintf(&b, "| %s | %s | %.0f", r.language, r.library, rate)
		if peerRate, ok := peerRates[r.language]; ok {
			fmt.Fprintf(&b, " (%.2f×)", rate/peerRate)
		} else {
			peerRates[r.language] = rate
		}
		fmt.Fprintf(&b, " | %.1f", median(r.rounds, func(d drain) float64 { return d.Micros }))
		fmt.Fprintf(&b, " | %.1f", median(r.rounds, func(d drain) float64 { return d.serverMicros }))
		fmt.Fprintf(&b, " | %.0f |", median(r.rounds, func(d drain) float64 { return d.PeakMiB }))
		if !r.kafka {
			fmt.Fprintf(&b, " %.0f", r.long.PeakMiB)
		}
		b.WriteString(" |\n")
	}
	return b.String()
}

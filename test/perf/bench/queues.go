package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/skeinmq/skein/client"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// queueDriver replaces a driver's consumer with r.workers workers of a new queue. Each receives up to
// r.batch jobs, and acknowledges them before or with its next receive.
type queueDriver struct{ driver }

func (d queueDriver) consume(ctx context.Context, r round, deliver func([]byte)) error {
	queue := rand.Text()
	if err := d.createQueue(ctx, r, queue); err != nil {
		return err
	}
	ctx, t := newTasks(ctx)
	defer t.stop()
	for i := range r.workers {
		t.start(func() error { return d.work(ctx, r, queue, i, deliver) })
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// produceDelayed puts r.delayed records into the topic that are not due during the round.
func produceDelayed(ctx context.Context, r round) error {
	c, err := skeinDriver{}.connect(r)
	if err != nil {
		return err
	}
	defer c.Close()
	p, err := c.Producer(client.ProducerConfig{Linger: linger})
	for n := 0; n < r.delayed && err == nil; n++ {
		key, value := r.pool.record(n)
		record := client.Record{Topic: r.topic.name, Key: key, Value: value, Headers: []client.Header{{Name: "skein-delay", Value: []byte("1h")}}}
		err = p.SendAsync(ctx, record, func(client.Receipt, error) {})
	}
	if err != nil {
		return err
	}
	return p.Flush(ctx)
}

func (skeinDriver) createQueue(ctx context.Context, r round, queue string) error {
	return r.cluster.callHTTP(ctx, "PUT", r.cluster.addrs[0]+":9250/v1/queues/"+queue, fmt.Sprintf(`{"topics":[%q],"from":"earliest"}`, r.topic.name), nil)
}

// work makes the requests of client.Work with r.batch free slots: from feature level 6 on, each receive
// carries the acks of the last one. It bypasses http.Client, like postProducer.
func (skeinDriver) work(ctx context.Context, r round, queue string, worker int, deliver func([]byte)) error {
	addr := r.cluster.addrs[worker%brokers] + ":9250"
	conn, err := r.cluster.dial(ctx, addr)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	responses := bufio.NewReader(conn)
	login := r.cluster.loginHeader()
	level := 0 // a broker that does not report it is below 6
	post := func(path string, body []byte) ([]byte, error) {
		const format = "POST /v1/queues/%s/%s HTTP/1.1\r\nHost: %s\r\n%sSkein-Worker: worker-%d\r\n" +
			"Content-Type: application/json\r\nContent-Length: %d\r\n\r\n%s"
		if _, err := fmt.Fprintf(conn, format, queue, path, addr, login, worker, len(body), body); err != nil {
			return nil, err
		}
		res, err := http.ReadResponse(responses, nil)
		if err != nil {
			return nil, err
		}
		level, _ = strconv.Atoi(res.Header.Get("Skein-Feature-Level"))
		if lost := res.Header.Get("Skein-Lost-Acks"); lost != "" {
			return nil, fmt.Errorf("the leases of acks %s were lost", lost)
		}
		return readBody(res, nil)
	}

	plainReceive := fmt.Sprintf("receive?topic=%s&maxRecords=%d&wait=%s&raw=true", r.topic.name, r.batch, fetchWait)
	receive := plainReceive
	var acks []byte
	for {
		body, err := post(receive, acks)
		if err != nil {
			return err
		}
		receipts, err := deliverJobs(body, deliver)
		if err != nil {
			return err
		}
		carriesAcks := level >= 6 && !r.separateAcks
		if carriesAcks {
			receive = plainReceive + "&create=false"
		}
		switch {
		case len(receipts) == 0:
			acks = nil
		case carriesAcks:
			acks, _ = json.Marshal(map[string][]string{"acks": receipts}) // strings always encode
		default:
			body, _ = json.Marshal(map[string][]string{"receipts": receipts})
			if _, err := post("ack", body); err != nil {
				return err
			}
		}
	}
}

// deliverJobs passes on the values in the response to a receive, and returns their receipts.
func deliverJobs(response []byte, deliver func([]byte)) (receipts []string, _ error) {
	if len(response) == 0 {
		return nil, nil
	}
	var jobs []struct{ Receipt, Value string }
	if err := json.Unmarshal(response, &jobs); err != nil {
		return nil, err
	}
	for _, job := range jobs {
		deliver([]byte(job.Value))
		receipts = append(receipts, job.Receipt)
	}
	return receipts, nil
}

func (d kafkaDriver) createQueue(ctx context.Context, r round, queue string) error {
	c, err := d.connect(r)
	if err != nil {
		return err
	}
	defer c.Close()
	req := kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: queue,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "share.auto.offset.reset", Value: new("earliest")}},
	}}}
	res, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	return errors.Join(kerr.ErrorForCode(res.Resources[0].ErrorCode), sleep(ctx, fetchWait)) // until every broker has the config
}

// work lets each poll accept the records of the last one, so that the acknowledgement rides on a fetch.
func (d kafkaDriver) work(ctx context.Context, r round, queue string, _ int, deliver func([]byte)) error {
	c, err := d.connect(r, kgo.ShareGroup(queue), kgo.ConsumeTopics(r.topic.name), kgo.FetchMaxWait(fetchWait),
		kgo.ShareMaxRecords(int32(r.batch)), kgo.ShareMaxRecordsStrict(), kgo.MaxConcurrentFetches(brokers))
	if err != nil {
		return err
	}
	defer c.Close()
	for ctx.Err() == nil {
		c.PollRecords(ctx, r.batch).EachRecord(func(record *kgo.Record) { deliver(record.Value) })
	}
	return ctx.Err()
}

func (natsDriver) createQueue(ctx context.Context, r round, queue string) error {
	conns, err := connectNATS(r.cluster.access, false)
	if err == nil {
		_, err = conns.createConsumers(ctx, r, jetstream.ConsumerConfig{Durable: queue, AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: -1})
	}
	conns.close()
	return err
}

// work waits for the confirmation of the last acknowledgement of each batch.
func (natsDriver) work(ctx context.Context, r round, queue string, worker int, deliver func([]byte)) error {
	server := r.cluster.access
	server.addrs = server.addrs[worker%brokers:][:1]
	conns, err := connectNATS(server, false)
	if err != nil {
		return err
	}
	defer conns.close()
	consumer, err := conns[0].Consumer(ctx, streamName(r.topic.name, worker%brokers), queue)
	for err == nil && ctx.Err() == nil {
		var batch jetstream.MessageBatch
		if batch, err = consumer.Fetch(r.batch, jetstream.FetchMaxWait(fetchWait)); err != nil {
			break
		}
		var last jetstream.Msg
		for m := range batch.Messages() {
			if deliver(m.Data()); last != nil {
				err = errors.Join(err, last.Ack())
			}
			last = m
		}
		if last != nil {
			err = errors.Join(err, last.DoubleAck(ctx))
		}
	}
	return errors.Join(err, ctx.Err())
}

package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/jetstreamext"
)

const (
	// natsOutstandingAcks divides a stream's records in flight, so that the publisher keeps sending
	// while earlier records are replicated.
	natsOutstandingAcks = 4
	natsAckTimeout      = 30 * time.Second
)

// saturateNATS publishes one fast-ingest batch to each stream until ctx is done, and counts the
// acknowledged records. The streams share r.inFlight equally.
//
// Fast ingest is JetStream's API for high throughput. One acknowledgement covers many records, and is
// sent once a quorum has them. A gap fails the batch, so no acknowledged record is missing. The API has
// its own flow control and no callback per record, which is why it is not a producer.
func saturateNATS(ctx context.Context, r round, acked *atomic.Int64) error {
	conns, err := connectNATS(r.cluster.access, false)
	if err != nil {
		return err
	}
	defer conns.close()
	ctx, t := newTasks(ctx)
	defer t.stop()
	for stream, js := range conns {
		publisher, err := newFastPublisher(js, r.inFlight/brokers, t.check)
		if err != nil {
			return err
		}
		t.start(func() error { return publishBatch(ctx, r, publisher, stream, acked) })
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

func newFastPublisher(js jetstream.JetStream, inFlight int, onError func(error)) (jetstreamext.FastPublisher, error) {
	flow := jetstreamext.FastPublishFlowControl{
		Flow:               uint16(inFlight / natsOutstandingAcks),
		MaxOutstandingAcks: natsOutstandingAcks,
		AckTimeout:         natsAckTimeout,
	}
	return jetstreamext.NewFastPublisher(js, flow, jetstreamext.WithFastPublisherErrorHandler(onError))
}

// publishBatch adds records to the subjects of one stream in turn, and ends the batch when ctx is done.
func publishBatch(ctx context.Context, r round, publisher jetstreamext.FastPublisher, stream int, acked *atomic.Int64) error {
	subjects := natsSubjects(r.topic.name)
	var counted uint64
	for n := stream; ctx.Err() == nil; n += brokers {
		_, value := r.pool.record(n)
		progress, err := publisher.Add(subjects[n%partitions], value)
		if err != nil {
			return fmt.Errorf("publish to stream %d: %w", stream, err)
		}
		if progress.AckSequence > counted {
			acked.Add(int64(progress.AckSequence - counted))
			counted = progress.AckSequence
		}
	}
	_, err := publisher.Close(context.WithoutCancel(ctx))
	return err
}

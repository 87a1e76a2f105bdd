package client

import (
	"context"
	"net/http"
	"slices"
	"strconv"
)

// Each request states the partition count by which its keys were placed. Once a topic with keepKeyOrder
// has grown, brokers reject the earlier count, and the producer repartitions all its unwritten records.

const (
	headerPlacedWith      = "Placed-With"
	reasonPartitionsAdded = "partitions-added"
)

// hashesKeys reports whether p places keys with the topic's partitioner.
func (p *Producer) hashesKeys() bool { return !p.cfg.Manual && p.cfg.Partitioner == nil }

// placementHeader caches the header of a queue's requests.
type placementHeader struct {
	partitions int
	header     http.Header
}

// header returns the header for the records in flight. It must not be modified.
func (q *partitionQueue) header() http.Header {
	partitions := 0 // the application has chosen the partitions
	if q.p.hashesKeys() {
		partitions = q.partitionedBy.partitions
	}
	if q.placement.header == nil || q.placement.partitions != partitions {
		q.placement = placementHeader{partitions: partitions, header: produceHeader.Clone()}
		q.placement.header.Set(headerPlacedWith, strconv.Itoa(partitions))
	}
	return q.placement.header
}

// requeueUnwritten handles a part that was rejected because partitions were added. Its first batches may
// have been written before that, so each is sent once more, alone and with the same sequence number.
func (q *partitionQueue) requeueUnwritten(pt *part, rejection error) {
	if len(pt.batches) == 1 {
		q.bumpEpoch()
		if q.awaitGrowth(pt) {
			q.requeue = append(q.requeue, pt.batches[0])
		} else {
			q.complete(pt.batches[0], Receipt{}, &sendError{topic: q.topic.name, partition: q.partition, outcome: ErrNotWritten, err: rejection})
		}
		return
	}
	body := pt.body
	for _, b := range pt.batches {
		size := batchSize(body)
		if len(q.requeue) > 0 {
			q.requeue = append(q.requeue, b)
		} else {
			single := &part{queue: q, batches: []*batch{b}, body: slices.Clone(body[:size]), unknown: true}
			single.assignSequences()
			q.deliver(single)
		}
		body = body[size:]
	}
}

// awaitGrowth schedules a repartitioning once the topic's metadata has the added partitions. It returns
// false if pt times out first.
func (q *partitionQueue) awaitGrowth(pt *part) bool {
	p := q.p
	ctx, cancel := context.WithDeadline(p.ctx, pt.deadline())
	defer cancel()
	var retries backoff
	for {
		err := p.c.lookUpTopic(q.topic.name).wait(ctx)
		_, info := p.c.leader(q.topic.name, q.partition)
		hasChanged := info != nil && (q.partitionedBy.grewTo(info) || q.partitionedBy.differs(info))
		if hasChanged {
			p.mu.Lock()
			defer p.mu.Unlock()
			if q.topic.next == nil || !info.grewTo(q.topic.next) {
				q.topic.next = info
			}
			return true
		}
		if retries.wait(ctx, err) != nil {
			return false
		}
	}
}

package client

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// queuedResponse is a poll response that waits to be decoded.
type queuedResponse struct {
	items    []item
	response *pendingResponse
}

// decodeLoop decodes responses in order and feeds their batches to the consumer until ctx ends. It
// runs beside the poll loop, so that the next poll overlaps decoding.
func (s *source) decodeLoop(ctx context.Context) {
	for {
		var res queuedResponse
		select {
		case res = <-s.responses:
		case <-ctx.Done():
			return
		}
		if s.k.followsIncomplete(res.response) {
			// The source resets, and the broker redelivers the response. The source may have begun to wait
			// for it before the earlier one became incomplete.
			s.k.doneDecoding()
			s.signal()
			continue
		}
		var err error
		for i := range res.items {
			if err = s.feedItem(ctx, &res.items[i], res.response, &res.response.spans[i]); err != nil {
				break
			}
		}
		s.k.mu.Lock()
		res.response.unprocessed--
		res.response.decoded = true
		if err != nil {
			res.response.incomplete = true
		}
		s.k.mu.Unlock()
		s.k.doneDecoding()
		s.signal()
	}
}

// followsIncomplete reports whether an earlier response had records dropped. Delivering pending
// would skip over them.
func (k *Consumer) followsIncomplete(pending *pendingResponse) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	before := pending.origin.pending[:max(0, slices.Index(pending.origin.pending, pending))]
	return slices.ContainsFunc(before, func(o *pendingResponse) bool { return o.incomplete })
}

// doneDecoding records that a response has been fed completely or discarded.
func (k *Consumer) doneDecoding() {
	k.mu.Lock()
	k.decoding--
	k.mu.Unlock()
	trySend(k.progressed, struct{}{})
}

func (k *Consumer) parseResponse(res *response) ([]item, error) {
	contentType := res.header.Get("Content-Type")
	switch {
	case isItems(contentType):
		return parseItems(res.body)
	case k.cfg.Decode && strings.HasPrefix(contentType, recordsMedia):
		return parseDecodedItems(res.body)
	}
	return nil, fmt.Errorf("%w: unexpected content type %q", errItem, contentType)
}

// track parses the items of a poll response and adds it to the pending responses of its origin.
func (s *source) track(res *response, pollSeq uint64) ([]item, *pendingResponse, error) {
	items, err := s.k.parseResponse(res)
	if err != nil {
		return nil, nil, err
	}
	id := res.header.Get("Skein-Poll-Id")
	end := strings.LastIndexByte(id, '-')
	if end < 0 {
		return nil, nil, fmt.Errorf("%w: invalid poll ID %q", errItem, id)
	}
	broker, _, named := strings.Cut(id[:end], ".")
	if !named {
		broker = ""
	}
	k := s.k
	k.mu.Lock()
	defer k.mu.Unlock()
	o := s.origins[broker]
	if o == nil {
		o = &origin{src: s, ordinal: -1}
		if ordinal, err := strconv.ParseInt(broker, 10, 32); err == nil {
			o.ordinal = int32(ordinal)
		}
		s.origins[broker] = o
	}
	o.deposed.Store(false)
	if nonce := id[:end]; o.nonce != nonce {
		o.revoke()
		o.nonce, o.acked = nonce, ""
	}
	pending := &pendingResponse{
		id: id, pollSeq: pollSeq, received: time.Now(), origin: o, unprocessed: 1,
		bytes: len(res.body), spans: make([]span, 0, len(items)),
	}
	for i := range items {
		it := &items[i]
		topic, ok := k.topicName(it.topic)
		if !ok {
			return nil, nil, fmt.Errorf("%w: not subscribed to topic %q", errItem, it.topic)
		}
		p := k.stateOf(topic, it.partition)
		p.origin = o
		pending.spans = append(pending.spans, span{partition: p, first: it.first, next: it.next, returned: it.first, retry: it.deliveries > 1})
	}
	o.pending = append(o.pending, pending)
	for _, sp := range pending.spans {
		if pollSeq < k.ownedSeq && !k.owns(sp.partition) { // it was lost while the poll was in flight
			k.giveUp(sp.partition)
		}
	}
	k.decoding++
	return items, pending, nil
}

// feedItem decodes an item and feeds its batches to the consumer.
func (s *source) feedItem(ctx context.Context, it *item, pending *pendingResponse, sp *span) error {
	if it.decoded != nil {
		batch := &fetchedBatch{records: it.decoded, item: it, partition: sp.partition, first: it.first, next: it.next, response: pending, span: sp}
		_, err := s.k.feedBatch(ctx, batch)
		return err
	}
	at := it.first
	for b := it.batches; len(b) > 0; {
		records, size, err := decodeBatch(b)
		next := it.next
		if err == nil {
			last := &records[len(records)-1]
			next = min(next, last.Offset+1)
		} else if size, next, err = s.k.handleCorrupt(sp.partition, b, at, it.next, err); err != nil {
			return err
		}
		stored := b[:size]
		b = b[size:]
		records = it.filter(records)
		if len(b) == 0 {
			next = it.next
		}
		if len(records) == 0 {
			continue // the next batch, or the response's acknowledgement, covers these offsets
		}
		batch := &fetchedBatch{records: records, item: it, stored: stored, partition: sp.partition, first: at, next: next, response: pending, span: sp}
		at = next
		if fed, err := s.k.feedBatch(ctx, batch); !fed {
			return err
		}
	}
	return nil
}

// feedBatch passes a batch to the consumer. It reports false if the rest of its response must not be fed.
func (k *Consumer) feedBatch(ctx context.Context, batch *fetchedBatch) (bool, error) {
	batch.count = len(batch.records)
	batch.memory = batch.label(batch.records)
	if !k.add(batch) {
		return false, nil
	}
	select {
	case k.feed <- batch:
		return true, nil
	case <-ctx.Done():
		k.mu.Lock()
		defer k.mu.Unlock()
		k.drop(batch)
		return false, ctx.Err()
	}
}

// recordOverhead is roughly the size of a Record without its data.
const recordOverhead = 160

// label sets the fields that stored records lack, and returns the memory that the records use.
func (b *fetchedBatch) label(records []Record) (memory int) {
	for i := range records {
		r := &records[i]
		r.Topic = b.partition.Topic
		r.Partition = b.partition.Partition
		r.Deliveries = b.item.deliveries
		memory += recordOverhead + r.size()
	}
	return memory
}

// decodeAgain returns the records that b had. It ignores the checksum, because the application may have
// modified the keys and values that were returned.
func (b *fetchedBatch) decodeAgain() []Record {
	h, _ := parseHeader(b.stored)
	records, _, err := decodeRecords(h, b.stored)
	if err != nil {
		panic("client: a batch that was decoded once is invalid: " + err.Error())
	}
	records = b.item.filter(records)
	b.label(records)
	return records
}

// add counts a batch as unprocessed. It reports false if the rest of its response must not be fed.
//
// A discarded response feeds at most one more batch, so that its source resets only after the
// application has left the earlier ones. Further batches would take turns with those of other sources,
// while the next owner of their partitions waits.
func (k *Consumer) add(batch *fetchedBatch) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	pending := batch.response
	if pending.revoked {
		return false
	}
	if pending.discarded && pending.fed {
		return false
	}
	pending.fed = true
	pending.unprocessed++
	batch.span.unprocessed++
	batch.partition.buffered += batch.memory
	return true
}

// maxDecodeAttempts is how often an undecodable batch is fetched before it is skipped.
const maxDecodeAttempts = 3

// handleCorrupt handles an undecodable batch at the front of b. The damage may have happened in
// transit, so at first it returns err and the batch is fetched again. After maxDecodeAttempts it
// returns the bytes to skip and the next offset.
func (k *Consumer) handleCorrupt(p *partitionState, b []byte, at, end int64, err error) (size int, next int64, _ error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if p.corruptAt != at {
		p.corruptAt, p.decodeFailures = at, 0
	}
	if p.decodeFailures++; p.decodeFailures < maxDecodeAttempts {
		return 0, 0, err
	}
	size, next = len(b), end
	if h, headErr := parseHeader(b); headErr == nil {
		size, next = h.size, min(end, h.base+int64(h.count))
	}
	k.log.Error("skipping unreadable records", "topic", p.Topic, "partition", p.Partition, "from", at, "to", next, "error", err)
	return size, next, nil
}

package sqs

import (
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type sendRequest struct {
	queueRef
	messageInput
}

func sendMessage(c *call, r *sendRequest) (sendResult, error) {
	q, err := c.cachedQueue(r.queueRef)
	if err != nil {
		return sendResult{}, err
	}
	if err := r.checkQueueType(q); err != nil {
		return sendResult{}, err
	}
	message, err := r.prepare(q, c.trace())
	if err != nil {
		return sendResult{}, err
	}
	err = c.append(q, &message)
	return message.result, err
}

type sendBatchRequest struct {
	queueRef
	Entries []struct {
		batchEntry
		messageInput
	}
}

type sendBatchResult struct {
	batchEntry
	sendResult
}

func sendMessageBatch(c *call, r *sendBatchRequest) (batchResponse[sendBatchResult], error) {
	response := newBatchResponse[sendBatchResult]()
	if err := checkBatch(c.operation, r.Entries); err != nil {
		return response, err
	}
	q, err := c.cachedQueue(r.queueRef)
	if err != nil {
		return response, err
	}
	messages, err := r.prepare(q, c.trace())
	if err != nil {
		return response, err
	}
	if q.isFIFO() {
		err = c.sendInOrder(q, r, messages)
	} else {
		err = c.sendTogether(q, messages)
	}
	if err != nil {
		return response, err
	}
	for i := range messages {
		id := r.Entries[i].batchEntry
		response.add(id, sendBatchResult{id, messages[i].result}, messages[i].err)
	}
	return response, nil
}

// prepare returns a message for each entry. An invalid one has an error.
func (r *sendBatchRequest) prepare(q queue, trace string) ([]outgoing, error) {
	var size int64
	for i := range r.Entries {
		if err := r.Entries[i].checkQueueType(q); err != nil {
			return nil, err
		}
		size += r.Entries[i].size()
	}
	if size > maxMessageBytes {
		return nil, errBatchTooLong.withMessage("Batch requests cannot be longer than %d bytes. You have sent %d bytes.", maxMessageBytes, size)
	}
	messages := make([]outgoing, len(r.Entries))
	for i := range r.Entries {
		message, err := r.Entries[i].prepare(q, trace)
		message.err = err
		messages[i] = message
	}
	return messages, nil
}

// sendTogether stores the valid messages of a standard queue in one write.
func (c *call) sendTogether(q queue, messages []outgoing) error {
	valid := make([]*outgoing, 0, len(messages))
	for i := range messages {
		if messages[i].err == nil {
			valid = append(valid, &messages[i])
		}
	}
	if len(valid) == 0 {
		return nil
	}
	err := c.append(q, valid...)
	if !isRejectedInput(err) {
		return err
	}
	// The topic rejects some of the messages, for example for a delay beyond its retention.
	for _, message := range valid {
		message.err = c.append(q, message)
	}
	return nil
}

// sendInOrder stores the messages of a FIFO queue, which each have their own deduplication id. That takes
// one commit, and another after each message that the topic rejects.
func (c *call) sendInOrder(q queue, r *sendBatchRequest, messages []outgoing) error {
	hasStored := false
	for {
		unsent := r.unsent(messages)
		if len(unsent) == 0 {
			return nil
		}
		request := core.WritesRequest{Ordered: true}
		for _, message := range unsent {
			request.Writes = append(request.Writes, newAppendRequest(q, message))
		}
		for i, result := range c.Broker.Appender.AppendWrites(c.ctx, c.caller, request) {
			if failsWholeBatch(result.Err, hasStored) {
				return result.Err
			}
			if result.Err != nil {
				unsent[i].err = result.Err
				break
			}
			unsent[i].setStored(q, result.Receipt)
			hasStored = true
		}
	}
}

// unsent returns the FIFO messages that have no outcome yet. It fails those that follow a failed one of their group.
func (r *sendBatchRequest) unsent(messages []outgoing) (list []*outgoing) {
	failedEntries := map[string]string{} // by group
	for i := range messages {
		message := &messages[i]
		entry := &r.Entries[i]
		failedID := failedEntries[entry.MessageGroupID]
		switch {
		case message.result.MessageID != "":
		case message.err != nil:
			failedEntries[entry.MessageGroupID] = entry.ID
		case failedID != "":
			message.err = invalidValue("The message was not sent, because entry %s of its message group has failed.", failedID)
		default:
			list = append(list, message)
		}
	}
	return list
}

// failsWholeBatch reports whether the error of a FIFO message is that of its request. SDKs retry a request
// but not its entries, and deduplication makes that safe. An error that they do not retry must not hide the
// messages that were stored before it.
func failsWholeBatch(err error, hasEarlierWrites bool) bool {
	if err == nil || isRejectedInput(err) {
		return false
	}
	return !toAPIError(err).isSenderFault() || !hasEarlierWrites
}

// append stores messages and completes their results. A FIFO queue takes one at a time.
func (c *call) append(q queue, messages ...*outgoing) error {
	result, err := c.Broker.Appender.Append(c.ctx, c.caller, newAppendRequest(q, messages...))
	if err != nil {
		return err
	}
	defer result.Receipts.Release()
	for i, message := range messages {
		message.setStored(q, result.Receipts.At(i))
	}
	return nil
}

func newAppendRequest(q queue, messages ...*outgoing) *core.AppendRequest {
	records := make(core.Records, len(messages))
	var size int64
	for i, message := range messages {
		records[i] = message.record
		size += int64(message.record.Bytes())
	}
	// It has no TopicID. With one, a broker that has missed the queue's recreation would report it as absent.
	request := core.AppendRequest{
		Topic: q.Name, MustExist: true, SpreadKeyless: true,
		Records: records, BodyBytes: size, WantReceipts: true,
	}
	if q.isFIFO() {
		request.IdempotencyKey = messages[0].sharedKey
		request.SharedKey = true
		request.UnstableKeys = q.deduplicatesAcrossPartitions()
	}
	return &request
}

func (m *outgoing) setStored(q queue, stored core.Receipt) {
	id := topology.NewJobID(q.Name, stored.Partition, stored.Offset, stored.Timestamp)
	m.result.MessageID = id.MessageID().String()
	if q.isFIFO() {
		m.result.SequenceNumber = formatInt(int64(stored.Offset))
	}
}

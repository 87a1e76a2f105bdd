package sqs

import (
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Names of the queue attributes that cannot be set.
const (
	attrARN      = "QueueArn"
	attrCreated  = "CreatedTimestamp"
	attrModified = "LastModifiedTimestamp"
	attrVisible  = "ApproximateNumberOfMessages"
	attrInFlight = "ApproximateNumberOfMessagesNotVisible"
	attrDelayed  = "ApproximateNumberOfMessagesDelayed"

	allAttributes = "All"
)

var countAttributes = []string{attrVisible, attrInFlight, attrDelayed}

type getAttributesRequest struct {
	queueRef
	AttributeNames []string
}

type getAttributesResponse struct {
	Attributes map[string]string `json:",omitempty"`
}

func getQueueAttributes(c *call, r *getAttributesRequest) (response getAttributesResponse, _ error) {
	q, err := c.findQueue(r.queueRef)
	if err != nil {
		return response, err
	}
	values := q.settableAttributes(c)
	created, modified := q.times()
	values[attrARN] = queueARN(c.region, q.Name)
	values[attrCreated] = formatInt(created.Unix())
	values[attrModified] = formatInt(modified.Unix())
	for _, name := range r.AttributeNames {
		_, isKnown := values[name]
		if !isKnown && name != allAttributes && !slices.Contains(countAttributes, name) {
			return response, unknownAttribute(name)
		}
	}

	if !slices.Contains(r.AttributeNames, attrLegacy) { // All means those that SDKs know
		delete(values, attrLegacy)
	}
	wantsAll := slices.Contains(r.AttributeNames, allAttributes)
	isWanted := func(name string) bool { return wantsAll || slices.Contains(r.AttributeNames, name) }
	if slices.ContainsFunc(countAttributes, isWanted) {
		counts, err := c.Broker.SQSQueues.CountSQSQueue(c.ctx, c.caller, q.Name)
		if err != nil {
			return response, err
		}
		values[attrVisible] = formatInt(max(0, counts.Backlog-counts.Leased))
		values[attrInFlight] = formatInt(counts.Leased)
		values[attrDelayed] = formatInt(counts.Delayed)
	}
	maps.DeleteFunc(values, func(name, value string) bool { return !isWanted(name) || !q.reports(name, value) })
	return getAttributesResponse{values}, nil
}

type setAttributesRequest struct {
	queueRef
	Attributes map[string]string
}

func setQueueAttributes(c *call, r *setAttributesRequest) (empty, error) {
	q, err := c.findQueue(r.queueRef)
	if err != nil {
		return empty{}, err
	}
	attributes, err := parseAttributes(c.Config, r.Attributes, q.isFIFO())
	if err != nil {
		return empty{}, err
	}
	if err := attributes.checkDeadLetterQueue(c, q.Name); err != nil {
		return empty{}, err
	}
	change := attributes.queueChange(q.Name)

	changesRetention := attributes.retentionSeconds != 0 && attributes.retentionSeconds != q.retentionSeconds()
	if changesRetention {
		// A change that the queue would reject must not reach the topic.
		dryRun := change
		dryRun.ValidateOnly = true
		if _, _, err := c.Broker.Queues.ChangeQueue(c.ctx, c.caller, dryRun); err != nil {
			return empty{}, err
		}
		if err := c.setRetention(q, attributes.retentionSeconds, change.SQS); err != nil {
			return empty{}, err
		}
	}
	_, _, err = c.Broker.Queues.ChangeQueue(c.ctx, c.caller, change)
	return empty{}, err
}

// setRetention makes a queue's topic keep messages for at least the given time, and completes change.
//
// A topic that the queue does not own may have other readers, so its retention is only ever raised. That covers a
// topic that a producer or an earlier queue has left behind. A retention that an operator has chosen stays.
func (c *call) setRetention(q queue, seconds int64, change *topology.SQSChange) error {
	change.Attributes[attrRetention] = nil
	if !q.OwnsTopic() {
		config := q.Topic.Config
		madeBySQS := config.MaxRecordBytes != nil && *config.MaxRecordBytes == maxRecordBytes
		if config.RetentionMS != nil && !madeBySQS {
			return foreignRetention(q, seconds)
		}
		if seconds <= q.topicRetentionSeconds() {
			change.Attributes[attrRetention] = new(formatInt(seconds))
			return nil
		}
	}
	ms := seconds * 1000
	patch := topology.TopicPatch{RetentionMS: topology.Change[int64]{Set: true, Value: &ms}}
	_, err := c.Broker.TopicAdmin.UpdateTopic(c.ctx, c.caller, q.Topic.Name, patch)
	return err
}

// foreignRetention is the error for a retention that differs from that of a topic which SQS did not create.
func foreignRetention(q queue, seconds int64) error {
	reason := "Topic " + q.Topic.Name + " existed before the queue, and keeps messages for " + formatInt(q.topicRetentionSeconds()) +
		" seconds. Change its retentionMs with 'broker topics config'"
	return invalidAttribute(attrRetention, formatInt(seconds), reason)
}

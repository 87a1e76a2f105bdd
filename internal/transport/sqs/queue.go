package sqs

import (
	"cmp"
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Names of queue attributes.
const (
	attrVisibility      = "VisibilityTimeout"
	attrRetention       = "MessageRetentionPeriod"
	attrDelay           = "DelaySeconds"
	attrWait            = "ReceiveMessageWaitTimeSeconds"
	attrMaxSize         = "MaximumMessageSize"
	attrRedrive         = "RedrivePolicy"
	attrFIFO            = "FifoQueue"
	attrContentBased    = "ContentBasedDeduplication"
	attrScope           = "DeduplicationScope"
	attrThroughputLimit = "FifoThroughputLimit"
	attrKeyReuse        = "KmsDataKeyReusePeriodSeconds"
	attrPolicy          = "Policy"
	attrRedriveAllow    = "RedriveAllowPolicy"
	attrKMSKey          = "KmsMasterKeyId"
	attrManagedSSE      = "SqsManagedSseEnabled"

	// attrLegacy is Skein's own. See queue.hasLegacyDelivery.
	attrLegacy = "SkeinLegacyDelivery"

	// storedTargetARN keeps the ARN of a RedrivePolicy as the client wrote it. It is no attribute of SQS.
	storedTargetARN = "deadLetterTargetArn"
)

// Limits and defaults of SQS.
const (
	maxMessageBytes         = 1 << 20
	maxVisibilitySeconds    = 12 * 60 * 60
	maxWaitSeconds          = 20
	defaultRetentionSeconds = 4 * 24 * 60 * 60
	maxRetentionSeconds     = 14 * 24 * 60 * 60
	// maxDelaySeconds exceeds SQS's 900. The topic's retention limits a delay too.
	maxDelaySeconds = 366 * 24 * 60 * 60

	scopeQueue        = "queue"
	scopeMessageGroup = "messageGroup"
)

// queue presents a queue's definition as SQS's attributes. An attribute that has a counterpart among the
// queue's settings is read from there, so that it reflects changes through other protocols.
type queue struct{ core.SQSQueue }

// stored returns an attribute that has no counterpart, or "" if it is not set.
func (q queue) stored(name string) string {
	if q.SQS == nil {
		return ""
	}
	return q.SQS.Attributes[name]
}

func (q queue) storedInt(name string, fallback int64) int64 {
	text := q.stored(name)
	if text == "" {
		return fallback
	}
	n, _ := strconv.ParseInt(text, 10, 64) // it was validated before it was stored
	return n
}

func (q queue) isFIFO() bool {
	return q.Ordering == topology.OrderingKey && strings.HasSuffix(q.Name, fifoSuffix)
}

// hasLegacyDelivery reports whether a response has at most one message of each group, and a message is
// dead-lettered as soon as its last timeout ends. That is so unless the queue stores "false".
func (q queue) hasLegacyDelivery() bool { return q.stored(attrLegacy) != "false" }

// deduplicatesAcrossPartitions reports whether a send must look for its id in every partition, because a
// repeat may have another group. An operator who adds partitions to the queue's own topic has chosen throughput instead.
func (q queue) deduplicatesAcrossPartitions() bool {
	return q.Topic.Partitions > 1 && !q.OwnsTopic() && q.stored(attrScope) != scopeMessageGroup
}

// hasZeroVisibility reports whether VisibilityTimeout is 0, which no lease can be.
func (q queue) hasZeroVisibility() bool {
	return q.stored(attrVisibility) == "0" && q.Lease == topology.MinLease
}

func (q queue) visibilitySeconds() int64 {
	if q.hasZeroVisibility() {
		return 0
	}
	return int64(time.Duration(q.Lease) / time.Second)
}

// retentionSeconds can be less than the topic's, which is never lowered for a queue that does not own it.
func (q queue) retentionSeconds() int64 {
	ofTopic := q.topicRetentionSeconds()
	return min(ofTopic, q.storedInt(attrRetention, ofTopic))
}

func (q queue) topicRetentionSeconds() int64 {
	if q.RetentionMS <= 0 { // SQS has no value for "forever"
		return maxRetentionSeconds
	}
	return q.RetentionMS / 1000
}

func (q queue) maxMessageBytes() int64 { return q.storedInt(attrMaxSize, maxMessageBytes) }

// hasRedrivePolicy reports whether a queue moves failing messages to another topic.
func hasRedrivePolicy(q *topology.Queue) bool { return q.MaxDeliveries > 0 && q.DeadLetterTopic != "" }

// redrivePolicy returns "" if there is none.
func (q queue) redrivePolicy(region string) string {
	if !hasRedrivePolicy(q.Queue) {
		return ""
	}
	arn := q.stored(storedTargetARN)
	if name, _ := nameInARN(arn); name != q.DeadLetterTopic {
		arn = queueARN(region, q.DeadLetterTopic)
	}
	return formatRedrivePolicy(arn, q.MaxDeliveries)
}

func formatRedrivePolicy(arn string, maxReceiveCount int) string {
	text, _ := json.Marshal(map[string]any{"deadLetterTargetArn": arn, "maxReceiveCount": maxReceiveCount}) // it cannot fail
	return string(text)
}

// settableAttributes returns the value of every attribute that a request can give, including the defaults.
func (q queue) settableAttributes(c *call) map[string]string {
	return map[string]string{
		attrVisibility:      formatInt(q.visibilitySeconds()),
		attrRetention:       formatInt(q.retentionSeconds()),
		attrDelay:           formatInt(q.storedInt(attrDelay, 0)),
		attrWait:            formatInt(q.storedInt(attrWait, 0)),
		attrMaxSize:         formatInt(q.maxMessageBytes()),
		attrRedrive:         q.redrivePolicy(c.region),
		attrFIFO:            strconv.FormatBool(q.isFIFO()),
		attrContentBased:    cmp.Or(q.stored(attrContentBased), "false"),
		attrScope:           cmp.Or(q.stored(attrScope), scopeQueue),
		attrThroughputLimit: cmp.Or(q.stored(attrThroughputLimit), "perQueue"),
		attrKeyReuse:        cmp.Or(q.stored(attrKeyReuse), "300"),
		attrLegacy:          strconv.FormatBool(q.hasLegacyDelivery()),
		attrPolicy:          "",
		attrRedriveAllow:    q.stored(attrRedriveAllow),
		attrKMSKey:          "",
		attrManagedSSE:      strconv.FormatBool(c.EncryptedVolumes && q.stored(attrManagedSSE) == "true"),
	}
}

// reports says whether GetQueueAttributes returns a settable attribute. As in SQS, it omits those that do not
// apply to the queue, unless a client has set them.
func (q queue) reports(name, value string) bool {
	isSet := q.stored(name) != ""
	switch name {
	case attrFIFO, attrContentBased, attrScope, attrThroughputLimit:
		return isSet || q.isFIFO()
	case attrKeyReuse:
		return isSet
	}
	return value != ""
}

// times returns when the queue was created and last changed. For a queue of another protocol, its topic's
// creation stands in.
func (q queue) times() (created, modified time.Time) {
	if q.SQS == nil {
		return q.Topic.Created, q.Topic.Created
	}
	created = cmp.Or(q.SQS.Created, q.Topic.Created)
	return created, cmp.Or(q.SQS.Modified, created)
}

func formatInt(n int64) string { return strconv.FormatInt(n, 10) }

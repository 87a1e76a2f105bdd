package sqs

import (
	"context"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

const (
	accountID    = "000000000000"
	fifoSuffix   = ".fifo"
	maxNameBytes = 80 // of a new queue, and of the id of a batch entry
)

// queueRef is the member by which a request names its queue.
type queueRef struct {
	QueueURL string `json:"QueueUrl"`
}

// queueURL has two path segments, which KEDA requires.
func (c *call) queueURL(name string) string {
	base := c.BaseURL
	if base == "" {
		base = "http://" + c.request.Host
		if httpd.ConnOf(c.ctx).Encrypted() {
			base = "https://" + c.request.Host
		}
	}
	return base + "/" + accountID + "/" + name
}

func queueARN(region, name string) string {
	return "arn:aws:sqs:" + region + ":" + accountID + ":" + name
}

// nameInARN returns the queue's name in an ARN of any partition, region and account.
func nameInARN(arn string) (name string, ok bool) {
	parts := strings.SplitN(arn, ":", 6)
	if len(parts) != 6 || parts[0] != "arn" || parts[2] != "sqs" {
		return "", false
	}
	return parts[5], canExist(parts[5])
}

// queueName returns the last segment of the queue's URL. Some clients post to that URL instead of sending it.
func (c *call) queueName(ref queueRef) (string, error) {
	url := ref.QueueURL
	if url == "" {
		url = c.request.URL.Path
	}
	url = strings.TrimRight(url, "/")
	if url == "" {
		return "", missingParameter("QueueUrl")
	}
	name := url[strings.LastIndexByte(url, '/')+1:]
	if !canExist(name) {
		return "", impossibleQueue(name)
	}
	return strings.Clone(name), nil // it may be kept, unlike the rest of the URL
}

// impossibleQueue quotes the name, because a pasted space or line break is hard to see.
func impossibleQueue(name string) error {
	return errNoQueue.withMessage("The specified queue does not exist: no queue can have the name %.300q.", name)
}

// canExist accepts more than CreateQueue does, because other protocols create queues too.
func canExist(name string) bool { return topology.CheckTopicName(name, false) == nil }

// isSimpleName reports whether name has 1 to maxNameBytes letters, digits, hyphens and underscores.
func isSimpleName(name string) bool {
	isOther := func(r rune) bool { return !isNameRune(r) }
	return name != "" && len(name) <= maxNameBytes && !strings.ContainsFunc(name, isOther)
}

func isNameRune(r rune) bool {
	switch {
	case 'a' <= r && r <= 'z', 'A' <= r && r <= 'Z', '0' <= r && r <= '9':
		return true
	}
	return r == '-' || r == '_'
}

// findQueue returns the current definition of an existing queue.
func (c *call) findQueue(ref queueRef) (queue, error) {
	return c.lookUp(ref, c.Broker.SQSQueues.FindSQSQueue)
}

// cachedQueue is findQueue for the operations on messages.
func (c *call) cachedQueue(ref queueRef) (queue, error) {
	return c.lookUp(ref, c.Broker.SQSQueues.CachedSQSQueue)
}

// lookUp treats a queue without its topic as deleted.
func (c *call) lookUp(ref queueRef, find func(context.Context, core.Caller, string) (core.SQSQueue, error)) (queue, error) {
	name, err := c.queueName(ref)
	if err != nil {
		return queue{}, err
	}
	q, err := find(c.ctx, c.caller, name)
	if err == nil && q.Topic == nil {
		err = noSuchQueue()
	}
	return queue{q}, err
}

package sqs

import (
	"net"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

type receiveRequest struct {
	queueRef
	selection
	MaxNumberOfMessages *int64
	VisibilityTimeout   *int64
	WaitTimeSeconds     *int64
	AttemptID           string `json:"ReceiveRequestAttemptId"`
}

// selection names the attributes that a response includes.
type selection struct {
	AttributeNames              []string // the older name of the next member
	MessageSystemAttributeNames []string
	MessageAttributeNames       []string
}

func (s *selection) hasSystemAttribute(name string) bool {
	selects := func(given string) bool { return given == name || strings.EqualFold(given, allAttributes) }
	return slices.ContainsFunc(s.AttributeNames, selects) || slices.ContainsFunc(s.MessageSystemAttributeNames, selects)
}

func (s *selection) hasMessageAttribute(name string) bool {
	for _, pattern := range s.MessageAttributeNames {
		prefix, isWildcard := strings.CutSuffix(pattern, ".*")
		if isWildcard && strings.HasPrefix(name, prefix) {
			return true
		}
		if pattern == name || strings.EqualFold(pattern, allAttributes) || pattern == "*" {
			return true
		}
	}
	return false
}

// noMessages is the response of an empty receive. Unlike empty, it has a result element in XML.
type noMessages struct{}

func receiveMessage(c *call) error {
	var r receiveRequest
	if err := c.decode(&r); err != nil {
		return err
	}
	q, err := c.cachedQueue(r.queueRef)
	if err != nil {
		return err
	}
	request, staysVisible, err := r.toCore(q)
	if err != nil {
		return err
	}
	request.Worker, _, _ = net.SplitHostPort(c.request.RemoteAddr) // empty if it has no host

	var format messageFormat = jsonMessages{}
	if c.form != nil {
		format = xmlMessages{requestID: c.w.Header().Get(requestIDHeader)}
	}
	var encoder *messageEncoder // of the last attempt at a response
	request.Encoding = core.Encoding{MediaType: format.contentType(), New: func(b *core.Buffer) core.Encoder {
		encoder = newMessageEncoder(b, format, &r.selection, q.isFIFO(), c.region)
		return encoder
	}}
	hasResponded := false
	err = c.Broker.Queues.Receive(c.ctx, c.caller, request, func(result *core.ReceiveResult) (int, error) {
		hasResponded = true
		if result.Records == 0 {
			c.respond(noMessages{})
			return 0, nil
		}
		if staysVisible {
			c.expire(q, encoder.receipts)
		}
		return c.Records.WriteRecords(c.w, c.request, result.Payload)
	})
	if hasResponded { // the client has gone, and core has released the messages
		return nil
	}
	// A revocation ends a long poll. Any other operation that it interrupts has an unknown outcome.
	if denial := httpd.Revoked(c.ctx); denial != nil {
		return denial
	}
	return err
}

// toCore also reports whether the visibility timeout is 0.
func (r *receiveRequest) toCore(q queue) (request core.ReceiveRequest, staysVisible bool, _ error) {
	count, err := optionalInt("MaxNumberOfMessages", r.MaxNumberOfMessages, 1, maxBatchEntries, 1)
	if err != nil {
		return request, false, err
	}
	waitSeconds, err := optionalInt("WaitTimeSeconds", r.WaitTimeSeconds, 0, maxWaitSeconds, q.storedInt(attrWait, 0))
	if err != nil {
		return request, false, err
	}
	visibilitySeconds, err := optionalInt("VisibilityTimeout", r.VisibilityTimeout, 0, maxVisibilitySeconds, q.visibilitySeconds())
	if err != nil {
		return request, false, err
	}
	request = core.ReceiveRequest{Queue: q.Name, Topics: []string{q.Name}, MustExist: true, IgnoreSuspects: true}
	if q.isFIFO() {
		request.KeyBatches = !q.hasLegacyDelivery()
		request.Attempt = r.AttemptID
	} else {
		request.Lingers = !q.hasLegacyDelivery()
	}
	request.MaxRecords = int(count)
	request.Wait = time.Duration(waitSeconds) * time.Second
	if r.VisibilityTimeout != nil { // otherwise the leader applies the queue's, which is never outdated there
		request.Lease = max(time.Duration(visibilitySeconds)*time.Second, time.Duration(topology.MinLease))
	}
	return request, visibilitySeconds == 0, nil
}

// expire ends the leases of messages whose visibility timeout is 0. Their receipts keep working.
func (c *call) expire(q queue, receipts []string) {
	request := core.SettleRequest{Queue: q.Name, Receipts: receipts, Settlement: core.Settlement{Verdict: core.VerdictExpire, Lingers: true}}
	_, _ = c.Broker.Queues.Settle(c.ctx, c.caller, request) // otherwise they end within a second
}

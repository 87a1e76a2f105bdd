package sqs

import (
	"errors"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// delivery names a received message.
type delivery struct{ ReceiptHandle string }

// visibilityChange is a new visibility timeout for a received message.
type visibilityChange struct {
	delivery
	VisibilityTimeout *int64
}

// settlement is what one entry of a request does with a lease.
type settlement struct {
	receipt string
	action
	err error // the result; an entry that already has one is skipped
}

// action is a core.Settlement that can be compared.
type action struct {
	verdict core.Verdict
	lease   time.Duration // for core.VerdictExtend
}

// settlement deletes the message.
func (d delivery) settlement() settlement {
	s := settlement{receipt: d.ReceiptHandle, action: action{verdict: core.VerdictAck}}
	if d.ReceiptHandle == "" {
		s.err = missingParameter("ReceiptHandle")
	}
	return s
}

// settlement is neither a nack, which forbids later extensions, nor a release, which does not count as a delivery.
func (v visibilityChange) settlement() settlement {
	s := settlement{receipt: v.ReceiptHandle, action: action{verdict: core.VerdictExpire}}
	seconds, err := optionalInt("VisibilityTimeout", v.VisibilityTimeout, 0, maxVisibilitySeconds, 0)
	switch {
	case v.ReceiptHandle == "":
		s.err = missingParameter("ReceiptHandle")
	case v.VisibilityTimeout == nil:
		s.err = missingParameter("VisibilityTimeout")
	case err != nil:
		s.err = err
	case seconds > 0:
		s.action = action{core.VerdictExtend, time.Duration(seconds) * time.Second}
	}
	return s
}

type deleteRequest struct {
	queueRef
	delivery
}

type visibilityRequest struct {
	queueRef
	visibilityChange
}

func deleteMessage(c *call, r *deleteRequest) (empty, error) {
	return empty{}, c.settleOne(r.queueRef, r.settlement())
}

func changeVisibility(c *call, r *visibilityRequest) (empty, error) {
	return empty{}, c.settleOne(r.queueRef, r.settlement())
}

func (c *call) settleOne(ref queueRef, s settlement) error {
	settlements := []settlement{s}
	if err := c.settleAll(ref, settlements); err != nil {
		return err
	}
	return settlements[0].err
}

type deleteEntry struct {
	batchEntry
	delivery
}

type visibilityEntry struct {
	batchEntry
	visibilityChange
}

// settlingEntry is a deleteEntry or a visibilityEntry.
type settlingEntry interface {
	id() string
	settlement() settlement
}

type settleBatchRequest[Entry settlingEntry] struct {
	queueRef
	Entries []Entry
}

func settleBatch[Entry settlingEntry](c *call, r *settleBatchRequest[Entry]) (batchResponse[batchEntry], error) {
	response := newBatchResponse[batchEntry]()
	if err := checkBatch(c.operation, r.Entries); err != nil {
		return response, err
	}
	settlements := make([]settlement, len(r.Entries))
	for i, entry := range r.Entries {
		settlements[i] = entry.settlement()
	}
	if err := c.settleAll(r.queueRef, settlements); err != nil {
		return response, err
	}
	for i, s := range settlements {
		entry := batchEntry{r.Entries[i].id()}
		response.add(entry, entry, s.err)
	}
	return response, nil
}

// settleAll applies the settlements, and sets the errors that concern single ones. After an error of the whole
// request, it is safe to repeat all of them.
func (c *call) settleAll(ref queueRef, settlements []settlement) error {
	q, err := c.cachedQueue(ref)
	if err != nil {
		return err
	}
	var groups [][]*settlement // with equal actions, which take one call
	for i := range settlements {
		s := &settlements[i]
		if s.err != nil {
			continue
		}
		at := slices.IndexFunc(groups, func(group []*settlement) bool { return group[0].action == s.action })
		if at < 0 {
			groups = append(groups, []*settlement{s})
		} else {
			groups[at] = append(groups[at], s)
		}
	}
	for _, group := range groups {
		if err := c.settleGroup(q, group); err != nil {
			return err
		}
	}
	return nil
}

func (c *call) settleGroup(q queue, group []*settlement) error {
	action := group[0].action
	request := core.SettleRequest{Queue: q.Name, Settlement: core.Settlement{Verdict: action.verdict}}
	request.AnyDelivery = !q.isFIFO()
	if action.verdict == core.VerdictExtend {
		request.Delay = &action.lease
	}
	for _, s := range group {
		request.Receipts = append(request.Receipts, s.receipt)
	}
	lost, err := c.Broker.Queues.Settle(c.ctx, c.caller, request)
	if isRejectedInput(err) {
		return c.isolateMalformed(q, group)
	}
	if err != nil && !errors.Is(err, core.ErrLeaseLost) {
		return err
	}

	if action.verdict == core.VerdictAck {
		c.lateDeletes.Add(float64(len(lost)))
		if !q.isFIFO() { // SQS lets the deletion of a message that has left its queue succeed
			return nil
		}
	}
	reason := "Message does not exist or is not available for visibility timeout change"
	if q.isFIFO() {
		reason = "The receipt handle has expired"
	}
	for _, s := range group {
		if slices.Contains(lost, s.receipt) {
			s.err = invalidValue("Value %s for parameter ReceiptHandle is invalid. Reason: %s.", s.receipt, reason)
		}
	}
	return nil
}

// isolateMalformed settles a group one by one, because core rejects a whole request for one malformed receipt.
func (c *call) isolateMalformed(q queue, group []*settlement) error {
	if len(group) == 1 {
		s := group[0]
		s.err = errInvalidReceipt.withMessage(`The input receipt handle "%.200s" is not a valid receipt handle.`, s.receipt)
		return nil
	}
	for i := range group {
		if err := c.settleGroup(q, group[i:i+1]); err != nil {
			return err
		}
	}
	return nil
}

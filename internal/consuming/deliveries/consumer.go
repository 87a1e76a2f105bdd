package deliveries

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// MaxPrefetched limits the open responses that a poll keeps. Beyond it, the oldest are merged.
	MaxPrefetched = 32
	// HandoverTimeout equals Kafka's default max.poll.interval.ms, and the Go client's default MaxIdle.
	HandoverTimeout = 5 * time.Minute

	probeFanout = 32          // a probe has this fraction of the records that failed together
	probeClaim  = time.Second // how long other brokers pause for a probe that is not sent yet
)

// Consumer has the responses of one session at this broker.
type Consumer struct {
	// Immutable.
	idPrefix string
	topics   []*Topic

	// open has ascending numbers. The client has all but the last, because the poll after a lost
	// response releases that response.
	open []*Response
	// hasLatest means that no poll has followed the last open response, so the client may lack it.
	hasLatest bool
	// empty is the number of the last poll if it returned no records, and otherwise 0.
	empty uint64
	// registered is the number of the newest response that was open when the consumer last registered.
	registered uint64

	// LastCommit lets a repeated commit have the same result. The caller adds what it cannot store.
	LastCommit LastCommit
	// Lost means that an expiry or a failed commit has released records, which the next commit must report.
	Lost bool

	// Probes are exclusive across brokers.
	isProbing    bool      // the last response that was built here is a probe
	isBuilding   bool      // a response is being built
	probeBy      time.Time // until then, this broker is waiting to send a probe
	peerProbes   uint64    // counts the probes that other brokers have announced
	peerProbesOK uint64    // <= peerProbes: its value when all of them were last known to be over
}

// LastCommit describes the newest response that was committed.
type LastCommit struct {
	Number   uint64 // 0 if there is none
	Rejected []core.PartitionName
}

// NewConsumer returns a consumer of topics whose poll ids begin with idPrefix.
func NewConsumer(idPrefix string, topics []*Topic) *Consumer {
	return &Consumer{idPrefix: idPrefix + "-", topics: topics}
}

// PollID returns the id of the consumer's nth poll. It needs no lock.
func (c *Consumer) PollID(n uint64) string { return c.idPrefix + strconv.FormatUint(n, 10) }

// NumberOf is the inverse of PollID. It returns 0 for an id of another consumer or broker.
func (c *Consumer) NumberOf(id string) uint64 {
	number, isOwn := strings.CutPrefix(id, c.idPrefix)
	if !isOwn || strings.HasPrefix(number, "0") {
		return 0
	}
	n, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// NewestOf returns the highest NumberOf among ids.
func (c *Consumer) NewestOf(ids []string) (newest uint64) {
	for _, id := range ids {
		newest = max(newest, c.NumberOf(id))
	}
	return newest
}

// Responses returns the open responses, oldest first. The result must not be modified.
func (c *Consumer) Responses() []*Response { return c.open }

// Latest returns the response to the last poll if it is open, and otherwise nil.
func (c *Consumer) Latest() *Response {
	if !c.hasLatest {
		return nil
	}
	return c.Newest()
}

// Newest returns the last open response, or nil.
func (c *Consumer) Newest() *Response {
	if len(c.open) == 0 {
		return nil
	}
	return c.open[len(c.open)-1]
}

// Find returns the open response with a poll id, or nil.
func (c *Consumer) Find(id string) *Response {
	for _, r := range c.open {
		if r.ID == id {
			return r
		}
	}
	return nil
}

// FindContaining is like Find, but also finds the response into which id was merged.
func (c *Consumer) FindContaining(id string) *Response {
	n := c.NumberOf(id)
	for _, r := range c.open {
		if cmp.Or(r.oldest, r.Number) <= n && n <= r.Number {
			return r
		}
	}
	return nil
}

// upTo returns the open responses up to last. It returns none if last is nil or closed.
func (c *Consumer) upTo(last *Response) []*Response { return c.open[:slices.Index(c.open, last)+1] }

// WasEmpty reports whether the poll with this number was the last one, and returned no records.
func (c *Consumer) WasEmpty(number uint64) bool { return number > 0 && number == c.empty }

// PredatesRegistration reports whether r was open when the consumer last registered. If the consumer
// has restarted, it has not seen r.
func (c *Consumer) PredatesRegistration(r *Response) bool { return r.Number <= c.registered }

// RepeatedAck returns the result of a poll's ack that names no open response.
func (c *Consumer) RepeatedAck(id string) core.AckResult {
	n := c.NumberOf(id)
	switch {
	case n == 0:
		return core.AckUnknown
	case n == c.empty && len(c.open) == 0:
		return core.AckCommitted
	case n == c.LastCommit.Number && len(c.LastCommit.Rejected) > 0:
		return core.AckPartial
	case n == c.empty, n == c.LastCommit.Number:
		return core.AckRepeated
	case c.FindContaining(id) != nil:
		return core.AckPartial // it will be committed with the response into which it was merged
	}
	return core.AckUnknown
}

// ErrNothingOpen means that a commit names offsets, but all deliveries were already committed or
// released, for example after an idle timeout.
var ErrNothingOpen = fmt.Errorf("%w: this consumer has no unacknowledged records", core.ErrUnknownPoll)

// NotDelivered returns the error for a commit on a partition without open deliveries. It needs no lock.
func (c *Consumer) NotDelivered(at core.PartitionOffset) error {
	isSubscribed := slices.ContainsFunc(c.topics, func(t *Topic) bool { return t.name == at.Topic })
	if isSubscribed { // released, for example by a rebalance
		return fmt.Errorf("%w: this consumer has no unacknowledged records on %s/%d", core.ErrUnknownPoll, at.Topic, at.Partition)
	}
	return fmt.Errorf("%w commit: this consumer is not registered for topic %.250q", topology.ErrInvalid, at.Topic)
}

// checkPart returns an error unless all of part can be committed. open sums up the responses up to
// last. The result lists the retries that part covers.
func (c *Consumer) checkPart(open map[core.PartitionName]partitionDeliveries, last *Response, part core.PartialCommit) (retries []*Delivery, _ error) {
	for _, record := range part.Records {
		d := last.retryAt(record)
		if d == nil {
			return nil, c.NotDelivered(record)
		}
		if err := d.check(); err != nil {
			return nil, err
		}
		retries = append(retries, d)
	}
	for _, end := range part.Offsets {
		at := open[nameOf(end)]
		if part.Records != nil { // the client names its retries
			at.retries = nil
		}
		all := at.all()
		if len(all) == 0 {
			return nil, c.NotDelivered(end)
		}
		for _, d := range all {
			if err := d.check(); err != nil {
				return nil, err
			}
		}
		from, to := at.bounds()
		if end.Offset < from || end.Offset > to {
			return nil, fmt.Errorf("%w commit: offset %d of %s/%d is outside the delivered range, %d to %d",
				topology.ErrInvalid, end.Offset, end.Topic, end.Partition, from, to)
		}
		for _, d := range at.retries {
			if d.to <= end.Offset {
				retries = append(retries, d)
			}
		}
	}
	return retries, nil
}

// Record is a delivered record that may be nacked.
type Record struct {
	Delivery *Delivery
	Offset   topology.Offset
}

// FindRecord returns a record of the open responses up to last. It fails unless the record may be nacked.
func (c *Consumer) FindRecord(last *Response, at core.PartitionOffset) (Record, error) {
	d := findRecord(c.upTo(last), nameOf(at), at.Offset)
	if d == nil {
		return Record{}, fmt.Errorf("%w nack: offset %d of %s/%d is not among this consumer's unacknowledged records",
			topology.ErrInvalid, at.Offset, at.Topic, at.Partition)
	}
	return Record{Delivery: d, Offset: at.Offset}, d.check()
}

// LongRunError reports a run that has too many records to be nacked.
type LongRunError struct {
	core.PartitionName
	Records int
}

func (e *LongRunError) Error() string {
	return fmt.Sprintf("%s/%d has a run of %d records", e.Topic, e.Partition, e.Records)
}

// RecordsOf returns all uncommitted records of r, which is open. It fails unless they may be nacked,
// and with a *LongRunError if a run has more than limit.
func (c *Consumer) RecordsOf(r *Response, limit int) (records []Record, _ error) {
	older := byPartition(c.open[:slices.Index(c.open, r)])
	for i := range r.Deliveries {
		d := &r.Deliveries[i]
		if err := d.check(); err != nil {
			return nil, err
		}
		from := d.Cursor.committed
		previous := older[d.Cursor.Name()].run
		switch {
		case d.retry != nil:
			from = d.to - 1
		case previous != nil && previous.isCurrent():
			from = max(from, previous.to)
		}
		if length := int(d.to - from); length > limit+len(d.excluded) {
			return nil, &LongRunError{PartitionName: d.Cursor.Name(), Records: length}
		}
		for offset := from; offset < d.to; offset++ {
			if d.has(offset) {
				records = append(records, Record{Delivery: d, Offset: offset})
			}
		}
	}
	return records, nil
}

// unsettledCursors returns the cursors of which the consumer has unsettled records. It omits those with
// a hold, and those whose leadership has changed.
func (c *Consumer) unsettledCursors() (cursors []*Cursor) {
	for _, t := range c.topics {
		for p, cursor := range t.cursors {
			if cursor.reader != c || cursor.isSettled() || t.host.HasHold(p) {
				continue
			}
			version, err := t.host.Lease(cursor.Start)
			if err == nil && version == cursor.Version {
				cursors = append(cursors, cursor)
			}
		}
	}
	return cursors
}

// Suspects are the records of one partition that a consumer had when it failed.
type Suspects struct {
	Cursor  *Cursor
	Retries []*offsets.Retry // as they were delivered

	// The other records, apart from nacked ones.
	Records int
	First   topology.Offset
	End     topology.Offset

	IsOnlyRecord bool // the consumer had a single record from this broker
	ProbeSize    int  // how many records to redeliver at a time
	wasProbe     bool
}

// CountsAsFailure reports whether a suspect that had failed so often before has now failed once more.
// limit is the group's maxDeliveries.
func (s *Suspects) CountsAsFailure(failures, limit int) bool {
	isLastDelivery := failures+1 == limit
	return s.IsOnlyRecord && (s.wasProbe || !isLastDelivery)
}

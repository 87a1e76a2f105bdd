package queues

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// leaseRequest is the part of a receive that one leader serves.
type leaseRequest struct {
	Queue string `json:"queue"`
	topicRef
	Principal  string          `json:"principal,omitempty"`
	ID         uint64          `json:"leaseId"`
	Lease      time.Duration   `json:"lease,omitempty"`
	MaxRecords int             `json:"maxRecords"`
	MaxBytes   int             `json:"maxBytes"`
	MustExist  bool            `json:"mustExist,omitempty"`
	ReadOnly   bool            `json:"readOnly,omitempty"` // the caller may not attach a queue to the topic
	Acks       []partitionRefs `json:"acks,omitempty"`     // in the same topic
	Worker     string          `json:"worker,omitempty"`
	Above      []uuid.UUID     `json:"above,omitempty"` // the receive's topics of higher priority

	IgnoreSuspects bool `json:"ignoreSuspects,omitempty"`
	KeyBatches     bool `json:"keyBatches,omitempty"`
	Lingers        bool `json:"lingers,omitempty"`
	Repeat         bool `json:"repeat,omitempty"` // only renew the leases of an earlier attempt
}

type leaseResult struct {
	Partitions []core.PartitionLease `json:"partitions,omitempty"`
	Created    core.QueueCreation    `json:"created,omitempty"`
	Acked      bool                  `json:"acked,omitempty"` // all of the request's acks are stored, and none is lost

	// With records:
	Lease   time.Duration `json:"lease,omitempty"`
	Suspect bool          `json:"suspect,omitempty"`
	Turn    time.Duration `json:"turn,omitempty"` // of the suspect
	// AtMostOnce means that the queue repeats no job that has started.
	AtMostOnce bool `json:"atMostOnce,omitempty"`
	// RepeatedID is the id of the leases that leaseRequest.Repeat has found.
	RepeatedID uint64 `json:"repeatedId,omitempty"`

	// Without records:
	Led    int  `json:"led"` // partitions of the topic
	Paused bool `json:"paused,omitempty"`
}

// handleLease leases records of the partitions that this broker leads. It fails only without records.
func (ld *Leader) handleLease(ctx context.Context, r leaseRequest) (result leaseResult, failure error) {
	t, err := ld.topic(ctx, r.topicRef)
	if err != nil {
		return result, err
	}
	tk := &take{
		leader: ld, caller: core.Caller{Principal: r.Principal}, queue: r.Queue, holder: core.LeaseHolder{ID: r.ID, Worker: r.Worker}, lease: r.Lease,
		create: !r.MustExist, readOnly: r.ReadOnly, records: r.MaxRecords, bytes: r.MaxBytes, above: r.Above,
	}
	tk.holder.Lingers = r.Lingers
	tk.holder.TimesOut = r.IgnoreSuspects
	tk.keyBatches = r.KeyBatches
	ctx = core.WithCaller(ctx, tk.caller)
	if r.Repeat {
		return tk.repeat(ctx, t)
	}
	ld.stageAcks(ctx, t, &r)
	routes, f := ld.feeds.get(t, r.Queue)
	var head int64
	for _, p := range f.marked(len(r.Acks) > 0) {
		l := &core.PartitionLease{Partition: p}
		tk.from(ctx, t, f, l)
		head = max(head, headOf(*l))
		failure = cmp.Or(l.Err, failure)
		if errors.Is(l.Err, errMoving) {
			continue // it has taken no time
		}
		if tk.isFull() || isPermanent(l.Err) {
			break
		}
		if l.Err != nil && (len(tk.leased) > 0 || ctx.Err() != nil) {
			break
		}
	}
	ld.dispatcher.Served(dispatchKey(r.Queue, t), r.MaxRecords-tk.records, head)
	result.Created = tk.created
	submitted := time.Now()
	result.Acked = ld.storeAcks(ctx, t, &r)
	result.Partitions, err = tk.finishUnlessMoving(ctx, t, submitted)
	if len(result.Partitions) > 0 {
		result.Lease = result.Partitions[0].Lease
		result.Suspect = tk.suspect
		result.Turn = tk.turn
		result.AtMostOnce = tk.atMostOnce
		return result, nil
	}
	if r.Lingers { // only without records, whose leases the wait would shorten
		tk.letters.wait(ctx)
	}
	failure = cmp.Or(err, failure)
	if errors.Is(failure, context.Canceled) {
		failure = topology.ErrUnavailable
	}
	result.Led = routes.led
	result.Paused = f.paused.Load()
	return result, failure
}

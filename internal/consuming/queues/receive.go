package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/consuming/queues/ledger"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

var errLeaderless = fmt.Errorf("%w: a partition of the topic has no reachable leader", topology.ErrUnavailable)

// receiver is a Receive in progress, at the broker that the worker contacted.
type receiver struct {
	s      *Service
	caller core.Caller
	core.ReceiveRequest
	topic  topology.Topic
	paused bool // as the last leader reported

	// The result of the last call that had records:
	lease  uint64
	leased []core.PartitionLease
	memory *fetch.Reservation
}

// Receive implements core.Queues.
func (s *Service) Receive(ctx context.Context, c core.Caller, r core.ReceiveRequest, respond core.Responder[core.ReceiveResult]) error {
	if r.MaxRecords = cmp.Or(r.MaxRecords, 1); r.MaxRecords < 1 || r.MaxRecords > core.MaxReceipts {
		return fmt.Errorf("%w maxRecords %d: must be between 1 and %d", topology.ErrInvalid, r.MaxRecords, core.MaxReceipts)
	}
	if err := cmp.Or(s.check(r.Queue), topology.CheckTopicName(r.Topic, false), topology.CheckLease(cmp.Or(r.Lease, time.Minute))); err != nil {
		return err
	}
	r.Clamp(s.cfg.Reads.Limits)
	ctx = core.WithCaller(ctx, c)
	rc := &receiver{s: s, caller: c, ReceiveRequest: r}
	if err := rc.find(ctx); err != nil {
		return err
	}
	if len(rc.leased) == 0 {
		_, err := respond(&core.ReceiveResult{Paused: rc.paused})
		return err
	}
	response, sent, err := rc.encode(ctx)
	if rc.memory.Release(); err == nil {
		defer response.Release()
		if err = ctx.Err(); err == nil {
			_, err = respond(&core.ReceiveResult{Payload: response.Payload(), Records: sent})
		}
	}
	if err != nil {
		sent = 0
	}
	rc.release(ctx, sent)
	return err
}

// find leases records. It returns nil without any only if every partition's leader had none.
func (rc *receiver) find(ctx context.Context) (err error) {
	s, began := rc.s, time.Now()
	deadline := began.Add(rc.Wait)
	for first := true; ctx.Err() == nil; first = false {
		if rc.topic, err = s.cfg.Topics.Find(ctx, rc.Topic); err != nil {
			return err
		}
		routes, _ := s.feeds.get(&rc.topic, "")
		var keys []lineKey
		for _, leader := range routes.leaders {
			keys = append(keys, lineKey{rc.Queue, topicRef{rc.Topic, rc.topic.ID}, leader})
		}
		if !first || rc.Wait == 0 || !s.lines.allAwaiting(keys) {
			switch err = rc.askAll(ctx, routes); {
			case len(rc.leased) > 0 || err != nil && !call.Retryable(err):
				return err
			case time.Now().Before(deadline) && !isClosed(rc.caller.Draining):
			case err == nil:
				return nil
			case time.Since(began) > leaderWait || isClosed(rc.caller.Draining):
				return fmt.Errorf("%w: %v", topology.ErrUnavailable, err) // a lease without a worker expires
			default:
				wait.Sleep(ctx, 50*time.Millisecond)
				continue
			}
		}
		for {
			woken, ok := s.wait(ctx, rc.caller, keys, deadline, routes.stale)
			if !ok {
				break
			}
			_, err := rc.ask(ctx, woken.leader)
			if woken.done(len(rc.leased) > 0); len(rc.leased) > 0 || err != nil && !call.Retryable(err) {
				return err
			}
		}
	}
	return ctx.Err()
}

// askAll asks the leaders in turn until one has records. Three requests in four start with this broker,
// which saves a call for the receive and usually one for the ack. The others keep any leader's backlog
// moving.
func (rc *receiver) askAll(ctx context.Context, r *routes) (failure error) {
	turn, covered := rand.IntN(1<<30), 0
	first := slices.Index(r.leaders, rc.s.cfg.Self)
	if first < 0 {
		first = turn
	} else if turn%4 == 0 && len(r.leaders) > 1 {
		first += 1 + turn/4%(len(r.leaders)-1)
	}
	for i := range r.leaders {
		leader := r.leaders[(first+i)%len(r.leaders)]
		if leader != rc.s.cfg.Self && !slices.Contains(rc.s.cfg.Cluster.Live(), leader) {
			continue
		}
		led, err := rc.ask(ctx, leader)
		if len(rc.leased) > 0 || err != nil && !call.Retryable(err) {
			return err
		}
		covered, failure = covered+led, cmp.Or(failure, err)
	}
	if covered < rc.topic.Partitions {
		return cmp.Or(failure, errLeaderless)
	}
	return failure
}

// ask asks one leader, and returns how many partitions it has examined. The call outlasts the worker's
// connection, so that its leases can be released.
func (rc *receiver) ask(ctx context.Context, leader topology.Ordinal) (led int, _ error) {
	memory, err := rc.s.reserve(ctx)
	if err != nil {
		return 0, err
	}
	r := leaseRequest{
		Queue: rc.Queue, topicRef: topicRef{rc.Topic, rc.topic.ID}, Principal: rc.caller.Principal, ID: newLeaseID(),
		Lease: rc.Lease, MaxRecords: rc.MaxRecords, MaxBytes: memory.ResponseBytes(rc.MaxBytes),
	}
	result, err := rc.s.lease.At(context.WithoutCancel(ctx), leader, r)
	memory.Resize(batchBytes(result.Partitions))
	rc.lease, rc.leased, rc.memory, rc.paused = r.ID, result.Partitions, memory, result.Paused
	return result.Led, err
}

// reserve admits a request for leased batches, which the caller then resizes to what it got. It uses
// the budget for proxied responses, because reading and encoding the batches wait for the other one.
func (s *Service) reserve(ctx context.Context) (memory *fetch.Reservation, _ error) {
	err := s.cfg.Reads.Proxied.Run(ctx, func(mem *fetch.Reservation) bool {
		memory = mem
		return mem.Grow(fetch.SmallResponse/4, false)
	})
	return memory, err
}

// receipts returns the receipts of the leased records, in the order of the response.
func (rc *receiver) receipts() (list []receipt) {
	for _, p := range rc.leased {
		for _, run := range p.Runs {
			for offset := run.From; offset < run.To; offset++ {
				list = append(list, receipt{rc.topic.Log(p.Partition), ledger.Ref{Offset: offset, Lease: rc.lease}})
			}
		}
	}
	return list
}

// encode builds the response. If memory or a schema is lacking, it has only the first records.
func (rc *receiver) encode(ctx context.Context) (response *fetch.Response, count int, err error) {
	queueErr := rc.s.cfg.Reads.Reader.Memory.Run(ctx, func(mem *fetch.Reservation) bool {
		response = fetch.NewResponse(rc.Encoding)
		work := response.Begin(mem)
		count, err = rc.fill(response, work)
		if work.Release(); count == 0 {
			response.Release()
		}
		return count > 0 || !mem.Starved()
	})
	if count > 0 {
		return response, count, nil
	}
	return nil, 0, cmp.Or(queueErr, err, fetch.ErrNoMemory)
}

func (rc *receiver) fill(response *fetch.Response, work *fetch.Scratch) (count int, _ error) {
	for _, p := range rc.leased {
		runs := p.Runs
		for _, batch := range p.Batches {
			h, err := recordbatch.ParseHeader(batch)
			var records []recordbatch.Record
			if err == nil {
				records, err = work.Decode(&data.Batch{Header: h, Bytes: batch})
			}
			if err != nil {
				return count, err
			}
			for i := range records {
				offset := records[i].Offset
				for len(runs) > 0 && runs[0].To <= offset {
					runs = runs[1:]
				}
				if len(runs) == 0 || offset < runs[0].From {
					continue
				}
				if !work.ApplySchemas(rc.Topic, records[i:], 0) || !work.ReserveRecords(records[i:i+1]) {
					return count, nil
				}
				response.Append(&core.RecordRun{
					Topic: &rc.topic, Partition: p.Partition, Version: h.Version, Records: records[i : i+1], Deliveries: runs[0].Deliveries,
					Receipt: receipt{rc.topic.Log(p.Partition), ledger.Ref{Offset: offset, Lease: rc.lease}}.encode(rc.Queue),
				})
				count++
			}
		}
	}
	return count, nil
}

// release ends the leases of all but the first sent records, without counting their deliveries.
func (rc *receiver) release(ctx context.Context, sent int) {
	if rest := rc.receipts()[sent:]; len(rest) > 0 {
		r := settleRequest{Queue: rc.Queue, Settlement: core.Settlement{Verdict: core.VerdictRelease}}
		_, _ = rc.s.settleAll(context.WithoutCancel(ctx), call.Idempotent, r, rest) // otherwise they expire
	}
}

type leaseRequest struct {
	Queue string `json:"queue"`
	topicRef
	Principal  string        `json:"principal,omitempty"`
	ID         uint64        `json:"leaseId"`
	Lease      time.Duration `json:"lease,omitempty"`
	MaxRecords int           `json:"maxRecords"`
	MaxBytes   int           `json:"maxBytes"`
}

type leaseResult struct {
	Partitions []core.PartitionLease `json:"partitions,omitempty"`
	Led        int                   `json:"led"` // partitions of the topic
	Paused     bool                  `json:"paused,omitempty"`
}

// handleLease leases records of the partitions that this broker leads. It fails only without records.
func (s *Service) handleLease(ctx context.Context, r leaseRequest) (result leaseResult, failure error) {
	t, err := s.topic(ctx, r.topicRef)
	if err != nil {
		return result, err
	}
	tk := &take{
		s: s, caller: core.Caller{Principal: r.Principal}, queue: r.Queue, holder: core.LeaseHolder{ID: r.ID}, lease: r.Lease, create: true,
		records: r.MaxRecords, bytes: r.MaxBytes,
	}
	ctx = core.WithCaller(ctx, tk.caller)
	routes, f := s.feeds.get(t, r.Queue)
	for _, p := range f.marked() {
		l := &core.PartitionLease{Partition: p}
		tk.from(ctx, t, f, l)
		if failure = cmp.Or(l.Err, failure); tk.isFull() || l.Err != nil && (len(tk.leased) > 0 || ctx.Err() != nil || !call.Retryable(l.Err)) {
			break
		}
	}
	if result.Partitions, err = tk.finish(ctx); len(result.Partitions) > 0 {
		return result, nil
	}
	if failure = cmp.Or(err, failure); errors.Is(failure, context.Canceled) {
		failure = topology.ErrUnavailable
	}
	return leaseResult{Led: routes.led, Paused: f.paused.Load()}, failure
}

package queues

import (
	"cmp"
	"context"
	"fmt"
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
	topic   topology.Topic
	acks    pendingAcks
	created core.QueueCreation

	// The last call to a leader:
	leaseID uint64
	last    leaseResult
	memory  *fetch.Reservation
}

// Receive implements core.Queues.
func (s *Service) Receive(ctx context.Context, c core.Caller, r core.ReceiveRequest, respond core.Responder[core.ReceiveResult]) error {
	rc, err := s.newReceiver(c, r)
	if err != nil {
		return err
	}
	defer s.seen.enter(c, r.Queue, r.Worker)()
	ctx = core.WithCaller(ctx, c)
	if err := rc.find(ctx); err != nil {
		return err
	}
	sent, err := rc.respond(ctx, respond)
	rc.release(ctx, sent)
	return err
}

// newReceiver validates r and applies its defaults.
func (s *Service) newReceiver(c core.Caller, r core.ReceiveRequest) (*receiver, error) {
	r.MaxRecords = cmp.Or(r.MaxRecords, 1)
	if r.MaxRecords < 1 || r.MaxRecords > core.MaxReceipts {
		return nil, fmt.Errorf("%w maxRecords %d: must be between 1 and %d", topology.ErrInvalid, r.MaxRecords, core.MaxReceipts)
	}
	err := cmp.Or(s.check(r.Queue), topology.CheckTopicName(r.Topic, false), topology.CheckLease(cmp.Or(r.Lease, time.Minute)))
	if err != nil {
		return nil, err
	}
	if r.MustExist || len(r.Acks) > 0 {
		if err := topology.RequireLevel(s.cfg.FeatureLevel(), topology.Level6, "a receive with ack or create=false"); err != nil {
			return nil, err
		}
	}
	r.Clamp(s.cfg.Reads.Limits)
	rc := &receiver{s: s, caller: c, ReceiveRequest: r}
	if len(r.Acks) > 0 {
		rc.Wait = 0 // the response confirms them
		rc.acks.unsent, err = parseReceipts(r.Queue, r.Acks, core.MaxReceiveAcks)
	}
	return rc, err
}

// respond returns how many of the leased records it has sent to the worker.
func (rc *receiver) respond(ctx context.Context, respond core.Responder[core.ReceiveResult]) (sent int, _ error) {
	if rc.acks.err != nil {
		rc.memory.Release()
		return 0, rc.acks.err
	}
	result := &core.ReceiveResult{
		Paused: rc.last.Paused, Lease: rc.last.Lease, Suspect: rc.last.Suspect, Created: rc.created, LostAcks: rc.acks.lost,
	}
	if rc.hasRecords() {
		response, count, err := rc.encode(ctx)
		rc.memory.Release()
		if err != nil {
			return 0, err
		}
		defer response.Release()
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		result.Payload, result.Records = response.Payload(), count
	}
	if _, err := respond(result); err != nil {
		return 0, err
	}
	return result.Records, nil
}

func (rc *receiver) hasRecords() bool { return len(rc.last.Partitions) > 0 }

func isPermanent(err error) bool { return err != nil && !call.Retryable(err) }

// find leases records. It returns nil without any only if every partition's leader had none.
func (rc *receiver) find(ctx context.Context) (err error) {
	s := rc.s
	began := time.Now()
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
		knownIdle := first && rc.Wait > 0 && s.lines.allAwaiting(keys)
		if !knownIdle {
			err = rc.askAll(ctx, routes)
		} else if !rc.MustExist { // the queue may just have been deleted, which any leader knows
			nearest := max(0, slices.Index(routes.leaders, s.cfg.Self))
			err = rc.ask(ctx, routes, routes.leaders[nearest])
		}
		draining := isClosed(rc.caller.Draining)
		mayWait := time.Now().Before(deadline) && !draining
		switch {
		case rc.hasRecords() || isPermanent(err):
			return err
		case mayWait || knownIdle:
			if err := rc.waitInLines(ctx, routes, keys, deadline); err != nil || rc.hasRecords() {
				return err
			}
		case err == nil:
			return nil
		case time.Since(began) > leaderWait || draining:
			return fmt.Errorf("%w: %v", topology.ErrUnavailable, err) // a lease without a worker expires
		default:
			wait.Sleep(ctx, 50*time.Millisecond)
		}
	}
	return ctx.Err()
}

// waitInLines asks each leader that reports records, until it gets some or the wait ends. Its errors
// are permanent.
func (rc *receiver) waitInLines(ctx context.Context, r *routes, keys []lineKey, deadline time.Time) error {
	for {
		woken, ok := rc.s.wait(ctx, rc.caller, keys, deadline, r.stale)
		if !ok {
			return nil
		}
		err := rc.ask(ctx, r, woken.leader)
		woken.done(rc.hasRecords())
		if rc.hasRecords() || isPermanent(err) {
			return err
		}
	}
}

// askAll asks the leaders in turn until one has records.
func (rc *receiver) askAll(ctx context.Context, r *routes) (failure error) {
	s := rc.s
	key := backlogKey{rc.Queue, rc.topic.ID}
	first := s.backlogs.firstLeader(key, r.leaders)
	covered := 0
	for i := range r.leaders {
		leader := r.leaders[(first+i)%len(r.leaders)]
		if leader != s.cfg.Self && !slices.Contains(s.cfg.Cluster.Live(), leader) {
			continue
		}
		err := rc.ask(ctx, r, leader)
		if isPermanent(err) {
			return err
		}
		if len(r.leaders) > 1 {
			s.backlogs.observe(key, leader, headOf(rc.last.Partitions))
		}
		if rc.hasRecords() {
			return nil
		}
		covered += rc.last.Led
		failure = cmp.Or(failure, err)
	}
	if covered < rc.topic.Partitions {
		return cmp.Or(failure, errLeaderless)
	}
	return failure
}

// ask asks one leader, and sets rc.last. The call outlasts the worker's connection, so that its leases
// can be released.
func (rc *receiver) ask(ctx context.Context, routes *routes, leader topology.Ordinal) error {
	rc.last = leaseResult{}
	memory, err := rc.s.reserve(ctx)
	if err != nil {
		return err
	}
	ctx = context.WithoutCancel(ctx)
	rc.memory = memory
	rc.leaseID = newLeaseID()
	r := leaseRequest{
		Queue: rc.Queue, topicRef: topicRef{rc.Topic, rc.topic.ID}, Principal: rc.caller.Principal, ID: rc.leaseID,
		Lease: rc.Lease, MaxRecords: rc.MaxRecords, MaxBytes: memory.ResponseBytes(rc.MaxBytes), MustExist: rc.MustExist,
		Worker: rc.Worker,
	}
	if len(rc.acks.unsent) > 0 {
		rc.last, err = rc.leaseWithAcks(ctx, routes, leader, r)
	} else {
		rc.last, err = rc.s.lease.At(ctx, leader, r)
	}
	memory.Resize(batchBytes(rc.last.Partitions))
	rc.created = cmp.Or(rc.created, rc.last.Created)
	if err == nil && rc.last.Led > 0 {
		rc.MustExist = true // if the queue is missing from now on, someone has removed it (Q8)
	}
	return err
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
	for _, p := range rc.last.Partitions {
		for _, run := range p.Runs {
			for offset := run.From; offset < run.To; offset++ {
				list = append(list, receipt{rc.topic.Log(p.Partition), ledger.Ref{Offset: offset, Lease: rc.leaseID}})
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
	for _, p := range rc.last.Partitions {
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
					Receipt: receipt{rc.topic.Log(p.Partition), ledger.Ref{Offset: offset, Lease: rc.leaseID}}.encode(rc.Queue),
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

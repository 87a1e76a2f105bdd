package queues

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/consuming/fetch"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/data"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/dispatch"
	"github.com/skeinmq/skein/internal/queues/ledger"
)

// receiver is a Receive in progress, at the broker that the worker contacted.
type receiver struct {
	s      *Service
	caller core.Caller
	core.ReceiveRequest
	acks pendingAcks

	mu      sync.Mutex // calls to leaders can overlap, and outlast the receive
	created core.QueueCreation
	leases  *leases // the first that a leader has granted
	closed  bool    // later leases are released
}

// leases are the records that one call to a leader has leased.
type leases struct {
	leaseResult
	topic  *topology.Topic
	id     uint64
	memory *fetch.Reservation
}

// Receive implements core.Queues.
func (s *Service) Receive(ctx context.Context, c core.Caller, r core.ReceiveRequest, respond core.Responder[core.ReceiveResult]) error {
	rc, err := s.newReceiver(c, r)
	if err != nil {
		return err
	}
	defer s.Leader.seen.enter(c, r.Queue, r.Worker)()
	ctx = core.WithCaller(ctx, c)
	found, err := rc.search(ctx)
	if err == nil && rc.acks.late.Load() && !rc.hasLeases() {
		acked := rc.finishAcks()
		if acked.err == nil && !acked.pending {
			found, err = rc.search(ctx) // the acks may have freed jobs
		}
	}
	leased, created := rc.close()
	if err != nil && leased == nil {
		return err
	}
	acked := rc.finishAcks()
	result := &core.ReceiveResult{Paused: found.Paused, Skipped: found.Skipped, Created: created, LostAcks: acked.lost, AcksPending: acked.pending}
	err = acked.err
	sent := 0
	if err == nil {
		sent, err = rc.respond(ctx, result, leased, respond)
	}
	if leased != nil {
		rc.release(ctx, leased, sent)
	}
	return err
}

// newReceiver validates r and applies its defaults.
func (s *Service) newReceiver(c core.Caller, r core.ReceiveRequest) (*receiver, error) {
	r.MaxRecords = cmp.Or(r.MaxRecords, 1)
	if r.MaxRecords < 1 || r.MaxRecords > core.MaxReceipts {
		return nil, fmt.Errorf("%w maxRecords %d: must be between 1 and %d", topology.ErrInvalid, r.MaxRecords, core.MaxReceipts)
	}
	err := cmp.Or(s.check(r.Queue), s.checkTopics(r.Topics), topology.CheckLease(cmp.Or(r.Lease, time.Minute)))
	if err != nil {
		return nil, err
	}
	r.Clamp(s.cfg.Reads.Limits)
	rc := &receiver{s: s, caller: c, ReceiveRequest: r}
	if len(r.Acks) > 0 {
		rc.Wait = 0 // the response confirms them
		rc.acks.done = make(chan struct{})
		rc.acks.receipts, err = parseReceipts(r.Queue, r.Acks, core.MaxReceiveAcks)
	}
	return rc, err
}

// search asks leaders until one grants leases, or all of them have none.
func (rc *receiver) search(ctx context.Context) (dispatch.Result, error) {
	if rc.Attempt != "" {
		err := rc.repeatAttempt(ctx)
		if err != nil || rc.hasLeases() {
			return dispatch.Result{}, err
		}
	}
	create := !rc.MustExist
	if create && len(rc.Topics) > 1 {
		subscribed, err := rc.subscribeAll(ctx)
		if err != nil {
			return dispatch.Result{}, err
		}
		create = !subscribed
	}
	return rc.s.Leader.dispatcher.Search(ctx, dispatch.Request{
		Waiter: dispatch.Waiter{Principal: rc.caller.Principal, Jobs: rc.MaxRecords, Draining: rc.caller.Draining},
		Wait:   rc.Wait, Create: create, AckedAt: rc.ackSources(), Resolve: rc.resolve, Lease: rc.ask,
	})
}

// ask implements dispatch.Request.Lease.
func (rc *receiver) ask(ctx context.Context, source dispatch.Source, create bool) dispatch.Reply {
	return rc.askFor(ctx, source, leaseRequest{MustExist: !create})
}

// askFor calls a leader with the MustExist and Repeat of mode. The call outlasts the worker's connection, so that
// its leases can be released.
func (rc *receiver) askFor(ctx context.Context, source dispatch.Source, mode leaseRequest) dispatch.Reply {
	t, err := rc.s.topic(ctx, topicRef{TopicID: source.TopicID})
	if err != nil {
		return dispatch.Reply{Err: err}
	}
	memory, err := rc.s.reserve(ctx)
	if err != nil {
		return dispatch.Reply{Err: err}
	}
	ctx = context.WithoutCancel(ctx)
	r := leaseRequest{
		Queue: rc.Queue, topicRef: topicRef{t.Name, t.ID}, Principal: rc.caller.Principal, ID: rc.newLeaseID(),
		Lease: rc.Lease, MaxRecords: rc.MaxRecords, MaxBytes: memory.ResponseBytes(rc.MaxBytes),
		MustExist: mode.MustExist, Repeat: mode.Repeat, KeyBatches: rc.KeyBatches, Lingers: rc.Lingers,
		Worker: rc.Worker, Above: rc.topicsAbove(t.Name), IgnoreSuspects: rc.IgnoreSuspects,
	}
	r.ReadOnly = !r.MustExist && !rc.s.cfg.mayAttach(rc.caller, t.Name)
	began := time.Now()
	var result leaseResult
	if rc.acks.claim() {
		result, err = rc.leaseWithAcks(ctx, t, source.Leader, r)
	} else {
		result, err = rc.s.lease.At(ctx, source.Leader, r)
	}
	memory.Resize(batchBytes(result.Partitions))

	rc.noteCreation(result.Created)
	if len(result.Partitions) == 0 {
		return dispatch.Reply{Led: result.Led, Paused: result.Paused, Err: err}
	}
	reply := dispatch.Reply{GotJobs: true, Head: headOf(result.Partitions...), Took: time.Since(began)}
	leased := &leases{leaseResult: result, topic: t, id: cmp.Or(result.RepeatedID, r.ID), memory: memory}
	if !rc.keep(leased) {
		rc.release(ctx, leased, 0)
	}
	return reply
}

// headOf returns the latest append time of the leased batches, in Unix ms, or 0 without any.
func headOf(leased ...core.PartitionLease) (head int64) {
	for _, p := range leased {
		if len(p.Batches) == 0 {
			continue
		}
		if h, err := recordbatch.ParseHeader(p.Batches[len(p.Batches)-1]); err == nil {
			head = max(head, h.AppendTime())
		}
	}
	return head
}

func (rc *receiver) noteCreation(created core.QueueCreation) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.created = cmp.Or(rc.created, created)
}

// keep reports whether the response will have these leases.
func (rc *receiver) keep(leased *leases) bool {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.closed {
		return false
	}
	rc.leases = leased
	rc.closed = true
	return true
}

func (rc *receiver) hasLeases() bool {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.leases != nil
}

// close returns what the calls have brought so far. The leases may be nil.
func (rc *receiver) close() (*leases, core.QueueCreation) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.closed = true
	return rc.leases, rc.created
}

// respond returns how many of the leased records it has sent to the worker.
func (rc *receiver) respond(ctx context.Context, result *core.ReceiveResult, leased *leases, respond core.Responder[core.ReceiveResult]) (sent int, _ error) {
	if leased != nil {
		response, count, err := rc.encode(ctx, leased)
		leased.memory.Release()
		if err != nil {
			return 0, err
		}
		defer response.Release()
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		result.Payload = response.Payload()
		result.Records = count
		result.Lease = leased.Lease
		result.Suspect = leased.Suspect
		result.Turn = leased.Turn
		result.AtMostOnce = leased.AtMostOnce
	}
	if _, err := respond(result); err != nil {
		return 0, err
	}
	return result.Records, nil
}

func isPermanent(err error) bool { return err != nil && !call.Retryable(err) }

// reserve admits a request for leased batches, which the caller then resizes to what it got. It uses
// the budget for proxied responses, because reading and encoding the batches wait for the other one.
func (pr *peers) reserve(ctx context.Context) (memory *fetch.Reservation, _ error) {
	err := pr.cfg.Reads.Proxied.Run(ctx, func(mem *fetch.Reservation) bool {
		memory = mem
		return mem.Grow(fetch.SmallResponse/4, false)
	})
	return memory, err
}

// count returns the number of leased records.
func (leased *leases) count() (n int) {
	for _, p := range leased.Partitions {
		for _, run := range p.Runs {
			n += int(run.To - run.From)
		}
	}
	return n
}

// receipts returns the receipts of the leased records, in the order of the response.
func (leased *leases) receipts() (list []receipt) {
	for _, p := range leased.Partitions {
		for _, run := range p.Runs {
			for offset := run.From; offset < run.To; offset++ {
				list = append(list, receipt{leased.topic.Log(p.Partition), ledger.Ref{Offset: offset, Lease: leased.id}})
			}
		}
	}
	return list
}

// encode builds the response. If memory or a schema is lacking, it has only the first records.
func (rc *receiver) encode(ctx context.Context, leased *leases) (response *fetch.Response, count int, err error) {
	queueErr := rc.s.cfg.Reads.Reader.Memory.Run(ctx, func(mem *fetch.Reservation) bool {
		response = fetch.NewResponse(rc.Encoding)
		work := response.Begin(mem)
		count, err = rc.fill(response, work, leased)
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

func (rc *receiver) fill(response *fetch.Response, work *fetch.Scratch, leased *leases) (count int, _ error) {
	codec := newReceiptCodec(rc.Queue)
	codec.grow(leased.count())
	run := new(core.RecordRun) // the encoder does not keep it
	for _, p := range leased.Partitions {
		log := leased.topic.Log(p.Partition)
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
				if !work.ApplySchemas(leased.topic.Name, records[i:], 0) || !work.ReserveRecords(records[i:i+1]) {
					return count, nil
				}
				*run = core.RecordRun{
					Topic: leased.topic, Partition: p.Partition, Version: h.Version, Records: records[i : i+1], Deliveries: runs[0].Deliveries,
					Receipt: codec.encode(receipt{log, ledger.Ref{Offset: offset, Lease: leased.id}}),
				}
				response.Append(run)
				count++
			}
		}
	}
	return count, nil
}

// release ends the leases of all but the first sent records, without counting their deliveries.
func (rc *receiver) release(ctx context.Context, leased *leases, sent int) {
	leased.memory.Release()
	mayBeRepeated := rc.Attempt != "" && sent == 0 // a repetition may have these leases already
	if sent < leased.count() && !mayBeRepeated {
		rc.s.releaseLeases(context.WithoutCancel(ctx), rc.Queue, leased.receipts()[sent:])
	}
}

func (pr *peers) releaseLeases(ctx context.Context, queue string, receipts []receipt) {
	r := settleRequest{Queue: queue, Settlement: core.Settlement{Verdict: core.VerdictRelease}}
	_, _ = pr.settleAll(ctx, call.Idempotent, r, receipts) // otherwise they expire
}

package consuming

import (
	"cmp"
	"context"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/topology"
)

// Join implements core.Groups.
func (s *Service) Join(ctx context.Context, c core.Caller, r core.JoinRequest) (known bool, err error) {
	return s.register(core.WithCaller(ctx, c), registration{JoinRequest: r})
}

// Heartbeat implements core.Groups.
func (s *Service) Heartbeat(ctx context.Context, c core.Caller, consumer core.Consumer) (uint64, error) {
	ctx = core.WithCaller(ctx, c)
	ses, leave, err := s.session(ctx, consumer)
	if err != nil {
		return 0, err
	}
	defer leave()
	return s.assignmentOf(ses), nil
}

// Poll implements core.Groups.
func (s *Service) Poll(ctx context.Context, c core.Caller, r core.PollRequest, respond core.Responder[core.PollResult]) error {
	ctx = core.WithCaller(ctx, c)
	ses, leave, err := s.session(ctx, r.Consumer)
	if err != nil {
		s.metrics.polled("unregistered", 0)
		return err
	}
	defer leave()
	q := &pollQuery{PollRequest: r}
	q.Clamp(s.cfg.limits())
	if c.Via == nil && ses.explicit.Load() { // only implicit-mode clients expect one batch per partition
		q.Batching = cmp.Or(q.Batching, core.BatchesAll)
	}
	if ses.lacksAck(q.Ack) {
		q.Ack.Kind = core.AckNone
	}
	var p polled
	switch {
	case c.Via != nil:
		p, err = s.pollForPeer(ctx, *c.Via, ses, q)
		err = s.respond(respond, ses, &p, err)
	case !s.around(ctx, ses):
		p, err = s.poll(ctx, ses, q)
		err = s.respond(respond, ses, &p, err)
	case q.Local || s.asksAll(ses, q):
		defer s.cameHere(ses)()
		err = s.pollLocal(ctx, ses, q, respond)
	default:
		defer s.cameHere(ses)()
		err = s.pollAround(ctx, ses, q, respond)
	}
	if err != nil && ctx.Err() != nil {
		s.metrics.polled("cancelled", 0)
	} else if err != nil {
		s.metrics.polled("error", 0)
	}
	return err
}

// pollForPeer serves a poll that another broker proxied.
func (s *Service) pollForPeer(ctx context.Context, from topology.Ordinal, ses *session, q *pollQuery) (polled, error) {
	if q.Sequence != 0 {
		ctx = context.WithValue(ctx, turnKey{}, turn{from, q.Sequence})
	}
	ses.standing.end() // the consumer now polls through that broker
	switch {
	case q.StreamStart != 0 && !ses.counts(q.StreamStart):
		return polled{outcome: core.PollSuperseded}, nil
	case q.AckOnly:
		acked, err := s.pollAck(ctx, ses, q.Ack)
		return polled{outcome: core.PollEmpty, ack: acked}, err
	case !q.AcksByID && !s.awaitQuiet(ctx, ses, q):
		return polled{outcome: core.PollEmpty}, nil
	case q.AcksByID && s.isLate(ctx, ses, q.Ack.Prefetched):
		return polled{outcome: core.PollSuperseded}, nil
	}
	return s.poll(ctx, ses, q)
}

// Commit implements core.Offsets.
func (s *Service) Commit(ctx context.Context, c core.Caller, r core.CommitRequest) (rejected []string, err error) {
	ctx = core.WithCaller(ctx, c)
	ses, leave, err := s.session(ctx, r.Consumer)
	if err != nil {
		return nil, err
	}
	defer leave()
	if ses.lacksAck(r.Ack) && r.Part.IsWhole() {
		return nil, errBareCommit
	}
	if s.around(ctx, ses) {
		return s.commitAround(ctx, ses, r.Ack, r.Part)
	}
	list, err := s.commit(ctx, ses, r.Ack, r.Part)
	return names(list), err
}

// Nack implements core.Offsets.
func (s *Service) Nack(ctx context.Context, c core.Caller, consumer core.Consumer, r core.NackRequest) error {
	if err := r.Validate(); err != nil {
		return err
	}
	ctx = core.WithCaller(ctx, c)
	ses, leave, err := s.session(ctx, consumer)
	if err != nil {
		return err
	}
	defer leave()
	if r.Ack == "" && len(r.Records) == 0 && ses.explicit.Load() {
		return errBareNack
	}
	if s.around(ctx, ses) {
		return s.nackAround(ctx, ses, r)
	}
	return s.nack(ctx, ses, r)
}

// Committed implements core.Offsets.
func (s *Service) Committed(ctx context.Context, _ core.Caller, group string) (list []core.PartitionOffset, err error) {
	if err := topology.CheckName("group", group); err != nil {
		return nil, err
	}
	stored, err := s.storedPositions(ctx, group)
	for _, p := range stored {
		list = append(list, core.PartitionOffset{Topic: p.Topic.Name, Partition: p.Partition, Offset: p.Offset})
	}
	return list, err
}

// Leave implements core.Groups.
func (s *Service) Leave(ctx context.Context, c core.Caller, consumer core.Consumer, commit bool, last core.Ack) (core.AckResult, error) {
	if consumer.ID == "" && c.Conn != nil && s.forgetLapsed(c.Conn, nil) {
		return "", nil
	}
	ctx = core.WithCaller(ctx, c)
	ses, leave, err := s.session(ctx, consumer)
	if err != nil {
		return "", err
	}
	defer leave()
	return s.goodbye(ctx, ses, commit, last)
}

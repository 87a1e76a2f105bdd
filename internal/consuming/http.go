package consuming

import (
	"context"

	"github.com/skeinmq/skein/internal/core"
)

// session finds the consumer of a request and keeps it from expiring until leave is called. One that lapsed is registered
// again.
func (s *Service) session(ctx context.Context, c core.Consumer) (ses *session, leave func(), err error) {
	id, conn := c.ID, core.CallerFrom(ctx).Conn
	for recalled := false; ; {
		ses, err = s.find(id, conn)
		switch {
		case err == nil && ses.conn != nil && ses.client != c.Client:
			return nil, nil, unknownConsumer("") // a proxy reused the connection for another client
		case err == nil:
			if leave, ok := s.enter(ctx, ses); ok {
				return ses, leave, nil
			}
		case id != "" && !recalled:
			recalled = true
			if err := s.recall(ctx, id); err != nil {
				return nil, nil, err
			}
		case id != "" || conn == nil:
			return nil, nil, unknownConsumer(id)
		default:
			if err := s.revive(ctx, conn); err != nil {
				return nil, nil, err
			}
		}
	}
}

// respond sends the result of a local poll, unless the poll failed with err.
func (s *Service) respond(respond core.Responder[core.PollResult], ses *session, p *polled, err error) error {
	if err != nil {
		return err
	}
	if p.body != nil {
		defer p.body.Release()
	}
	res := &core.PollResult{Outcome: p.outcome, ID: p.id, Ack: p.ack, Damaged: p.damaged, RetryNow: p.moreSoon, Assignment: s.assignmentOf(ses)}
	if res.Outcome == core.PollRecords && s.stillLeading(p.answer) != nil {
		s.answered(ses, p.answer, false)
		res.Outcome = core.PollNotLeader
	}
	s.metrics.polled(res.Outcome, p.waited)
	complete := false
	if res.Outcome == core.PollRecords {
		res.Payload = p.body.Payload()
		defer func() { s.answered(ses, p.answer, complete) }()
	}
	complete = s.send(respond, ses, res)
	return nil
}

// send passes res to the transport and reports whether all of it was written.
func (s *Service) send(respond core.Responder[core.PollResult], ses *session, res *core.PollResult) bool {
	res.Explicit = ses.explicit.Load()
	n, err := respond(res)
	if s.metrics.answered(n, err); err != nil {
		s.metrics.cutOff()
	}
	return err == nil
}

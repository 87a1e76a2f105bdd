package txnlog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/transactions/txnlog/txnstate"
)

// Write is a transactional batch or a marker on its way to a log that this broker leads.
type Write struct {
	Log        topology.LogID
	Token      token.Token
	Generation topology.Version // the only one that may append it
	// Admit must return nil just before the append, and runs in the order of the log's appends.
	Admit func() error

	Offset topology.Offset // of a stored marker
	Err    error

	log *ledLog
}

// HasEnded reports whether the transaction of a producer's stored batch at base has ended. Admit must
// have returned nil.
func (w *Write) HasEnded(producerID int64, base topology.Offset) bool {
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	return w.log.index.HasEnded(producerID, base)
}

// MarkerAppender appends markers to the logs that this broker leads.
type MarkerAppender interface {
	// AppendMarkers writes m in one group commit per range, and sets each Offset or Err.
	AppendMarkers(ctx context.Context, m core.TxnMarker, writes []*Write)
}

// prepareAll loads the state of the writes' logs concurrently. It returns the writes that can
// proceed, and sets Err of the others.
func (s *Service) prepareAll(ctx context.Context, writes []*Write) []*Write {
	jobs := make([]*job, len(writes))
	for i, w := range writes {
		if w.log, w.Err = s.led(w.Log); w.Err == nil && w.Generation != 0 && w.Generation != w.log.gen {
			w.Err = topology.ErrNotLeader
		}
		if w.Err == nil {
			w.Token, w.Generation, jobs[i] = w.log.token, w.log.gen, s.prepare(w.log, true)
		}
	}
	ready := make([]*Write, 0, len(writes))
	for i, w := range writes {
		if w.Err == nil {
			w.Err = jobs[i].wait(ctx)
		}
		if w.Err == nil {
			ready = append(ready, w)
		}
	}
	return ready
}

// Join makes the logs of a request's batches part of p's transaction, with at most one call to the
// coordinator (X2). The caller sets Log and Generation of each write, and Join sets Admit or Err.
func (s *Service) Join(ctx context.Context, principal string, p core.TxnProducer, add bool, writes []*Write) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	admit := func(w *Write, number core.TxnNumber) {
		w.Admit = w.log.locked(func() error { return w.log.gate.AdmitBatch(p.ProducerID, number) })
	}
	var unknown []*Write
	var logs []topology.LogID
	for _, w := range s.prepareAll(ctx, writes) {
		w.log.mu.Lock()
		number, err := w.log.gate.Claim(principal, p)
		w.log.mu.Unlock()
		if w.Err = err; number > 0 {
			admit(w, number)
		} else if err == nil {
			unknown, logs = append(unknown, w), append(logs, w.Log)
		}
	}
	if len(unknown) == 0 {
		return
	}
	number, err := s.cfg.Registry().Join(ctx, p, logs, add)
	if err != nil {
		number, err = 0, joinError(err)
	}
	now := time.Now().UnixMilli()
	for _, w := range unknown {
		w.log.mu.Lock()
		w.log.gate.Resolve(p, number, now)
		w.log.mu.Unlock()
		if w.Err = err; err == nil {
			admit(w, number)
		}
	}
}

// joinError keeps the coordinator's verdicts. Its other errors would be taken for those of the
// partition, so they are not wrapped.
func joinError(err error) error {
	verdicts := []error{core.ErrTxnState, core.ErrTxnProducerID, core.ErrStaleEpoch, core.ErrTxnConcurrent, topology.ErrTooLarge}
	if slices.ContainsFunc(verdicts, func(v error) bool { return errors.Is(err, v) }) {
		return err
	}
	return fmt.Errorf("%w: %s", core.ErrTxnCoordinator, err.Error())
}

type markersRequest struct {
	Marker core.TxnMarker   `json:"marker"`
	Logs   []topology.LogID `json:"logs"`
}

// WriteMarkers implements core.TxnMarkers.
func (s *Service) WriteMarkers(ctx context.Context, m core.TxnMarker, logs []topology.LogID) (failed []topology.LogID) {
	byLeader := map[topology.Ordinal][]topology.LogID{}
	for _, log := range logs {
		if s.cfg.Topics.IsDeleted(log.Topic) {
			continue
		}
		if leader, err := s.leaderOf(log); err != nil {
			failed = append(failed, log)
		} else {
			byLeader[leader] = append(byLeader[leader], log)
		}
	}
	for _, r := range call.EachOf(byLeader, func(leader topology.Ordinal, logs []topology.LogID) ([]topology.LogID, error) {
		return s.markersCall.At(ctx, leader, markersRequest{m, logs})
	}) {
		if r.Err != nil {
			r.Value = byLeader[r.Broker]
		}
		failed = append(failed, r.Value...)
	}
	return failed
}

// localMarkers writes a marker to logs that this broker leads, and returns those that still need it.
func (s *Service) localMarkers(ctx context.Context, req markersRequest) (failed []topology.LogID, _ error) {
	m, writes := req.Marker, make([]*Write, len(req.Logs))
	for i, log := range req.Logs {
		writes[i] = &Write{Log: log}
	}
	ready := s.prepareAll(ctx, writes)
	var confirmations sync.WaitGroup
	slots := make(chan struct{}, maxConfirmations)
	for _, w := range ready {
		w.log.mu.Lock()
		inherited := w.log.gate.IsInherited(m.ProducerID)
		w.log.mu.Unlock()
		w.Admit = w.log.locked(func() error { return w.log.gate.AdmitMarker(m, inherited) })
		if inherited {
			slots <- struct{}{}
			confirmations.Go(func() {
				w.Err = s.confirm(ctx, m, w.Log)
				<-slots
			})
		}
	}
	confirmations.Wait()
	s.appendMarkers(ctx, m, slices.DeleteFunc(ready, func(w *Write) bool { return w.Err != nil }))
	for _, w := range writes {
		if w.Err != nil && !errors.Is(w.Err, txnstate.ErrStaleMarker) {
			failed = append(failed, w.Log)
		}
	}
	return failed, nil
}

// maxConfirmations bounds the concurrent calls to the coordinator for one marker.
const maxConfirmations = 32

// confirm returns nil if m is the marker that an inherited transaction is waiting for (X3).
func (s *Service) confirm(ctx context.Context, m core.TxnMarker, log topology.LogID) error {
	unfinished, err := s.cfg.Registry().Unfinished(ctx, m.ProducerID, log)
	if err == nil && unfinished != m.Number {
		return txnstate.ErrStaleMarker
	}
	return err
}

// locked returns a function that runs admit under l.mu.
func (l *ledLog) locked(admit func() error) func() error {
	return func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		return admit()
	}
}

func (s *Service) appendMarkers(ctx context.Context, m core.TxnMarker, writes []*Write) {
	if len(writes) == 0 {
		return
	}
	s.cfg.Markers.AppendMarkers(ctx, m, writes)
	for _, w := range writes {
		if w.Err == nil {
			w.log.mu.Lock()
			w.log.gate.Ended(m, w.Offset)
			w.log.mu.Unlock()
		}
	}
}

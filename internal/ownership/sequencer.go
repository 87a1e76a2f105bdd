package ownership

import (
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// maxHeldEffects bounds the effects that wait for the disk, as they may for hours on a full one.
	maxHeldEffects = 1024
	// maxBatchBytes is the size at which a write takes no further Persist.
	maxBatchBytes = 1 << 20
)

// Sequencer orders the effects of a Machine around its writes, so that the Machine keeps running while
// the disk works (O5):
//
//  1. An effect is held until every earlier Persist is durable. To peers and to replication, that is
//     no different from a slow broker.
//  2. One write runs at a time. The next combines all that are waiting, so votes share a sync.
//  3. Effects that reveal nothing about stored state are not held. A broker can thus witness a failure
//     or ask to be replaced, whatever its disk does.
//
// It does no I/O and is not safe for concurrent use.
type Sequencer struct {
	ready   []Effect
	held    []Effect // empty, or starts with a Persist
	writing int      // how many entries of held the running write releases; 0 if there is none
}

// Add appends effects.
func (s *Sequencer) Add(effects ...Effect) {
	for _, e := range effects {
		_, persists := e.(Persist)
		waits := len(s.held) > 0 && dependsOnStorage(e)
		if persists || waits {
			s.held = append(s.held, e)
		} else {
			s.ready = append(s.ready, e)
		}
	}
}

func dependsOnStorage(e Effect) bool {
	var message any
	switch e := e.(type) {
	case Call:
		message = e.Req
	case Reply:
		message = e.Resp
	}
	switch message.(type) {
	case topology.AskUp, topology.Up, topology.StepDown, topology.Acknowledged:
		return false
	}
	return true
}

// Next removes an effect that may be executed now. It is never a Persist.
func (s *Sequencer) Next() (Effect, bool) {
	if len(s.ready) == 0 {
		return nil, false
	}
	e := s.ready[0]
	s.ready[0] = nil
	s.ready = s.ready[1:]
	return e, true
}

// StartWrite returns the next change to store, unless there is none or a write is running.
func (s *Sequencer) StartWrite() (batch Persist, ok bool) {
	if s.writing > 0 || len(s.held) == 0 {
		return Persist{}, false
	}
	bytes := 0
	for _, e := range s.held {
		if p, persists := e.(Persist); persists {
			if bytes >= maxBatchBytes {
				break
			}
			batch = batch.then(p)
			for _, kv := range p.Puts {
				bytes += len(kv.Value)
			}
		}
		s.writing++
	}
	return batch, true
}

// FinishWrite records that the change from StartWrite is durable.
func (s *Sequencer) FinishWrite() {
	released := s.held[:s.writing]
	later := s.held[s.writing:]
	s.held = nil
	s.writing = 0
	s.Add(slices.DeleteFunc(released, func(e Effect) bool {
		_, persists := e.(Persist)
		return persists
	})...)
	s.Add(later...)
}

// Full reports whether the Machine must get no event until the running write has finished.
func (s *Sequencer) Full() bool { return len(s.held) >= maxHeldEffects }

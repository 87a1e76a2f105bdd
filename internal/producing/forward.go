package producing

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/memory"
	"github.com/skeinmq/skein/internal/producing/dedup"
	"github.com/skeinmq/skein/internal/topology"
)

// maxForward is how many bytes of chunks go into one frame, unless a single one is larger.
const maxForward = 32 << 20

// watchAfter is how long an answer may take before somebody looks whether another broker leads meanwhile: nearly all come
// before, and need no goroutine for it.
const watchAfter = 20 * time.Millisecond

// forward sends the chunks of g to the leader of their range in one frame, and settles those that its answer settles. The
// others are left for another attempt.
func (l *lane) forward(g *way, until time.Time) {
	chunks := g.chunks[:frameful(g.chunks)]
	bufs := make([]*memory.Buffer, len(chunks))
	for i, ch := range chunks {
		if !ch.signed {
			ch.sealed = l.own(ch.sealed)
			l.sign(ch)
		}
		ch.sealed.Retain()
		bufs[i] = ch.sealed
	}
	pieces := encodeForward(chunks, g.gen.Version)
	l.c.metrics.forwarded.Add(float64(len(chunks)))
	ctx, cancel := context.WithDeadline(context.Background(), until)
	defer cancel()
	watched := make(chan struct{})
	watcher := time.AfterFunc(watchAfter, func() {
		defer close(watched)
		l.watch(ctx, cancel, g.to, chunks[0].place)
	})
	began := time.Now()
	answer, err := l.c.cfg.Forwarder.Forward(ctx, g.to, pieces, func() {
		for _, b := range bufs {
			b.Release()
		}
	})
	cancel()
	if !watcher.Stop() {
		<-watched
	}
	l.c.metrics.forwarding.Observe(time.Since(began).Seconds())
	var results []chunkResult
	if err == nil {
		if results, err = decodeAnswer(answer); err == nil && len(results) != len(chunks) {
			err = fmt.Errorf("%w: %d results for %d batches", errFrame, len(results), len(chunks))
		}
	}
	if err != nil {
		l.unanswered(g.to, chunks, err)
		return
	}
	errs := answerErrors{to: g.to}
	settled := true
	for i := range chunks {
		l.answered(g.chunks, i, &results[i], errs.of(results[i].code))
		settled = settled && chunks[i].settled
	}
	l.more = l.more || settled && len(chunks) < len(g.chunks)
}

// frameful is how many of chunks go into one frame.
func frameful(chunks []*chunk) int {
	size, ofLog := 0, 0
	for i, ch := range chunks {
		if i > 0 && ch.place.log == chunks[i-1].place.log {
			ofLog++
		} else {
			ofLog = 1
		}
		if size += len(ch.sealed.Bytes); i > 0 && (size > maxForward || ofLog > dedup.MaxInFlight) {
			return i
		}
	}
	return len(chunks)
}

// watch gives up the wait for the answer of a leader when another one has taken over: a broker that hangs holds up nothing
// once its range is led elsewhere.
func (l *lane) watch(ctx context.Context, cancel func(), to topology.Ordinal, at *place) {
	for {
		changed := l.c.cfg.Router.Changed()
		if route, ok := l.c.cfg.Router.Route(at.start); ok && !route.Sealed && route.Generation.Leader != to {
			cancel()
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// unanswered leaves chunks for another attempt: the one that failed with err may have written them, or not.
func (l *lane) unanswered(to topology.Ordinal, chunks []*chunk, err error) {
	doubt := !errors.Is(err, ErrNotSent)
	err = fmt.Errorf("%w: the range leader, broker %d, is not responding: %w", topology.ErrUnavailable, to, err)
	for _, ch := range chunks {
		ch.err = err
		ch.doubt = ch.doubt || doubt
	}
}

// answered settles chunk i by the answer of its leader, or leaves it for another attempt.
func (l *lane) answered(chunks []*chunk, i int, res *chunkResult, err error) {
	ch := chunks[i]
	switch {
	case err == nil:
		if res.code == codeDuplicate {
			l.c.metrics.duplicates.Inc()
		}
		l.settle(ch, res.base, res.version, nil)
	case res.code == codeGap:
		// What comes before it was given up. It is not written, as the leader takes no gap; with a new epoch it is taken.
		ch.err = err
		for _, b := range chunks[:i] {
			if !b.settled && b.place.log == ch.place.log {
				return // that one comes first
			}
		}
		l.unsign(chunks[i:], ch.place.log)
	case res.code.retry() || res.code == codeUnknown:
		ch.err = err
		ch.doubt = ch.doubt || res.code == codePending || res.code == codeUnknown
	default:
		l.refuse(ch, err)
	}
}

// resultCode says what became of a forwarded chunk. Numbers are part of the protocol between brokers.
type resultCode byte

const (
	codeWritten     resultCode = 0
	codeDuplicate   resultCode = 1  // stored by an earlier attempt
	codeNotHere     resultCode = 2  // another broker leads, or the range is between generations
	codeBusy        resultCode = 3  // no memory for it
	codeStopping    resultCode = 4  // the broker shuts down
	codePending     resultCode = 5  // an earlier attempt is under way, or not on a majority yet
	codeBehind      resultCode = 6  // it comes after one that was not taken, or what was stored before must be read first
	codeGap         resultCode = 7  // sequence numbers before its own are missing
	codeStale       resultCode = 8  // its sequence number is too old to know
	codeNoTopic     resultCode = 9  // the topic was deleted or never was
	codeLearning    resultCode = 10 // the topic is not known yet
	codeFull        resultCode = 11
	codeUnavailable resultCode = 12
	codeUnknown     resultCode = 13 // an outcome
	codeFailed      resultCode = 14 // for a reason that is in the log of the leader
	codeKeyReused   resultCode = 15
	codeInvalid     resultCode = 16
	resultCodes     resultCode = 17
)

// retry tells whether the origin tries again.
func (c resultCode) retry() bool {
	switch c {
	case codeNotHere, codeBusy, codeStopping, codePending, codeBehind, codeLearning, codeUnavailable:
		return true
	default:
		return false
	}
}

// What a leader says of a chunk that it does not take now.
var (
	errNotHere  = fmt.Errorf("%w: this broker does not lead the range", topology.ErrNotLeader)
	errMoved    = fmt.Errorf("%w: the generation has changed", errNotHere)
	errLearning = fmt.Errorf("%w: the topic is not known yet", topology.ErrUnavailable)
	errFrame    = errors.New("malformed frame")
)

// codeOf is what an error is to the origin.
func codeOf(err error) resultCode {
	for _, c := range []struct {
		err  error
		code resultCode
	}{
		{dedup.ErrStale, codeStale}, {topology.ErrOutcomeUnknown, codeUnknown}, // whatever else is in the chain
		{errNotHere, codeNotHere}, {dedup.ErrPending, codePending}, {dedup.ErrBehind, codeBehind}, {dedup.ErrGap, codeGap},
		{errLearning, codeLearning}, {core.ErrKeyReused, codeKeyReused},
		{topology.ErrGenerationClosed, codeNotHere}, {topology.ErrNotLeader, codeNotHere}, {topology.ErrBusy, codeBusy},
		{topology.ErrShuttingDown, codeStopping}, {topology.ErrUnknownTopic, codeNoTopic}, {topology.ErrDiskFull, codeFull},
		{topology.ErrUnavailable, codeUnavailable}, {topology.ErrInvalid, codeInvalid}, {errFrame, codeInvalid},
	} {
		if errors.Is(err, c.err) {
			return c.code
		}
	}
	if err == nil {
		return codeWritten
	}
	return codeFailed
}

// answerErrors makes the errors of an answer, one for each code, so that chunks with the same fate have the same error.
type answerErrors struct {
	to   topology.Ordinal
	made [resultCodes]error
}

func (a *answerErrors) of(code resultCode) error {
	if code <= codeDuplicate {
		return nil
	}
	if code >= resultCodes { // of a later version: it may be anything
		code = codeUnknown
	}
	if a.made[code] != nil {
		return a.made[code]
	}
	reason := map[resultCode]error{
		codeNotHere: topology.ErrUnavailable, codeBusy: topology.ErrBusy, codeStopping: topology.ErrUnavailable, codePending: dedup.ErrPending,
		codeBehind: dedup.ErrBehind, codeGap: dedup.ErrGap, codeStale: dedup.ErrStale, codeNoTopic: topology.ErrUnknownTopic, codeLearning: errLearning,
		codeFull: topology.ErrDiskFull, codeUnavailable: topology.ErrUnavailable, codeUnknown: topology.ErrOutcomeUnknown,
		codeKeyReused: core.ErrKeyReused, codeInvalid: errFrame,
	}[code]
	switch {
	case reason == nil:
		a.made[code] = fmt.Errorf("the range leader, broker %d, could not write the records", a.to)
	case code == codeNotHere:
		a.made[code] = fmt.Errorf("%w: broker %d does not lead the range now", reason, a.to)
	default:
		a.made[code] = fmt.Errorf("%w: reported by the range leader, broker %d", reason, a.to)
	}
	return a.made[code]
}

// chunkResult is what became of one forwarded chunk.
type chunkResult struct {
	code    resultCode
	base    topology.Offset
	version topology.Version
}

package producing

import (
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/dedup"
)

// resultCode is the outcome of a forwarded batch. The values are part of the peer protocol.
type resultCode byte

const (
	codeWritten     resultCode = 0
	codeDuplicate   resultCode = 1  // stored by an earlier attempt
	codeNotHere     resultCode = 2  // another broker leads, or the range is between generations
	codeBusy        resultCode = 3  // the leader's memory is full
	codeStopping    resultCode = 4  // the broker is shutting down
	codePending     resultCode = 5  // an earlier attempt is in progress or not on a quorum yet
	codeBehind      resultCode = 6  // an earlier batch was rejected, or the log must be scanned first
	codeGap         resultCode = 7  // earlier sequences are missing
	codeStale       resultCode = 8  // older than the deduplication window
	codeNoTopic     resultCode = 9  // the topic was deleted or never existed
	codeLearning    resultCode = 10 // the topic is not known yet
	codeFull        resultCode = 11
	codeUnavailable resultCode = 12
	codeUnknown     resultCode = 13 // outcome unknown
	codeFailed      resultCode = 14 // the leader logs the cause
	codeKeyReused   resultCode = 15
	codeInvalid     resultCode = 16
	codeGrown       resultCode = 17 // the sender must refresh the topic
	codeFewReplicas resultCode = 18 // below min.insync.replicas
	codeMismatch    resultCode = 19 // not at the expected offset; the base offset is the log's end
	codeBacklogFull resultCode = 20 // unsettled jobs fill the partition
	codePaused      resultCode = 21 // the topic is growing; the sender must refresh it
	resultCodes     resultCode = 22
)

// retry reports whether the sender should retry.
func (c resultCode) retry() bool {
	switch c {
	case codeNotHere, codeBusy, codeStopping, codePending, codeBehind, codeLearning, codeUnavailable:
		return true
	default:
		return false
	}
}

// Reasons for a leader to reject a batch.
var (
	errNotHere  = fmt.Errorf("%w: this broker does not lead the range", topology.ErrNotLeader)
	errMoved    = fmt.Errorf("%w: the generation has changed", errNotHere)
	errLearning = fmt.Errorf("%w: the topic is not known yet", topology.ErrUnavailable)
	errFrame    = errors.New("malformed frame")
)

// codeOf maps an error to its wire code.
func codeOf(err error) resultCode {
	if err == nil {
		return codeWritten
	}
	for _, c := range []struct {
		err  error
		code resultCode
	}{
		{dedup.ErrStale, codeStale}, {topology.ErrOutcomeUnknown, codeUnknown}, // these take precedence
		{topology.ErrBacklogFull, codeBacklogFull}, // it also matches ErrDiskFull
		{errNotHere, codeNotHere}, {dedup.ErrPending, codePending}, {dedup.ErrBehind, codeBehind}, {dedup.ErrGap, codeGap},
		{errPaused, codePaused},
		{errLearning, codeLearning}, {errGrown, codeGrown}, {core.ErrKeyReused, codeKeyReused}, {topology.ErrNotEnoughReplicas, codeFewReplicas},
		{topology.ErrGenerationClosed, codeNotHere}, {topology.ErrNotLeader, codeNotHere}, {topology.ErrBusy, codeBusy},
		{topology.ErrShuttingDown, codeStopping}, {topology.ErrUnknownTopic, codeNoTopic}, {topology.ErrDiskFull, codeFull},
		{topology.ErrUnavailable, codeUnavailable}, {topology.ErrInvalid, codeInvalid}, {errFrame, codeInvalid},
	} {
		if errors.Is(err, c.err) {
			return c.code
		}
	}
	return codeFailed
}

// causes has the error that the sender reports for each failure code that has one.
var causes = map[resultCode]error{
	codeBusy: topology.ErrBusy, codeStopping: topology.ErrUnavailable, codePending: dedup.ErrPending,
	codeBehind: dedup.ErrBehind, codeGap: dedup.ErrGap, codeStale: dedup.ErrStale, codeNoTopic: topology.ErrUnknownTopic, codeLearning: errLearning,
	codeUnavailable: topology.ErrUnavailable, codeUnknown: topology.ErrOutcomeUnknown,
	codeKeyReused: core.ErrKeyReused, codeInvalid: errFrame, codeGrown: errGrown, codeFewReplicas: topology.ErrNotEnoughReplicas,
	codePaused: errPaused,
}

// err returns the error for a code that leader has sent, or nil if the batch is stored.
func (c resultCode) err(leader topology.Ordinal) error {
	switch {
	case c <= codeDuplicate:
		return nil
	case c >= resultCodes: // from a newer release
		return codeUnknown.err(leader)
	case c == codeNotHere:
		return fmt.Errorf("%w: broker %d does not lead the range now", topology.ErrUnavailable, leader)
	case c == codeBacklogFull:
		return fmt.Errorf("%w: reported by the range leader, broker %d; see 'broker cluster status'", topology.ErrBacklogFull, leader)
	case c == codeFull: // the code does not say whether only the largest topics are rejected
		return fmt.Errorf("%w for this topic or for all topics, according to the range leader, broker %d; "+
			"'broker cluster status' names the cause and the cure", topology.ErrDiskFull, leader)
	case causes[c] == nil:
		return fmt.Errorf("the range leader, broker %d, could not write the records", leader)
	}
	return fmt.Errorf("%w: reported by the range leader, broker %d", causes[c], leader)
}

// batchResult is the outcome of one forwarded batch.
type batchResult struct {
	code    resultCode
	base    topology.Offset
	version topology.Version
}

package ledger

import (
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestFailureOfADroppedLetterDoesNotBlockLaterOnes(t *testing.T) {
	w := withRecords(t, "", 0)
	w.settle(w.receive(0)[0], core.VerdictDead)
	w.writeLetters(topology.ErrDiskFull)
	w.advance(letterRetry)
	w.write()
	w.check(len(w.letters) == 1, "the letter was not tried again")
	w.q().PurgeBlockedLetters(1, PurgeOptions{})
	w.writeLetters(topology.ErrDiskFull)

	w.produce(0, 0)
	w.settle(w.receive(1)[0], core.VerdictDead)
	w.q().PurgeBlockedLetters(2, PurgeOptions{})
	w.check(w.q().Job(w.records[0]).State == topology.StateCanceled, "the blocked letter was kept")
	w.check(w.q().Job(w.records[1]).State == topology.StateDead, "a letter that has never failed was dropped")
}

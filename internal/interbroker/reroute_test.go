package interbroker

import (
	"context"
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

// An answer that cannot be sent ends the connection: the one who asked is told at once, and does not wait in vain.
func TestAnAnswerThatCannotBeSent(t *testing.T) {
	w := newWorld(t, 2)
	w.cfg.FailureTimeout = patience
	a := w.startAll(setup{options: Options{MaxFrameBytes: 1 << 16}, before: func(g *gossiper) {
		g.RegisterReroutedMessageListener(1<<20, func(_ topology.Ordinal, _ []byte, reply Reply) {
			reply([][]byte{make([]byte, 1<<17)}, nil)
		})
	}})[0]
	dialed(t, a, 1, Forwarding)
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var err error
	eventually(t, "a question that is sent", func() bool {
		_, err = a.SendToLeader(ctx, 1, [][]byte{[]byte("question")}, nil)
		return !errors.Is(err, ErrNotSent) // the connection may be announced in a moment
	})
	if !errors.Is(err, errLostReply) {
		t.Errorf("%v", err)
	}
}

package producing

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

// frameRecorder prints each frame and its response. It is not safe for concurrent use.
type frameRecorder struct {
	Forwarder
	out *strings.Builder
}

func (r frameRecorder) Forward(ctx context.Context, to topology.Ordinal, frame [][]byte, release func()) ([]byte, error) {
	fmt.Fprintf(r.out, "frame    %x\n", bytes.Join(frame, nil))
	response, err := r.Forwarder.Forward(ctx, to, frame, release)
	fmt.Fprintf(r.out, "response %x\n", response)
	return response, err
}

// Brokers of two releases forward to each other during an upgrade, so these bytes must not change.
func TestIdempotentFramesAndLogsAreStable(t *testing.T) {
	want, err := os.ReadFile("testdata/idempotent_frames.txt")
	if err != nil {
		t.Error(err)
	}
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		var out strings.Builder
		n := w.nodes[0]
		n.co.cfg.Forwarder = frameRecorder{n, &out}
		step := func(name string) {
			time.Sleep(time.Second)
			fmt.Fprintf(&out, "# %s\n", name)
		}
		for leader := range topology.Ordinal(2) {
			p := w.led(leader)
			send := func(name, key, value string, change func(*core.AppendRequest)) {
				step(name)
				in := requestFor(p, key, value)
				in.WantReceipts = true
				if change != nil {
					change(in)
				}
				res, err := n.producer.Append(t.Context(), core.Caller{Principal: "User:alice"}, in)
				if err != nil {
					fmt.Fprintf(&out, "error    %v\n", err)
					return
				}
				defer res.Receipts.Release()
				at := res.Receipts.At(0)
				fmt.Fprintf(&out, "receipt  offset %d, timestamp %d, duplicate %t\n", at.Offset, at.Timestamp, res.Duplicate)
			}
			atOffset := func(o topology.Offset) func(*core.AppendRequest) {
				return func(in *core.AppendRequest) { in.ExpectedOffset = &o }
			}
			shared := func(in *core.AppendRequest) { in.SharedKey = true }
			rejected := func(in *core.AppendRequest) { in.Rejection = core.Invalid("schema") }

			send("first attempt", "a", "1", nil)
			send("repetition", "a", "1", nil)
			send("reused key", "a", "2", nil)
			send("probe that finds the key", "a", "1", rejected)
			send("probe that finds nothing", "b", "1", rejected)
			send("expected offset", "c", "3", atOffset(1))
			send("offset mismatch", "d", "4", atOffset(1))
			send("shared key", "e", "5", shared)
			send("repeated shared key", "e", "6", shared)
			for _, values := range [][]string{{"x"}, {"y", "x", "z"}} {
				step("joint attempt")
				for _, r := range n.writeValues(p, true, values...) {
					fmt.Fprintf(&out, "receipt  offset %d, timestamp %d, duplicate %t, error %v\n", r.Receipt.Offset, r.Receipt.Timestamp, r.Duplicate, r.Err)
				}
			}
			step(fmt.Sprint("log of broker ", leader))
			fmt.Fprintf(&out, "%x\n", w.logs[fixture.TopicA.Log(p)])
		}
		if got := out.String(); got != string(want) {
			t.Errorf("testdata/idempotent_frames.txt differs from:\n%s", got)
		}
	})
}

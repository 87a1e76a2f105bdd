package consuming

import (
	"math/rand/v2"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/transport/codec"
)

// sendFilePoll returns a poll as the Go client sends it to a leader.
func sendFilePoll() core.PollRequest {
	r := core.PollRequest{Consumer: core.Consumer{ID: "c"}, Local: true, Encoding: codec.PollBatches, Batching: core.BatchesAll}
	r.MaxBytes = 64 << 20
	r.Encoding.SendFile = true
	r.Encoding.ClientVerifies = true
	return r
}

func TestOnlySendFilePollsExceedTheDefaultSize(t *testing.T) {
	for name, tc := range map[string]struct {
		configured int
		change     func(*core.PollRequest)
		want       int
	}{
		"asks for more":    {0, func(*core.PollRequest) {}, 8 << 20},
		"does not ask":     {0, func(r *core.PollRequest) { r.MaxBytes = 0 }, 2 << 20},
		"may be proxied":   {0, func(r *core.PollRequest) { r.Local = false }, 2 << 20},
		"uses HTTP/2":      {0, func(r *core.PollRequest) { r.Encoding.SendFile = false }, 2 << 20},
		"does not verify":  {0, func(r *core.PollRequest) { r.Encoding.ClientVerifies = false }, 2 << 20},
		"configured limit": {2 << 20, func(*core.PollRequest) {}, 2 << 20},
	} {
		w := newTestBroker(t, func(c *testConfig) { c.MaxBytes = tc.configured })
		r := sendFilePoll()
		tc.change(&r)
		if got := w.s.Coordinator.limitsOf(&r).MaxBytes; got != tc.want {
			t.Errorf("%s: the limit is %d, want %d", name, got, tc.want)
		}
	}
}

// The logs of this broker have no files, so it copies every batch.
func TestCopiedBatchesKeepTheDefaultSize(t *testing.T) {
	w := newTestBroker(t)
	topic := w.topics.Create("t", 1)
	random := rand.NewChaCha8([32]byte{})
	value := make([]byte, 100<<10)
	for range 50 {
		_, _ = random.Read(value) // incompressible
		w.produce(topic, 0, string(value))
	}
	join := core.JoinRequest{ID: "c", Group: "g", Topics: []string{"t"}, Policy: core.ResetEarliest, Explicit: true}
	if _, err := w.s.Coordinator.Join(t.Context(), core.Caller{}, join); err != nil {
		t.Fatal(err)
	}
	size := 0
	err := w.s.Coordinator.Poll(t.Context(), core.Caller{}, sendFilePoll(), func(r *core.PollResult) (int, error) {
		size = r.Len()
		return size, nil
	})
	if err != nil || size < 2<<20 || size > 3<<20 {
		t.Errorf("got %d bytes and %v, want about 2 MiB", size, err)
	}
}

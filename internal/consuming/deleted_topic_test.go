package consuming

import (
	"testing"

	"github.com/skeinmq/skein/internal/core/topology"
)

// ForgetTopic cannot detach a subscription that is still being bound.
func TestTopicIsRecreatedWhileAGroupBindsIt(t *testing.T) {
	w := newTestBroker(t)
	old := w.topics.Create("t", 1)
	w.logs.FailAppend = func(topology.LogID) error { // the write of the initial offset
		w.topics.Delete(old.ID)
		return nil
	}
	w.register("c", "g", earliest, "t")
	w.logs.FailAppend = nil

	fresh := w.topics.Create("t", 1)
	w.produce(fresh, 0, `1`)
	w.want(w.poll("c"), "t@0=1")
}

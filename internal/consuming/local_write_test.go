package consuming

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/consuming/consumingtest"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ackedEarly is a leader whose followers have acknowledged a log's first record before it has stored it.
type ackedEarly struct {
	Logs
	log topology.LogID
}

func (l ackedEarly) HighWatermark(log topology.LogID) topology.Offset {
	if log == l.log {
		return max(1, l.Logs.HighWatermark(log))
	}
	return l.Logs.HighWatermark(log)
}

const localWriteTime = 10 * time.Millisecond

// newWritingBroker returns a broker that stores the acknowledged first record of topic t after localWriteTime.
func newWritingBroker(t *testing.T) (w *testBroker, topic topology.Topic) {
	w = newTestBroker(t, func(c *testConfig) {
		topic = c.Topics.(*consumingtest.Topics).Create("t", 1)
		c.Logs = ackedEarly{c.Logs, topic.Log(0)}
		c.CanGrow = true
	})
	time.AfterFunc(localWriteTime, func() { w.produce(topic, 0, "0") })
	return w, topic
}

func TestNewGroupStartsAfterARecordThatTheLeaderIsStillWriting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, topic := newWritingBroker(t)
		w.register("c", "g", latest, "t")
		time.Sleep(2 * localWriteTime)
		w.produce(topic, 0, "1")
		w.want(w.poll("c"), "t@1=1")
	})
}

func TestGroupFromEarliestDoesNotWaitForTheLeadersWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWritingBroker(t)
		began := time.Now()
		w.register("c", "g", earliest, "t")
		if took := time.Since(began); took >= localWriteTime {
			t.Errorf("the registration took %v", took)
		}
	})
}

func TestSeekSeesARecordThatTheLeaderIsStillWriting(t *testing.T) {
	for _, request := range []topology.SeekRequest{
		{Topic: "t", To: topology.SeekLatest},
		{Topic: "t", To: topology.SeekOffset, Offset: new(topology.Offset(1))},
	} {
		synctest.Test(t, func(t *testing.T) {
			w, _ := newWritingBroker(t)
			changes, err := w.s.Admin.Seek(t.Context(), "g", request)
			if err != nil || len(changes) != 1 || changes[0].To != 1 {
				t.Errorf("seek to %s: got %+v and %v, want offset 1", request.To, changes, err)
			}
		})
	}
}

func TestRedeliveryFindsARecordThatTheLeaderIsStillWriting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := newWritingBroker(t)
		err := w.s.Admin.Redeliver(t.Context(), "g", topology.RedeliverRequest{Topic: "t"})
		if !errors.Is(err, topology.ErrUnknownGroup) { // the group is checked after the record
			t.Errorf("got %v, want %v", err, topology.ErrUnknownGroup)
		}
	})
}

package consuming

import "testing"

func TestD7ReleaseGivesBackOnlyTheRest(t *testing.T) {
	w := newTestBroker(t)
	w.s.members.Table.AssignPartitions = newestOwnsAll
	topic := w.topics.Create("t", 1)
	w.register("a", "g", earliest, "t")
	w.produce(topic, 0, "0", "1", "2")
	ack := "consumerId=a&ack=" + w.poll("a", "ack=none").id()
	w.register("b", "g", earliest, "t")

	const at = `[{"topic":"t","partition":0,"offset":1}]`
	mustStatus(t, w.post("commit", "consumerId=a", `{"release":`+at+`}`), 400)
	mustStatus(t, w.post("commit", ack, `{"release":`+at+`,"positions":`+at+`}`), 400)
	w.want(w.poll("b", "ack=none"))
	mustStatus(t, w.post("commit", ack, `{"release":`+at+`}`), 204)
	w.want(w.poll("b", "ack=none")) // a is still processing record 0
	mustStatus(t, w.post("commit", ack, `{"positions":`+at+`}`), 204)
	w.want(w.poll("b", "ack=none"), "t@1=1", "t@2=2")

	mustStatus(t, w.post("commit", ack, ""), 204)
	if got := w.committed("g", topic, 0); got != 1 {
		t.Errorf("the ack of the shortened response committed offset %d, want 1", got)
	}
}

func TestPollLeavesOutPausedPartitions(t *testing.T) {
	h := newHoldTest(t)
	h.request(400, "POST", "/v1/consumer/poll?consumerId=c&pause=t", "")
	for _, h.clusterBroker = range h.brokers {
		h.receive("pause=u/1,t/0")
		h.receive("pause=t/1", "t@0=0", "t@1=1", "t@2=2")
	}
}

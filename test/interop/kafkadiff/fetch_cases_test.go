//go:build kafka

package kafkadiff

import (
	"fmt"
	"math"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// fetchSessionCases cover fetch sessions, and the newer versions of Fetch and ListOffsets.
func fetchSessionCases(t *target) {
	type request = *kmsg.FetchRequest
	topic := t.topic("t", 3)
	for range 2 {
		t.write(topic, 0, values(2, 300)...)
		t.write(topic, 1, values(2, 300)...)
	}
	idOf := func(name string) [16]byte {
		return t.send(12, metadata(name)).(*kmsg.MetadataResponse).Topics[0].TopicID
	}
	id := idOf(topic)
	byID := func(id [16]byte, offsets ...int64) request {
		return with(fetch(topic, offsets...), func(r request) { r.Topics[0].TopicID = id })
	}
	for v := int16(13); v <= 18; v++ {
		t.check(fmt.Sprint("v", v), v, byID(id, 0, 2, 0))
	}
	t.check("unknown ID", 18, byID([16]byte{1}, 0))
	t.check("zero ID", 18, byID([16]byte{}, 0))
	t.check("unknown partition by ID", 18, byID(id, 4, 4, 0, 0))
	t.check("out of range by ID", 18, byID(id, 9))
	recreated := t.topic("recreated", 1)
	oldID := idOf(recreated)
	t.deleteTopic(recreated)
	t.write(t.topic("recreated", 1), 0, values(1, 10)...)
	t.check("ID of a deleted topic", 18, byID(oldID, 0))
	t.check("partition named twice", 12, with(fetch(topic, 0, 4), func(r request) { r.Topics[0].Partitions[1].Partition = 0 }))

	for _, v := range []int16{7, 12, 18} {
		var session int32
		step := func(name string, epoch int32, req request) {
			req.SessionID, req.SessionEpoch = session, epoch
			name = fmt.Sprintf("v%d session, %s", v, name)
			resp := t.check(name, v, req).(*kmsg.FetchResponse)
			t.note(name+", ID", fmt.Sprint("set=", resp.SessionID != 0, " same=", resp.SessionID == session))
			if epoch == 0 {
				session = resp.SessionID
			}
		}
		unchanged := func() request { return with(fetch(topic), func(r request) { r.Topics = nil }) }
		step("open", 0, byID(id, 4, 4))
		step("no change", 1, unchanged())
		step("repeated epoch", 1, unchanged())
		step("skipped epoch", 3, unchanged())
		step("rewind", 2, byID(id, 2))
		step("records are repeated", 3, unchanged())
		step("add a partition", 4, byID(id, 4, 4, 0))
		step("error", 5, byID(id, 9))
		step("error is repeated", 6, unchanged())
		step("error ends", 7, byID(id, 4))
		step("forget", 8, with(byID(id, 0, 0), func(r request) {
			r.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: topic, TopicID: id, Partitions: []int32{0}}}
		}))
		step("reopen", 0, with(byID(id, 0, 0), func(r request) { r.MaxBytes = 700 }))
		for epoch := range int32(2) {
			step(fmt.Sprint("rotation ", epoch), epoch+1, with(unchanged(), func(r request) { r.MaxBytes = 700 }))
		}
		other := int16(13)
		if v >= 13 {
			other = 12
		}
		t.check(fmt.Sprintf("v%d session, other way of naming topics", v), other, with(unchanged(), func(r request) { r.SessionID, r.SessionEpoch = session, 3 }))
		step("close", -1, byID(id, 4))
		step("closed", 3, unchanged())
	}

	for v := int16(7); v <= 11; v++ {
		for _, timestamp := range []int64{0, -1, -2, -3, -4, -5, -6, -7, math.MinInt64} {
			t.check(fmt.Sprintf("offsets v%d at %d", v, timestamp), v, listOffsets(topic, 0, timestamp))
		}
	}
	t.send(2, deleteRecords(topic, 0, 1))
	for timestamp := int64(-4); timestamp >= -6; timestamp-- {
		t.check(fmt.Sprint("offsets of a trimmed partition at ", timestamp), 11, listOffsets(topic, 0, timestamp))
		t.check(fmt.Sprint("offsets of an empty partition at ", timestamp), 11, listOffsets(topic, 2, timestamp))
		t.check(fmt.Sprint("offsets of an unknown topic at ", timestamp), 11, listOffsets("missing", 0, timestamp))
	}
}

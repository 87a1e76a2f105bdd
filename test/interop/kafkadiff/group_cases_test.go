//go:build kafka

package kafkadiff

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type (
	joinRequest = *kmsg.JoinGroupRequest
	joined      = *kmsg.JoinGroupResponse
)

func groupCases(t *target) {
	topic, g := t.topic("groups", 2), t.group("g")
	other := t.topic("unsubscribed", 1)
	bad := func(name string, edit func(joinRequest)) { t.check("join, "+name, 9, with(join(g, "", topic), edit)) }
	t.check("describe unknown", 5, describeGroups(g))
	t.check("describe unknown, v6", 6, describeGroups(g))
	t.check("heartbeat unknown", 4, heartbeat(g, 1, "x"))
	t.check("sync unknown", 5, syncGroup(g, 1, "x"))
	t.check("leave unknown v2", 2, leave(g, "x", nil))
	t.check("leave unknown v5", 5, leave(g, "x", nil))
	t.check("delete unknown", 2, &kmsg.DeleteGroupsRequest{Groups: []string{g}})
	bad("empty group id", func(r joinRequest) { r.Group = "" })
	bad("short session", func(r joinRequest) { r.SessionTimeoutMillis = 10 })
	bad("long session", func(r joinRequest) { r.SessionTimeoutMillis = 1800001 })
	bad("unknown member", func(r joinRequest) { r.MemberID = "x" })
	bad("no protocols", func(r joinRequest) { r.Protocols = nil })
	bad("no protocol type", func(r joinRequest) { r.ProtocolType = "" })

	a := t.check("member id required", 9, join(g, "", topic)).(joined).MemberID
	t.check("describe invited", 5, describeGroups(g))
	t.check("join", 9, join(g, a, topic))
	probe := func(state string, generation int32) {
		t.check(state+": describe", 5, describeGroups(g))
		t.check(state+": heartbeat", 4, heartbeat(g, generation, a))
		t.check(state+": heartbeat, old generation", 4, heartbeat(g, generation-1, a))
		t.check(state+": heartbeat, unknown member", 4, heartbeat(g, generation, "x"))
		t.check(state+": sync, old generation", 5, syncGroup(g, generation-1, a))
		t.check(state+": commit", 8, commit(g, generation, a, topic, 0, 1))
		t.check(state+": commit, old generation", 8, commit(g, generation-1, a, topic, 0, 1))
		t.check(state+": commit, unknown member", 8, commit(g, generation, "x", topic, 0, 1))
		t.check(state+": commit, no member", 8, commit(g, -1, "", topic, 0, 1))
		t.check(state+": commit, member without generation", 8, commit(g, -1, a, topic, 0, 1))
		t.check(state+": delete subscribed offset", 0, deleteOffset(g, topic, 0))
		t.check(state+": delete other offset", 0, deleteOffset(g, other, 0))
		listed := t.send(5, &kmsg.ListGroupsRequest{StatesFilter: []string{state}}).(*kmsg.ListGroupsResponse)
		listed.Groups = slices.DeleteFunc(listed.Groups, func(l kmsg.ListGroupsResponseGroup) bool { return l.Group != g })
		t.note(state+": list", listed)
	}
	probe("CompletingRebalance", 1)
	t.check("sync, other protocol", 5, with(syncGroup(g, 1, a, a), func(r *kmsg.SyncGroupRequest) { r.Protocol = new("sticky") }))
	t.check("sync", 5, syncGroup(g, 1, a, a))
	t.check("sync again", 5, syncGroup(g, 1, a))
	probe("Stable", 1)
	t.check("delete with members", 2, &kmsg.DeleteGroupsRequest{Groups: []string{g}})
	t.check("describe, v6", 6, describeGroups(g))
	t.check("describe twice", 5, describeGroups(g, g))
	bad("other protocol type", func(r joinRequest) { r.ProtocolType = "connect" })
	bad("other protocol", func(r joinRequest) { r.Protocols[0].Name = "sticky" })

	b := t.check("second member id", 9, join(g, "", topic)).(joined).MemberID
	second := t.start(9, join(g, b, topic))
	t.awaitState(g, "PreparingRebalance")
	probe("PreparingRebalance", 1)
	t.check("sync while preparing", 5, syncGroup(g, 1, a))
	t.check("leader rejoins", 9, join(g, a, topic))
	t.note("follower joins", second())
	second = t.start(5, syncGroup(g, 2, b))
	t.check("leader syncs, omitting the follower", 5, syncGroup(g, 2, a, a))
	t.note("follower syncs", second())
	t.check("follower rejoins unchanged", 9, join(g, b, topic))
	t.check("still stable", 4, heartbeat(g, 2, a))
	second = t.start(9, join(g, b, topic, other))
	t.note("changed subscription rebalances", t.awaitState(g, "PreparingRebalance"))
	t.check("leader leaves", 5, leave(g, a, nil))
	t.note("follower takes over", second())
	t.check("leave twice", 5, leave(g, a, nil))
	t.check("last member leaves", 2, leave(g, b, nil))
	probe("Empty", 4)
	t.check("delete", 2, &kmsg.DeleteGroupsRequest{Groups: []string{g}})
	t.check("offsets after deletion", 8, committed(g, ""))

	for v := range int16(4) {
		t.check(fmt.Sprint("join v", v), v, join(t.group(fmt.Sprint("old", v)), "", topic))
	}
	g = t.group("expiry")
	a = t.send(3, with(join(g, "", topic), func(r joinRequest) { r.SessionTimeoutMillis = 2000 })).(joined).MemberID
	t.send(3, syncGroup(g, 1, a, a))
	t.note("session expires", t.awaitState(g, "Empty"))
	hasty := func(r joinRequest) { r.RebalanceTimeoutMillis = 2000 }
	g = t.group("no-sync")
	t.send(3, with(join(g, "", topic), hasty))
	t.note("leader that never syncs is removed", t.awaitState(g, "Empty"))
	g = t.group("no-rejoin")
	a = t.send(3, with(join(g, "", topic), hasty)).(joined).MemberID
	t.check("first syncs", 3, syncGroup(g, 1, a, a))
	t.check("member that does not rejoin is removed", 3, with(join(g, "", topic), hasty))
	g = t.group("upgrade")
	a = t.send(3, join(g, "", topic)).(joined).MemberID
	t.send(3, syncGroup(g, 1, a, a))
	t.check("only member changes its assignor", 3, with(join(g, a, topic), func(r joinRequest) { r.Protocols[0].Name = "sticky" }))
	t.note("group id of 300 bytes", errorName(t.send(3, join(t.group(strings.Repeat("g", 300)), "", topic)).(joined).ErrorCode))
	big := with(join(t.group("big"), "", topic), func(r joinRequest) { r.ProtocolType, r.Protocols[0].Metadata = "other", make([]byte, 1100000) })
	t.note("join with 1.1 MB of metadata gets a response", t.send(3, big) != nil)
}

func staticCases(t *target) {
	topic, g := t.topic("static", 2), t.group("static")
	static := func(instance, member string, topics ...string) joinRequest {
		return with(join(g, member, topics...), func(r joinRequest) { r.InstanceID, r.RebalanceTimeoutMillis = &instance, 4000 })
	}
	beat := func(name string, generation int32, member, instance string) {
		t.check(name, 4, with(heartbeat(g, generation, member), func(r *kmsg.HeartbeatRequest) { r.InstanceID = &instance }))
	}
	a := t.check("join", 9, static("a", "", topic)).(joined).MemberID
	t.check("sync", 5, syncGroup(g, 1, a, a))
	a2 := t.check("leader restarts, v9", 9, static("a", "", topic)).(joined).MemberID
	t.check("sync after the restart", 5, syncGroup(g, 1, a2))
	beat("old process is fenced", 1, a, "a")
	beat("unknown instance", 1, a2, "z")
	t.check("old process without instance id", 4, heartbeat(g, 1, a))
	t.check("old process rejoins", 9, static("a", a, topic))
	t.check("old process commits", 8, with(commit(g, 1, a, topic, 0, 1), func(r *kmsg.OffsetCommitRequest) { r.InstanceID = new("a") }))
	t.check("old process leaves", 5, leave(g, a, new("a")))
	a = t.check("leader restarts, v5", 5, static("a", "", topic)).(joined).MemberID

	second := t.start(9, static("b", "", topic))
	t.awaitState(g, "PreparingRebalance")
	t.check("leader rejoins", 9, static("a", a, topic))
	b := second().(joined).MemberID
	t.check("sync two", 5, syncGroup(g, 2, a, a, b))
	second = t.start(9, static("b", "", topic, "more"))
	time.Sleep(time.Second)
	beat("follower restarts with another subscription", 2, a, "a")
	t.note("its response", second())
	t.check("describe", 5, describeGroups(g))
	t.check("rebalance with an absent member", 9, static("a", a, topic))
	t.check("remove by instance id", 5, leave(g, "", new("b")))
	t.check("remove unknown instance", 5, leave(g, "", new("z")))
	t.check("describe after removal", 5, describeGroups(g))
}

func commitCases(t *target) {
	topic, g := t.topic("commits", 3), t.group("commits")
	type request = *kmsg.OffsetCommitRequest
	t.check("unknown group", 8, committed(g, topic, 0))
	t.check("unknown group, all", 8, committed(g, ""))
	t.check("delete in an unknown group", 0, deleteOffset(g, topic, 0))
	t.check("generation in an unknown group, v8", 8, commit(g, 3, "x", topic, 0, 1))
	t.check("generation in an unknown group, v9", 9, commit(g, 3, "x", topic, 0, 1))
	for v := int16(2); v <= 9; v++ {
		t.check(fmt.Sprint("commit v", v), v, commit(g, -1, "", topic, 0, int64(v)))
	}
	for v := int16(1); v <= 9; v++ {
		t.check(fmt.Sprint("fetch v", v), v, committed(g, topic, 0, 1, 9))
	}
	t.check("all, v2", 2, committed(g, ""))
	t.check("all, v9", 9, committed(g, ""))
	t.check("describe", 5, describeGroups(g))
	t.check("fetch an unknown topic", 8, committed(g, "missing", 0))
	t.check("fetch a partition twice", 8, committed(g, topic, 0, 0))
	t.check("commit an unknown topic", 8, commit(g, -1, "", "missing", 0, 1))
	t.check("commit an unknown partition", 8, commit(g, -1, "", topic, 9, 1))
	t.check("commit with a member id only", 8, commit(g, -1, "x", topic, 0, 1))
	t.check("commit with generation 0", 8, commit(g, 0, "", topic, 0, 1))
	roundTrip := func(name string, edit func(*kmsg.OffsetCommitRequestTopicPartition)) {
		t.check(name, 8, with(commit(g, -1, "", topic, 1, 5), func(r request) { edit(&r.Topics[0].Partitions[0]) }))
		t.check(name+", read", 8, committed(g, topic, 1))
	}
	type partition = *kmsg.OffsetCommitRequestTopicPartition
	roundTrip("offset -1", func(p partition) { p.Offset = -1 })
	roundTrip("offset -2", func(p partition) { p.Offset = -2 })
	roundTrip("beyond the end", func(p partition) { p.Offset = 1 << 62 })
	roundTrip("epoch", func(p partition) { p.LeaderEpoch = 77 })
	roundTrip("metadata", func(p partition) { p.Metadata = new("é\x00") })
	roundTrip("metadata of 4,096 bytes", func(p partition) { p.Metadata = new(strings.Repeat("m", 4096)) })
	roundTrip("metadata of 4,097 bytes", func(p partition) { p.Metadata = new(strings.Repeat("m", 4097)) })
	t.check("partition named twice", 8, with(commit(g, -1, "", topic, 1, 5), func(r request) {
		r.Topics = append(r.Topics, commit(g, -1, "", topic, 1, 3).Topics...)
	}))
	t.check("the last one wins", 8, committed(g, topic, 1))
	t.check("empty group id", 8, commit("", -1, "", topic, 0, 1))
	t.check("delete", 0, deleteOffset(g, topic, 0))
	t.check("delete an unknown topic", 0, deleteOffset(g, "missing", 0))
	t.check("after deleting", 8, committed(g, ""))
	t.deleteTopic(topic)
	t.topic("commits", 3)
	time.Sleep(time.Second)
	t.check("after the topic was created again", 8, committed(g, topic, 1))
}

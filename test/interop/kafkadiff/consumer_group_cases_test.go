//go:build kafka

package kafkadiff

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

type (
	beatRequest  = *kmsg.ConsumerGroupHeartbeatRequest
	beatResponse = *kmsg.ConsumerGroupHeartbeatResponse
)

// consumer is a member of the consumer protocol. It prefers the range assignor, whose results do not
// depend on the implementation.
type consumer struct {
	t     *target
	epoch int32
	// first is the request that joins.
	first kmsg.ConsumerGroupHeartbeatRequest
	owned []kmsg.ConsumerGroupHeartbeatRequestTopic // as last assigned
}

func (t *target) consumer(group, id string, topics ...string) *consumer {
	none := []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	return &consumer{t: t, owned: none, first: kmsg.ConsumerGroupHeartbeatRequest{
		Group: group, MemberID: id, RebalanceTimeoutMillis: 60000, SubscribedTopicNames: topics, ServerAssignor: new("range"), Topics: none,
	}}
}

// full returns a heartbeat with all fields.
func (c *consumer) full() beatRequest {
	r := c.first
	r.MemberEpoch, r.Topics = c.epoch, c.owned
	return &r
}

// brief returns a heartbeat with only the required fields.
func (c *consumer) brief(epoch int32) beatRequest {
	return &kmsg.ConsumerGroupHeartbeatRequest{Group: c.first.Group, MemberID: c.first.MemberID, InstanceID: c.first.InstanceID, MemberEpoch: epoch, RebalanceTimeoutMillis: -1}
}

// beat sends a full heartbeat and adopts the response, which it records unless name is empty.
func (c *consumer) beat(name string) beatResponse {
	resp := c.t.send(1, c.full()).(beatResponse)
	if name != "" {
		c.t.note(name, resp)
	}
	if resp.ErrorCode == 0 {
		c.epoch, c.owned = resp.MemberEpoch, []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		for _, t := range resp.Assignment.Topics {
			c.owned = append(c.owned, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: t.TopicID, Partitions: t.Partitions})
		}
	}
	return resp
}

// await reports whether the member comes to own n partitions.
func (c *consumer) await(n int) bool {
	return until(25*time.Second, func() bool {
		owned := 0
		c.beat("")
		for _, t := range c.owned {
			owned += len(t.Partitions)
		}
		return owned == n
	})
}

func describeConsumers(groups ...string) *kmsg.ConsumerGroupDescribeRequest {
	return &kmsg.ConsumerGroupDescribeRequest{Groups: groups}
}

func (t *target) listGroup(name, group string, req *kmsg.ListGroupsRequest) {
	listed := t.send(5, req).(*kmsg.ListGroupsResponse)
	listed.Groups = slices.DeleteFunc(listed.Groups, func(l kmsg.ListGroupsResponseGroup) bool { return l.Group != group })
	t.note(name, listed)
}

func consumerGroupCases(t *target) {
	topic, other, g := t.topic("consumed", 4), t.topic("unsubscribed", 1), t.group("g")
	a, b := t.consumer(g, "a", topic, "missing"), t.consumer(g, "b", topic)
	b.first.RackID = new("r1")
	for name, edit := range map[string]func(beatRequest){
		"empty group id":       func(r beatRequest) { r.Group = "" },
		"empty member id":      func(r beatRequest) { r.MemberID = "" },
		"empty instance id":    func(r beatRequest) { r.InstanceID = new("") },
		"empty rack":           func(r beatRequest) { r.RackID = new("") },
		"no rebalance timeout": func(r beatRequest) { r.RebalanceTimeoutMillis = -1 },
		"no subscription":      func(r beatRequest) { r.SubscribedTopicNames = nil },
		"null partitions":      func(r beatRequest) { r.Topics = nil },
		"owned partitions":     func(r beatRequest) { r.Topics = make([]kmsg.ConsumerGroupHeartbeatRequestTopic, 1) },
		"unknown assignor":     func(r beatRequest) { r.ServerAssignor = new("sticky") },
		"invalid regex":        func(r beatRequest) { r.SubscribedTopicRegex = new("[") },
	} {
		t.check("join, "+name, 1, with(a.full(), edit))
	}
	for _, epoch := range []int32{-3, -2, -1, 1} {
		t.check(fmt.Sprint("unknown group, epoch ", epoch), 1, a.brief(epoch))
	}
	t.check("describe unknown", 1, describeConsumers(g))
	t.check("describe the empty id", 1, describeConsumers(""))

	probe := func(state string) {
		t.check(state+": describe", 1, describeConsumers(g))
		t.listGroup(state+": list", g, &kmsg.ListGroupsRequest{StatesFilter: []string{state}, TypesFilter: []string{"Consumer"}})
		for name, epoch := range map[string]int32{"": a.epoch, ", older epoch": a.epoch - 1, ", later epoch": a.epoch + 1} {
			t.check(state+": commit"+name, 9, commit(g, epoch, "a", topic, 0, 1))
			t.check(state+": commit the last partition"+name, 9, commit(g, epoch, "a", topic, 3, 1))
			t.check(state+": fetch"+name, 9, with(committed(g, other, 0), func(r *kmsg.OffsetFetchRequest) {
				r.Groups[0].MemberID, r.Groups[0].MemberEpoch = new("a"), epoch
			}))
		}
		t.check(state+": commit v8", 8, commit(g, a.epoch, "a", topic, 0, 1))
		t.check(state+": commit, unknown member", 9, commit(g, a.epoch, "x", topic, 0, 1))
		t.check(state+": commit, no member", 9, commit(g, -1, "", topic, 0, 1))
		t.check(state+": fetch, no member", 9, committed(g, topic, 0))
		t.check(state+": delete subscribed offset", 0, deleteOffset(g, topic, 1))
		t.check(state+": delete other offset", 0, deleteOffset(g, other, 0))
		t.check(state+": later epoch", 1, a.brief(a.epoch+1))
		t.check(state+": unknown member", 1, t.consumer(g, "x").brief(a.epoch))
		t.check(state+": classic heartbeat", 4, heartbeat(g, a.epoch, "a"))
		t.check(state+": delete", 2, &kmsg.DeleteGroupsRequest{Groups: []string{g}})
	}
	a.beat("join")
	t.check("brief heartbeat before confirming", 1, a.brief(a.epoch))
	a.beat("confirm")
	t.check("brief heartbeat", 1, a.brief(a.epoch))
	t.check("describe v0", 0, describeConsumers(g))
	t.check("DescribeGroups v5", 5, describeGroups(g))
	t.check("DescribeGroups v6", 6, describeGroups(g))
	t.listGroup("list classic groups", g, &kmsg.ListGroupsRequest{TypesFilter: []string{"classic"}})
	b.beat("second member joins")
	stale := a.full()
	a.beat("first member must revoke")
	b.beat("second member waits")
	probe("Reconciling")
	missed := a.full()
	a.beat("first member has revoked")
	t.check("previous epoch", 1, missed)
	t.check("previous epoch with a released partition", 1, stale)
	t.check("previous epoch without partitions", 1, a.brief(missed.MemberEpoch))
	b.beat("second member gets them")
	probe("Stable")
	t.check("known member joins again", 1, &a.first)
	t.check("leave", 1, b.brief(-1))
	t.check("leave twice", 1, b.brief(-1))
	a.beat("first member takes over")
	t.send(3, &kmsg.CreatePartitionsRequest{TimeoutMillis: 20000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: 5}}})
	t.note("added partition is assigned", a.await(5))
	a.first.SubscribedTopicNames = []string{}
	a.beat("unsubscribe")
	t.check("last member leaves", 1, a.brief(-1))
	probe("Empty")
	t.check("describe deleted", 1, describeConsumers(g))

	anonymous := t.send(0, t.consumer(t.group("v0"), "", other).full()).(beatResponse)
	t.note("v0 issues a member id", anonymous)

	c := t.consumer(t.group("regex"), "c")
	c.first.SubscribedTopicRegex = new(t.prefix + "(consume|unsub.*)")
	t.note("regex matches whole names", c.await(1))
	t.check("delete an offset of a matched topic", 0, deleteOffset(c.first.Group, other, 0))
	t.deleteTopic(other)
	t.note("deleted topic is revoked", c.await(0))

	c, late := t.consumer(t.group("slow"), "c", topic), t.consumer(t.group("slow"), "d", topic)
	c.first.RebalanceTimeoutMillis = 1000
	c.beat("")
	late.beat("")
	c.beat("")
	t.note("member that does not revoke is removed", late.await(5))
	c.beat("its next heartbeat")
}

func staticConsumerCases(t *target) {
	topic, g := t.topic("static", 2), t.group("g")
	a, next := t.consumer(g, "a", topic), t.consumer(g, "b", topic)
	a.first.InstanceID, next.first.InstanceID = new("i"), new("i")
	a.beat("join")
	next.beat("instance id in use")
	t.check("other member id", 1, next.brief(a.epoch))
	t.check("unknown instance id", 1, with(a.brief(a.epoch), func(r beatRequest) { r.InstanceID = new("z") }))
	t.check("leave temporarily", 1, a.brief(-2))
	t.check("describe while away", 1, describeConsumers(g))
	a.beat("heartbeat while away")
	t.check("commit while away", 9, commit(g, a.epoch, "a", topic, 0, 1))
	next.beat("new process")
	a.beat("old process")
	t.check("describe", 1, describeConsumers(g))
	t.check("remove unknown instance", 5, leave(g, "", new("z")))
	t.check("remove with another member id", 5, leave(g, "a", new("i")))
	t.check("remove by instance id", 5, leave(g, "", new("i")))
	t.check("describe after removal", 1, describeConsumers(g))

	alter := func(name, config string, op kmsg.IncrementalAlterConfigOp, value string) {
		t.check("config: "+name, 1, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: g,
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: config, Op: op, Value: &value}},
		}}})
	}
	const interval, session = "consumer.heartbeat.interval.ms", "consumer.session.timeout.ms"
	alter("set with a space", interval, kmsg.IncrementalAlterConfigOpSet, " 7000")
	alter("set", interval, kmsg.IncrementalAlterConfigOpSet, "6000")
	alter("delete", session, kmsg.IncrementalAlterConfigOpDelete, "")
	alter("append", session, kmsg.IncrementalAlterConfigOpAppend, "50000")
	alter("unknown", "consumer.other", kmsg.IncrementalAlterConfigOpSet, "1")
	for _, value := range []string{"0", "-1", "10", "50s", "9999999999"} {
		alter("session of "+value, session, kmsg.IncrementalAlterConfigOpSet, value)
	}
	a.epoch, a.owned = 0, a.first.Topics
	until(10*time.Second, func() bool { return a.beat("").HeartbeatIntervalMillis == 6000 })
	a.beat("config: the interval applies")
	t.check("config: describe", 4, &kmsg.DescribeConfigsRequest{IncludeSynonyms: true, Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: g, ConfigNames: []string{interval, session}},
	}})
}

// protocolChangeCases moves a group to the consumer protocol and back. Its classic member is static, so
// that the range assignor puts it first.
func protocolChangeCases(t *target) {
	topic, g := t.topic("migration", 2), t.group("g")
	rejoin := func(member string) joinRequest {
		return with(join(g, member, topic), func(r joinRequest) { r.InstanceID = new("old") })
	}
	assign := func(generation int32, member string, userData []byte) *kmsg.SyncGroupRequest {
		a := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: topic, Partitions: []int32{0, 1}}}, UserData: userData}
		return with(syncGroup(g, generation, member, member), func(r *kmsg.SyncGroupRequest) { r.GroupAssignment[0].MemberAssignment = a.AppendTo(nil) })
	}
	old := t.send(9, rejoin("")).(joined).MemberID
	t.send(5, assign(1, old, []byte("custom")))
	c := t.consumer(g, "new", topic)
	c.beat("custom assignor")
	t.check("heartbeat in a classic group", 1, c.brief(1))
	t.check("describe a classic group", 1, describeConsumers(g))
	t.send(9, rejoin(old))
	t.send(5, assign(2, old, nil))

	c.beat("first member of the consumer protocol")
	t.check("describe mixed", 1, describeConsumers(g))
	t.listGroup("list mixed", g, &kmsg.ListGroupsRequest{})
	t.check("classic commit", 8, commit(g, 2, old, topic, 1, 1))
	t.check("classic commit, later generation", 8, commit(g, 3, old, topic, 1, 1))
	t.check("classic heartbeat", 4, heartbeat(g, 2, old))
	t.check("classic heartbeat, other generation", 4, heartbeat(g, 1, old))
	t.check("classic sync before joining", 5, syncGroup(g, 2, old))
	t.check("classic join, other protocol", 9, with(join(g, "", topic), func(r joinRequest) { r.Protocols[0].Name = "sticky" }))
	t.check("classic join, other protocol type", 9, with(join(g, "", topic), func(r joinRequest) { r.ProtocolType = "connect" }))
	t.check("classic join needs a member id", 9, join(g, "", topic))
	generation := t.check("classic join", 9, rejoin(old)).(joined).Generation
	t.check("classic sync, other protocol", 5, with(syncGroup(g, generation, old), func(r *kmsg.SyncGroupRequest) { r.Protocol = new("sticky") }))
	t.check("classic sync", 5, syncGroup(g, generation, old))
	t.check("classic heartbeat when reconciled", 4, heartbeat(g, generation, old))
	c.beat("new member gets its partition")
	old = t.check("classic member restarts", 9, rejoin("")).(joined).MemberID
	t.check("its sync", 5, syncGroup(g, generation, old))
	t.check("classic join, other member id", 9, rejoin("x"))
	t.check("describe stable", 1, describeConsumers(g))

	t.check("new member leaves", 1, c.brief(-1))
	t.listGroup("list after moving back", g, &kmsg.ListGroupsRequest{})
	t.check("heartbeat after moving back", 4, heartbeat(g, generation, old))
	t.check("join after moving back", 9, rejoin(old))
	t.check("offsets remain", 9, committed(g, ""))
}

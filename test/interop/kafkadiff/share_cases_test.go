//go:build kafka

package kafkadiff

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// checkShare is check without the epochs of groups and members. Kafka advances them once more when
// it has stored the state of new partitions.
func (t *target) checkShare(name string, version int16, req kmsg.Request) {
	t.check(name, version, req)
	for path, text := range t.results[name] {
		if strings.HasSuffix(path, "Epoch") && text != "0" && text[0] != '-' {
			t.results[name][path] = "set"
		}
	}
}

func shareMemberCases(t *target) {
	topic, g := t.topic("shared", 2), t.group("g")
	a, b := t.sharer(g, "a", topic), t.sharer(g, "b", topic)
	defer a.leave()
	defer b.leave()
	for name, edit := range map[string]func(shareBeat){
		"empty group id":     func(r shareBeat) { r.GroupID = "" },
		"empty member id":    func(r shareBeat) { r.MemberID = "" },
		"empty rack":         func(r shareBeat) { r.RackID = new("") },
		"no subscription":    func(r shareBeat) { r.SubscribedTopicNames = nil },
		"empty subscription": func(r shareBeat) { r.SubscribedTopicNames = []string{} },
	} {
		t.check("join, "+name, 1, with(a.beat(0, topic), edit))
	}
	for _, epoch := range []int32{-2, -1, 1} {
		t.check(fmt.Sprint("unknown group, epoch ", epoch), 1, a.beat(epoch))
	}
	t.check("describe unknown", 1, describeShares(g))
	t.check("describe the empty id", 1, describeShares(""))

	probe := func(state string) {
		t.checkShare(state+": describe", 1, describeShares(g))
		t.listGroup(state+": list", g, &kmsg.ListGroupsRequest{StatesFilter: []string{state}, TypesFilter: []string{"Share"}})
		t.listGroup(state+": list consumer groups", g, &kmsg.ListGroupsRequest{TypesFilter: []string{"consumer", "classic"}})
		t.check(state+": DescribeGroups", 6, describeGroups(g))
		t.check(state+": ConsumerGroupDescribe", 1, describeConsumers(g))
		t.check(state+": consumer heartbeat", 1, t.consumer(g, "c", topic).full())
		t.check(state+": classic join", 9, join(g, "", topic))
		t.check(state+": commit", 9, commit(g, -1, "", topic, 0, 1))
		t.check(state+": unknown member", 1, b.beat(1))
		t.check(state+": unknown member leaves", 1, b.beat(-1))
		t.check(state+": delete", 2, &kmsg.DeleteGroupsRequest{Groups: []string{g}})
	}
	a.join(2)
	t.checkShare("full heartbeat", 1, with(a.beat(a.epoch, topic), func(r shareBeat) { r.RackID = new("r1") }))
	a.join(2)
	t.checkShare("brief heartbeat", 1, a.beat(a.epoch))
	t.check("later epoch", 1, a.beat(a.epoch+1))
	t.checkShare("known member joins again", 1, a.beat(0, topic))
	probe("Stable")
	t.send(3, growTopic(topic, 3))
	t.note("added partition is assigned", a.join(3).Assignment)
	t.checkShare("unsubscribe", 1, a.beat(a.epoch, []string{}...))
	t.check("leave", 1, a.beat(-1))
	probe("Empty")
	t.check("describe deleted", 1, describeShares(g))
	t.check("delete twice", 2, &kmsg.DeleteGroupsRequest{Groups: []string{g}})

	a.group, a.epoch, a.topic = t.group("early"), 0, t.prefix+"late"
	t.checkShare("join with a missing topic", 1, a.beat(0, a.topic))
	t.topic("late", 1)
	t.note("created topic is assigned", a.join(1).Assignment)

	b.group = t.group("consumers")
	t.consumer(b.group, "c", topic).beat("")
	t.check("join a consumer group", 1, b.beat(0, topic))
	t.check("describe a consumer group", 1, describeShares(b.group))
	t.check("reset a consumer group", 0, alterShareOffset(b.group, topic, 0, 0))
}

func shareSessionCases(t *target) {
	topic := t.topic("sessions", 1)
	t.write(topic, 0, values(2, 1)...)
	for _, version := range []int16{1, 2} {
		v := fmt.Sprintf("v%d: ", version)
		s := t.sharer(t.shareGroup(v[:2]), "a", topic)
		s.version = version
		s.join(1)
		at := func(name string, epoch int32, req func() kmsg.Request) {
			before := s.sessionEpoch
			s.sessionEpoch = epoch
			s.check(v+name, req())
			s.sessionEpoch = before
		}
		fetch, ack := func() kmsg.Request { return s.fetch(2) }, func() kmsg.Request { return s.ack(acks(0, 0, accept)) }
		for _, epoch := range []int32{-2, -1, 1} {
			at(fmt.Sprint("fetch without a session, epoch ", epoch), epoch, fetch)
			at(fmt.Sprint("ack without a session, epoch ", epoch), epoch, ack)
		}
		at("ack, epoch 0", 0, ack)
		s.check(v+"first fetch with acknowledgements", s.fetch(2, acks(0, 0, accept)))
		s.check(v+"no group", with(s.fetch(2), func(r shareFetch) { r.GroupID = nil }))
		s.check(v+"no member", with(s.fetch(2), func(r shareFetch) { r.MemberID = nil }))
		s.check(v+"empty member", with(s.fetch(2), func(r shareFetch) { r.MemberID = new("") }))
		t.note(v+"records", s.take(2))
		s.check(v+"nothing more", s.fetch(2))
		s.check(v+"no partitions", with(s.fetch(2), func(r shareFetch) { r.Topics = nil }))
		at("fetch, later epoch", s.sessionEpoch+1, fetch)
		at("ack, earlier epoch", s.sessionEpoch-1, ack)
		s.check(v+"ack", ack())
		s.check(v+"fetch with an acknowledgement", s.fetch(2, acks(1, 1, release)))
		s.check(v+"unknown topic id", with(s.fetch(2), func(r shareFetch) { r.Topics[0].TopicID[0]++ }))
		s.check(v+"ack, unknown topic id", with(s.ack(acks(1, 1, accept)), func(r shareAck) { r.Topics[0].TopicID[0]++ }))
		s.check(v+"ack, unknown partition", with(s.ack(acks(1, 1, accept)), func(r shareAck) { r.Topics[0].Partitions[0].Partition = 1 }))
		s.sessionEpoch = 0
		s.check(v+"new session", s.fetch(2))
		s.check(v+"ack of the previous session's record", s.ack(acks(1, 1, release)))
		s.check(v+"forgotten partition", with(s.fetch(2), func(r shareFetch) {
			r.Topics, r.ForgottenTopicsData = nil, []kmsg.ShareFetchRequestForgottenTopicsData{{TopicID: s.topicID, Partitions: []int32{0}}}
		}))
		s.check(v+"added partition", s.fetch(2))
		at("close with a fetch", -1, fetch)
		s.check(v+"closed session", s.fetch(2))
		s.sessionEpoch = 0
		t.note(v+"closing releases records", s.take(2))
		s.conn.Close()
		s.conn, s.sessionEpoch = t.login(), 0
		other := t.sharer(s.group, "b", topic)
		t.note(v+"a disconnect releases records", other.take(2))
		other.sessionEpoch = -1
		other.check(v+"close with an acknowledgement", other.ack(acks(1, 1, accept)))
		s.check(v+"all is settled", s.fetch(2))
		s.check(v+"unknown partition", with(s.fetch(2), func(r shareFetch) { r.Topics[0].Partitions[0].Partition = 1 }))
		s.leave()
		other.leave()
	}
	s := t.sharer(t.group("unknown"), "a", topic)
	defer s.leave()
	s.check("unknown group", with(s.fetch(2), func(r shareFetch) { r.MaxWaitMillis = 3000 }))
}

func shareAckCases(t *target) {
	topic := t.topic("acks", 1)
	records := values(12, 1)
	records[0].Headers = []kmsg.Header{{Key: "own", Value: []byte("x")}}
	t.write(topic, 0, records...)
	g := t.shareGroup("g")
	a, b := t.sharer(g, "a", topic), t.sharer(g, "b", topic)
	defer a.leave()
	defer b.leave()
	a.join(1)
	t.note("part of a batch", a.take(8))
	t.note("another member gets the rest", b.take(8))
	for name, batches := range map[string][]ackBatch{
		"no batches": nil, "no types": {acks(0, 0)}, "reversed": {acks(1, 0, accept)}, "negative": {acks(-1, -1, accept)},
		"unknown type": {acks(0, 0, 5)}, "too few types": {acks(0, 2, accept, accept)},
		"descending":     {acks(2, 2, accept), acks(0, 0, accept)},
		"overlapping":    {acks(0, 2, accept), acks(1, 3, accept)},
		"of another":     {acks(8, 8, accept)},
		"partly another": {acks(6, 9, accept)},
		"beyond the end": {acks(50, 50, accept)},
	} {
		a.check("invalid: "+name, a.ack(batches...))
	}
	a.check("invalid, in a fetch", a.fetch(1, acks(1, 0, accept)))
	a.check("renew without the flag", with(a.ack(acks(0, 0, renew)), func(r shareAck) { r.IsRenewAck = false }))
	a.check("renew", a.ack(acks(0, 7, renew)))
	renewing := func(r shareFetch) { r.IsRenewAck, r.MaxWaitMillis, r.MinBytes, r.MaxBytes = true, 0, 0, 0 }
	a.check("renew in a fetch that asks for records", with(a.fetch(1, acks(0, 0, renew)), func(r shareFetch) { r.IsRenewAck = true }))
	a.check("each type", a.ack(acks(0, 4, gap, accept, release, reject, renew), acks(6, 7, release)))
	a.check("renew in a fetch", with(a.fetch(0, acks(4, 4, renew)), renewing))
	a.check("no records wanted", a.fetch(0))
	a.check("released record", a.ack(acks(2, 2, accept)))
	a.check("rejected record", a.ack(acks(3, 3, accept)))
	b.check("redelivery", b.fetch(8))
	a.version = 1
	a.check("renew in v1", a.ack(acks(4, 4, renew)))
	a.version = 2
	a.check("accept", a.ack(acks(4, 4, accept)))
	a.check("accept again", a.ack(acks(4, 4, accept)))

	short := t.sharer(t.shareGroup("short", "share.record.lock.duration.ms=1000", "share.delivery.count.limit=2", "share.renew.acknowledge.enable=false"), "c", topic)
	defer short.leave()
	short.join(1)
	short.take(12)
	short.check("renewal is disabled", short.ack(acks(0, 0, renew)))
	short.check("accept most", short.ack(acks(1, 11, accept)))
	t.note("expiry", short.take(12))
	time.Sleep(2 * time.Second)
	short.check("delivery limit", short.fetch(12))

	for _, copies := range []string{"false", "true"} {
		letters := "dlq." + t.prefix + copies // Kafka requires the prefix and the config
		t.send(4, createTopics(newTopic(letters, 1, "errors.deadletterqueue.group.enable=true")))
		s := t.sharer(t.shareGroup("dead-"+copies, "errors.deadletterqueue.topic.name="+letters,
			"errors.deadletterqueue.copy.record.enable="+copies, "share.delivery.count.limit=2"), "d", topic)
		s.join(1)
		s.take(2)
		s.call(s.ack(acks(0, 1, reject, release)))
		until(20*time.Second, func() bool { return t.offset(letters, 0, -1) == 1 })
		s.take(1)
		s.call(s.ack(acks(1, 1, release)))
		until(20*time.Second, func() bool { return t.offset(letters, 0, -1) == 2 })
		got, kept := []string{}, false
		for _, r := range t.read(letters, 0) {
			got = append(got, fmt.Sprintf("%d %q=%q", r.OffsetDelta, r.Key, r.Value))
			for _, h := range r.Headers {
				if kept = kept || h.Key == "own"; strings.HasPrefix(h.Key, "__dlq.") {
					got = append(got, fmt.Sprintf("%d %s=%s", r.OffsetDelta, h.Key, h.Value))
				}
			}
		}
		t.note("dead letters, copy "+copies, got)
		t.note("a letter keeps the record's headers, copy "+copies, kept)
		s.leave()
	}
}

func shareOffsetCases(t *target) {
	topic, other, g := t.topic("offsets", 1), t.topic("other", 1), t.shareGroup("g")
	t.write(topic, 0, values(10, 1)...)
	missing := t.prefix + "missing"
	t.check("describe unknown", 1, shareOffsets(g, topic, 0))
	t.check("describe all of unknown", 1, shareOffsets(g, ""))
	t.check("delete unknown", 0, deleteShareOffsets(g, topic))
	t.check("describe the empty id", 1, shareOffsets("", topic, 0))
	t.check("alter the empty id", 0, alterShareOffset("", topic, 0, 0))
	t.check("delete the empty id", 0, deleteShareOffsets("", topic))
	t.check("alter creates the group", 0, alterShareOffset(g, topic, 0, 3))
	t.check("alter a missing topic", 0, alterShareOffset(g, missing, 0, 3))
	t.check("alter a missing partition", 0, alterShareOffset(g, topic, 1, 3))
	t.check("describe v0", 0, shareOffsets(g, topic, 0))
	t.check("describe a missing topic", 1, shareOffsets(g, missing, 0))
	t.check("describe a missing partition", 1, shareOffsets(g, topic, 1))
	t.check("describe another topic", 1, shareOffsets(g, other, 0))
	s := t.sharer(g, "a", topic)
	s.join(1)
	t.note("records from the new start", s.take(4))
	s.call(s.ack(acks(5, 5, accept)))
	t.check("start and lag", 1, shareOffsets(g, topic, 0))
	t.check("describe all", 1, shareOffsets(g, ""))
	t.check("alter with members", 0, alterShareOffset(g, topic, 0, 0))
	t.check("delete with members", 0, deleteShareOffsets(g, topic))
	s.sessionEpoch = -1
	s.call(s.ack())
	s.leave()
	t.check("rewind", 0, alterShareOffset(g, topic, 0, 1))
	s = t.sharer(g, "b", topic)
	s.join(1)
	t.note("records after the rewind", s.take(3))
	s.leave()
	t.check("delete a missing topic", 0, deleteShareOffsets(g, missing))
	t.check("delete another topic", 0, deleteShareOffsets(g, other))
	t.check("delete", 0, deleteShareOffsets(g, topic))
	t.check("describe all after deleting", 1, shareOffsets(g, ""))
	t.check("alter beyond the end", 0, alterShareOffset(g, other, 0, 50))
	t.check("alter to a negative offset", 0, alterShareOffset(g, other, 0, -5))
}

func shareConfigCases(t *target) {
	g := t.group("g")
	values := map[string][]string{ // the last one is valid
		"share.auto.offset.reset":                   {"none", "by_duration", "by_duration:1h", "by_duration:-PT1H", "by_duration:P", "EARLIEST", "by_duration:P1DT2H3M4.5S"},
		"share.delivery.count.limit":                {"-1", "x", "7"},
		"share.heartbeat.interval.ms":               {"0", "600000", "6000"},
		"share.isolation.level":                     {"x", "read_committed"},
		"share.partition.max.record.locks":          {"0", "1000000", "300"},
		"share.record.lock.duration.ms":             {"10", "20s", " 20000"},
		"share.renew.acknowledge.enable":            {"no", "FALSE"},
		"share.session.timeout.ms":                  {"10", "50000"},
		"errors.deadletterqueue.copy.record.enable": {"1", "true"},
		"errors.deadletterqueue.topic.name":         {"__internal", "", "dlq.jobs"},
	}
	names := slices.Sorted(maps.Keys(values))
	describe := func(step string, source kmsg.ConfigSource) {
		for _, name := range names {
			req := describeConfigs(kmsg.ConfigResourceTypeGroupConfig, g, name)
			req.IncludeSynonyms = true
			until(5*time.Second, func() bool {
				configs := t.send(4, req).(*kmsg.DescribeConfigsResponse).Resources[0].Configs
				return len(configs) == 1 && configs[0].Source == source
			})
			t.check(step+name, 4, req)
		}
	}
	describe("default of ", kmsg.ConfigSourceDefaultConfig)
	for _, name := range names {
		for _, value := range values[name] {
			t.check(name+"="+value, 1, alterGroupConfig(g, kmsg.IncrementalAlterConfigOpSet, name+"="+value))
		}
	}
	describe("changed ", kmsg.ConfigSourceGroupConfig)
	t.check("unknown", 1, alterGroupConfig(g, kmsg.IncrementalAlterConfigOpSet, "share.other=1"))
	t.check("twice", 1, alterGroupConfig(g, kmsg.IncrementalAlterConfigOpSet, "share.delivery.count.limit=3", "share.delivery.count.limit=4"))
	t.check("append", 1, alterGroupConfig(g, kmsg.IncrementalAlterConfigOpAppend, "share.delivery.count.limit=3"))
	t.check("configs create no group", 1, describeShares(g))
	t.listGroup("configs are not listed", g, &kmsg.ListGroupsRequest{})
	s := t.sharer(g, "a", t.topic("configured", 1))
	t.note("the interval applies", s.join(1).HeartbeatIntervalMillis)
	s.leave()
	t.check("delete", 1, alterGroupConfig(g, kmsg.IncrementalAlterConfigOpDelete, names...))
	describe("deleted ", kmsg.ConfigSourceDefaultConfig)
}

// shareACLCases add one permission at a time, and record the errors of the user app.
func shareACLCases(t *target) {
	everything := &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}}}
	t.send(3, everything)
	defer t.send(3, everything)
	topic, g := t.topic("guarded", 1), t.shareGroup("g")
	t.write(topic, 0, values(1, 1)...)
	owner := t.sharer(g, "a", topic)
	defer owner.leave()
	owner.join(1)
	owner.take(1)
	for _, step := range []struct {
		name  string
		grant *kmsg.CreateACLsRequest
	}{
		{"nothing", &kmsg.CreateACLsRequest{}},
		{"group describe", acl(kmsg.ACLResourceTypeGroup, g, kmsg.ACLOperationDescribe)},
		{"group read", acl(kmsg.ACLResourceTypeGroup, g, kmsg.ACLOperationRead)},
		{"group delete", acl(kmsg.ACLResourceTypeGroup, g, kmsg.ACLOperationDelete)},
		{"topic describe", acl(kmsg.ACLResourceTypeTopic, topic, kmsg.ACLOperationDescribe)},
		{"topic read", acl(kmsg.ACLResourceTypeTopic, topic, kmsg.ACLOperationRead)},
	} {
		t.send(3, step.grant)
		time.Sleep(time.Second)
		s := t.sharer(g, "b", topic)
		s.conn.Close()
		t.user = "app"
		s.conn = t.login()
		record := func(name string, resp kmsg.Response) {
			all, codes := fields{}, fields{}
			t.flatten(all, resp)
			for path, text := range all {
				if strings.HasSuffix(path, "ErrorCode") && text != "NONE" {
					codes[path] = text
				}
			}
			t.note(step.name+": "+name, fmt.Sprint(codes))
		}
		record("heartbeat", t.send(1, s.beat(0, topic)))
		record("fetch", s.call(s.fetch(1)).Response)
		s.sessionEpoch = 1
		record("ack", s.call(s.ack(acks(0, 0, accept))).Response)
		record("describe", t.send(1, describeShares(g)))
		record("describe offsets", t.send(1, shareOffsets(g, topic, 0)))
		record("alter offsets", t.send(0, alterShareOffset(g, topic, 0, 0)))
		record("delete offsets", t.send(0, deleteShareOffsets(g, topic)))
		record("delete", t.send(2, &kmsg.DeleteGroupsRequest{Groups: []string{g}}))
		t.user = "admin"
		s.leave()
	}
}

// A client releases the records that it has prefetched when it closes. Several such clients in a row
// must not use up the deliveries of a whole batch.
func shareReleaseCases(t *target) {
	topic := t.topic("released", 1)
	t.write(topic, 0, values(4, 1)...)
	for _, limit := range []int{2, 3} {
		s := t.sharer(t.shareGroup(fmt.Sprint("limit", limit), fmt.Sprint("share.delivery.count.limit=", limit)), "a", topic)
		s.join(1)
		for range limit - 1 {
			s.take(4)
			s.call(s.ack(acks(0, 3, release)))
		}
		t.note(fmt.Sprint("last delivery of ", limit), s.take(4))
		s.leave()
	}
}

func shareLimitCases(t *target) {
	topic := t.topic("limited", 1)
	t.write(topic, 0, values(2, 1)...)
	s := t.sharer(t.shareGroup("limited"), "a", topic)
	defer s.leave()
	s.join(1)
	t.note("one record", s.take(1))
	t.note("no bytes", s.call(with(s.fetch(1), func(r shareFetch) { r.MaxBytes = 0 })).Records)
}

//go:build kafka

package kafkadiff

import (
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func saslCases(t *target) {
	// exchange records the error code of each step, and whether the connection then serves Metadata.
	exchange := func(name, mechanism string, tokens ...string) {
		c := t.dial()
		defer c.Close()
		steps := []string{"disconnect"}
		if r, ok := c.call(1, &kmsg.SASLHandshakeRequest{Mechanism: mechanism}).(*kmsg.SASLHandshakeResponse); ok {
			steps[0] = errorName(r.ErrorCode)
		}
		for _, token := range tokens {
			if r, ok := c.call(2, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte(token)}).(*kmsg.SASLAuthenticateResponse); ok {
				steps = append(steps, errorName(r.ErrorCode))
			}
		}
		m, ok := c.call(9, metadata()).(*kmsg.MetadataResponse)
		t.note(name, fmt.Sprint(steps, " served=", ok && len(m.Brokers) > 0))
	}
	exchange("PLAIN", "PLAIN", "\x00app\x00"+t.password)
	exchange("PLAIN as itself", "PLAIN", "app\x00app\x00"+t.password)
	exchange("PLAIN as another", "PLAIN", "admin\x00app\x00"+t.password)
	exchange("PLAIN, wrong password", "PLAIN", "\x00app\x00wrong")
	exchange("PLAIN, empty password", "PLAIN", "\x00app\x00")
	exchange("PLAIN, empty token", "PLAIN", "")
	exchange("unknown mechanism", "GSSAPI")
	exchange("SCRAM first message", "SCRAM-SHA-256", "n,,n=app,r=abc")
	exchange("SCRAM, client could bind", "SCRAM-SHA-256", "y,,n=app,r=abc")
	exchange("SCRAM, binding required", "SCRAM-SHA-256", "p=tls-unique,,n=app,r=abc")
	exchange("SCRAM, extension", "SCRAM-SHA-512", "n,,n=app,r=abc,x=y")
	exchange("SCRAM as itself", "SCRAM-SHA-512", "n,a=app,n=app,r=abc")
	exchange("SCRAM as another", "SCRAM-SHA-512", "n,a=admin,n=app,r=abc")
	exchange("SCRAM, unknown user", "SCRAM-SHA-512", "n,,n=nobody,r=abc")
	exchange("SCRAM, wrong nonce", "SCRAM-SHA-256", "n,,n=app,r=abc", "c=biws,r=abc,p=AAAA")
	exchange("OAUTHBEARER, bad token", "OAUTHBEARER", "n,,\x01auth=Bearer a.b.c\x01\x01", "\x01")

	c := t.dial()
	defer c.Close()
	t.note("Metadata before login", c.call(9, metadata()))
	c = t.dial()
	defer c.Close()
	for _, name := range []string{"login", "second login (KIP-368)"} {
		c.call(1, &kmsg.SASLHandshakeRequest{Mechanism: "PLAIN"})
		t.note(name, c.call(2, &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00app\x00" + t.password)}))
	}
}

func acl(kind kmsg.ACLResourceType, name string, op kmsg.ACLOperation) *kmsg.CreateACLsRequest {
	return &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: kind, ResourceName: name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:app", Host: "*", Operation: op, PermissionType: kmsg.ACLPermissionTypeAllow,
	}}}
}

// aclCases grant the user app one operation at a time, and record what it may then do.
func aclCases(t *target) {
	const topicType, groupType, clusterType = kmsg.ACLResourceTypeTopic, kmsg.ACLResourceTypeGroup, kmsg.ACLResourceTypeCluster
	everything := &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}}}
	asApp := func(name string, version int16, req kmsg.Request) {
		t.user = "app"
		defer func() { t.user = "admin" }()
		all, codes := fields{}, fields{}
		t.flatten(all, t.send(version, req))
		for path, text := range all {
			if strings.HasSuffix(path, "ErrorCode") && text != "NONE" {
				codes[text] = ""
			}
		}
		t.note(name, fmt.Sprint(codes))
	}
	grant := func(name string, req *kmsg.CreateACLsRequest) bool {
		t.send(3, everything)
		resp := t.check("grant "+name, 3, req).(*kmsg.CreateACLsResponse)
		time.Sleep(time.Second)
		return resp.Results[0].ErrorCode == 0
	}
	for _, op := range []kmsg.ACLOperation{3, 4, 5, 6, 7, 8} { // Read, Write, Create, Delete, Alter, Describe
		topic, n := t.topic("acl-"+op.String(), 1), "topic "+op.String()
		grant(n, acl(topicType, topic, op))
		asApp(n+": Metadata", 9, metadata(topic))
		asApp(n+": Produce", 9, produce(topic, 0, t.batch(0, nil, record("k", "v"))))
		asApp(n+": Fetch", 12, fetch(topic, 0))
		asApp(n+": ListOffsets", 7, listOffsets(topic, 0, -1))
		asApp(n+": DescribeConfigs", 4, describeConfigs(kmsg.ConfigResourceTypeTopic, topic))
		asApp(n+": AlterConfigs", 1, alterConfig(topic, 0, "retention.ms=1000"))
		asApp(n+": CreatePartitions", 3, growTopic(topic, 2))
		asApp(n+": DeleteRecords", 2, deleteRecords(topic, 0, 0))
		asApp(n+": CreateTopics", 4, createTopics(newTopic(topic, 1)))
		asApp(n+": DeleteTopics", 5, &kmsg.DeleteTopicsRequest{TopicNames: []string{topic}, TimeoutMillis: 20000})
	}
	topic := t.topic("acl", 1)
	for _, op := range []kmsg.ACLOperation{3, 6, 8} {
		g, n := t.group("acl-"+op.String()), "group "+op.String()
		t.send(8, commit(g, -1, "", topic, 0, 1))
		grant(n, acl(groupType, g, op))
		asApp(n+": FindCoordinator", 3, &kmsg.FindCoordinatorRequest{CoordinatorKey: g})
		asApp(n+": DescribeGroups", 5, describeGroups(g))
		asApp(n+": OffsetFetch", 8, committed(g, topic, 0))
		asApp(n+": OffsetCommit", 8, commit(g, -1, "", topic, 0, 1))
		asApp(n+": OffsetDelete", 0, deleteOffset(g, topic, 0))
		asApp(n+": Heartbeat", 4, heartbeat(g, 1, "x"))
		asApp(n+": DeleteGroups", 2, &kmsg.DeleteGroupsRequest{Groups: []string{g}})
	}
	for _, op := range []kmsg.ACLOperation{5, 7, 8} {
		n := "cluster " + op.String()
		grant(n, acl(clusterType, "kafka-cluster", op))
		asApp(n+": CreateTopics", 4, createTopics(newTopic(t.prefix+"by-"+op.String(), 1)))
		asApp(n+": DescribeACLs", 3, &kmsg.DescribeACLsRequest{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1})
		asApp(n+": DescribeCluster", 1, &kmsg.DescribeClusterRequest{EndpointType: 1})
		asApp(n+": DescribeLogDirs", 4, &kmsg.DescribeLogDirsRequest{})
		asApp(n+": InitProducerID", 4, &kmsg.InitProducerIDRequest{ProducerID: -1, ProducerEpoch: -1})
	}
	t.send(3, everything)
	for _, name := range []string{t.prefix + "auto", "__" + t.prefix + "auto"} {
		req := with(metadata(name), func(r *kmsg.MetadataRequest) { r.AllowAutoTopicCreation = true })
		until(5*time.Second, func() bool { return t.send(9, req).(*kmsg.MetadataResponse).Topics[0].ErrorCode == 0 })
		t.check("automatic creation of "+strings.ReplaceAll(name, t.prefix, ""), 9, req)
	}
	type request = *kmsg.CreateACLsRequest
	grant("DescribeConfigs", acl(topicType, topic, kmsg.ACLOperationDescribeConfigs))
	grant("IdempotentWrite", acl(clusterType, "kafka-cluster", kmsg.ACLOperationIdempotentWrite))
	grant("one host", with(acl(topicType, topic, 3), func(r request) { r.Creations[0].Host = "127.0.0.1" }))
	grant("a user that does not exist yet", with(acl(topicType, topic, 3), func(r request) { r.Creations[0].Principal = "User:later" }))
	grant("a certificate's name", with(acl(topicType, topic, 3), func(r request) { r.Creations[0].Principal = "User:CN=app,O=example" }))
	grant("group Write", acl(groupType, "g", 4))
	grant("all topics", acl(topicType, "*", 3))
	asApp("all topics: Fetch", 12, fetch(topic, 0))
	t.check("describe by match", 3, &kmsg.DescribeACLsRequest{ResourceType: topicType, ResourceName: &topic, ResourcePatternType: 2, Operation: 1, PermissionType: 1})
	t.send(3, with(acl(topicType, topic, kmsg.ACLOperationDescribe), func(r request) { r.Creations[0].PermissionType = kmsg.ACLPermissionTypeDeny }))
	time.Sleep(time.Second)
	asApp("Describe denied: Metadata", 9, metadata(topic))
	asApp("Describe denied: Fetch", 12, fetch(topic, 0))
	t.check("delete all", 3, everything)
}

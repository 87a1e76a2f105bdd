//go:build integration

package client

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// kafkaFragments are variables for the fields that many requests share.
var kafkaFragments = map[string]string{
	"topic":  `"Topic":"k","TopicID":$TopicID`,
	"member": `"Group":"kg","MemberID":"$MemberID","Generation":1`,
	"sharer": `"GroupID":"sg","MemberID":"c2hhcmUtbWVtYmVyLW9uZQ"`,
	"txn":    `"TransactionalID":"tx","ProducerID":$ProducerID,"ProducerEpoch":$ProducerEpoch`,
	"config": `"ResourceType":"TOPIC","ResourceName":"k"`,
	"acl":    `"ResourceType":"TOPIC","ResourceName":"a","ResourcePatternType":"LITERAL","Principal":"User:bob","Host":"*","Operation":"READ","PermissionType":"ALLOW"`,
}

// kafkaSteps have kmsg's requests as JSON. An omitted partition is 0.
var kafkaSteps = []step{
	// Topics and records
	{op: "ApiVersions", body: `{"ClientSoftwareName":"test","ClientSoftwareVersion":"1"}`},
	{op: "CreateTopics", body: `{"Topics":[{"Topic":"k","NumPartitions":1,"ReplicationFactor":-1}]}`, keep: "TopicID", waits: announces},
	{op: "CreatePartitions", body: `{"Topics":[{$topic,"Count":3}]}`, waits: announces},
	{op: "AlterConfigs", body: `{"Resources":[{$config,"Configs":[{"Name":"retention.ms","Value":"86400000"}]}]}`, waits: announces},
	{op: "IncrementalAlterConfigs", body: `{"Resources":[{$config,"Configs":[{"Name":"retention.ms","Value":"96400000"}]}]}`, waits: announces},
	{op: "DescribeConfigs", body: `{"Resources":[{$config}]}`},
	{op: "ListConfigResources"},
	{op: "Produce", body: `{"Acks":-1,"Topics":[{$topic,"Partitions":[{"Records":"$batch"}]}]}`},
	{op: "Fetch", body: `{"Topics":[{$topic,"Partitions":[{"CurrentLeaderEpoch":-1,"LastFetchedEpoch":-1,"PartitionMaxBytes":1000}]}]}`},
	{op: "ListOffsets", body: `{"Topics":[{$topic,"Partitions":[{"CurrentLeaderEpoch":-1,"Timestamp":-1}]}]}`},
	{op: "OffsetForLeaderEpoch", body: `{"Topics":[{$topic,"Partitions":[{"CurrentLeaderEpoch":-1,"LeaderEpoch":1}]}]}`},
	{op: "DescribeProducers", body: `{"Topics":[{$topic,"Partitions":[0]}]}`},

	// The cluster. A replica is in sync only if it says so itself.
	{op: "Metadata", waits: reportsBrokers},
	{op: "DescribeTopicPartitions", body: `{"Topics":[{$topic}]}`, waits: reportsBrokers},
	{op: "DescribeQuorum", body: `{"Topics":[{"Topic":"__cluster_metadata","Partitions":[{}]}]}`, waits: reportsBrokers},
	{op: "DescribeCluster"},
	{op: "DescribeLogDirs"},
	{op: "ListPartitionReassignments"},
	{op: "AlterPartitionAssignments"},
	{op: "ElectLeaders", body: `{"Topics":[]}`},

	// Consumer groups
	{op: "FindCoordinator", body: `{"CoordinatorKey":"kg","CoordinatorKeys":["kg"]}`},
	{op: "JoinGroup", body: `{"Group":"kg","InstanceID":"i","SessionTimeoutMillis":30000,"RebalanceTimeoutMillis":30000,"ProtocolType":"consumer","Protocols":[{"Name":"range"}]}`, keep: "MemberID", waits: gathersMembers},
	{op: "SyncGroup", body: `{$member,"ProtocolType":"consumer","Protocol":"range"}`},
	{op: "Heartbeat", body: `{$member}`},
	{op: "OffsetCommit", body: `{$member,"Topics":[{$topic,"Partitions":[{"Offset":1},{"Partition":1}]}]}`},
	{op: "OffsetFetch", body: `{"Group":"kg","Groups":[{"Group":"kg","MemberEpoch":-1}]}`},
	{op: "ListGroups"},
	{op: "DescribeGroups", body: `{"Groups":["kg"]}`},
	{op: "LeaveGroup", body: `{$member,"Members":[{"MemberID":"$MemberID","InstanceID":"i"}]}`},
	{op: "OffsetDelete", body: `{"Group":"kg","Topics":[{$topic,"Partitions":[{}]}]}`},
	{op: "DeleteGroups", body: `{"Groups":["kg"]}`},
	{op: "ConsumerGroupHeartbeat", body: `{"Group":"ng","MemberID":"m","RebalanceTimeoutMillis":30000,"SubscribedTopicNames":["k"],"Topics":[]}`},
	{op: "ConsumerGroupDescribe", body: `{"Groups":["ng"]}`},

	// Share groups
	{op: "AlterShareGroupOffsets", body: `{"GroupID":"sg","Topics":[{$topic,"Partitions":[{}]}]}`},
	{op: "ShareGroupHeartbeat", body: `{$sharer,"SubscribedTopicNames":["k"]}`},
	{op: "ShareFetch", body: `{$sharer,"MaxWaitMillis":5000,"MaxRecords":1,"BatchSize":1,"Topics":[{$topic,"Partitions":[{}]}]}`},
	{op: "ShareAcknowledge", body: `{$sharer,"ShareSessionEpoch":1,"Topics":[{$topic,"Partitions":[{"AcknowledgementBatches":[{"AcknowledgeTypes":[1]}]}]}]}`},
	{op: "ShareGroupDescribe", body: `{"GroupIDs":["sg"]}`},
	{op: "DescribeShareGroupOffsets", body: `{"Groups":[{"GroupID":"sg"}]}`},
	{op: "ShareGroupHeartbeat", body: `{$sharer,"MemberEpoch":-1}`},
	{op: "DeleteShareGroupOffsets", body: `{"GroupID":"sg","Topics":[{$topic}]}`},

	// Accounts
	{op: "AlterUserSCRAMCredentials", body: `{"Upsertions":[{"Name":"bob","Mechanism":1,"Iterations":4096,"Salt":"$secret","SaltedPassword":"$secret"}]}`, waits: announces},
	{op: "DescribeUserSCRAMCredentials"},
	{op: "CreateACLs", body: `{"Creations":[{$acl}]}`, waits: announces},
	{op: "DescribeACLs", body: `{$acl}`},
	{op: "DeleteACLs", body: `{"Filters":[{$acl}]}`, waits: announces},
	{op: "AlterClientQuotas", body: `{"Entries":[{"Entity":[{"Type":"user","Name":"bob"}],"Ops":[{"Key":"producer_byte_rate","Value":1000000}]}]}`, waits: announces},
	{op: "DescribeClientQuotas"},

	// Deletions
	{op: "DeleteRecords", body: `{"Topics":[{$topic,"Partitions":[{"Offset":1}]}]}`, waits: announces},
	{op: "DeleteTopics", body: `{"TopicNames":["dlq.q"],"Topics":[{"Topic":"dlq.q"}]}`, waits: announces},

	// Transactions
	{op: "InitProducerID"},
	{op: "InitProducerID", body: `{"TransactionalID":"tx","TransactionTimeoutMillis":60000}`, keep: "ProducerID ProducerEpoch"},
	{op: "AddPartitionsToTxn", body: `{"Transactions":[{$txn,"Topics":[{$topic,"Partitions":[0,1,2]}]}]}`},
	{op: "AddOffsetsToTxn", body: `{$txn,"Group":"tg"}`},
	{op: "TxnOffsetCommit", body: `{$txn,"Group":"tg","Topics":[{$topic,"Partitions":[{"Offset":1}]}]}`},
	{op: "ListTransactions"},
	{op: "DescribeTransactions", body: `{"TransactionalIDs":["tx"]}`},
	{op: "EndTxn", body: `{$txn,"Commit":true}`},
	{op: "WriteTxnMarkers"},
	{op: "InitProducerID", body: `{"TransactionalID":"tx","TransactionTimeoutMillis":60000}`, keep: "ProducerID ProducerEpoch"},
	{op: "AddPartitionsToTxn", body: `{"Transactions":[{$txn,"Topics":[{$topic,"Partitions":[0]}]}]}`},
}

func (r *slowPeerRun) runKafka() {
	var batch recordbatch.Builder
	now := time.Now().UnixMilli()
	batch.Reset(now)
	batch.Append(&recordbatch.Record{Timestamp: now, Value: []byte("1")})
	r.variables["batch"] = base64.StdEncoding.EncodeToString(batch.Seal(nil))
	r.variables["secret"] = base64.StdEncoding.EncodeToString(make([]byte, 32))
	maps.Copy(r.variables, kafkaFragments)

	var seeds []string
	for _, i := range r.healthy {
		seeds = append(seeds, r.cluster.Broker(i).KafkaAddr)
	}
	admin := plain.Auth{User: "admin", Pass: adminPassword}.AsMechanism()
	brokers := r.cluster.Kafka(kgo.SeedBrokers(seeds...), kgo.SASL(admin)).SeedBrokers()
	keys := r.kafkaKeys(brokers[0])
	for op := range keys {
		isLogin := strings.HasPrefix(op, "SASL") // part of the first step on each connection
		if !isLogin && !slices.ContainsFunc(kafkaSteps, func(s step) bool { return s.op == op }) {
			r.t.Errorf("%s is missing from kafkaSteps", op)
		}
	}

	r.run(kafkaSteps, func(op, body string) (string, error) {
		key, ok := keys[op]
		if !ok {
			return "", errors.New("the broker does not advertise this request")
		}
		request := key.Request()
		if err := json.Unmarshal([]byte(cmp.Or(body, "{}")), request); err != nil {
			return "", err
		}
		return r.sendKafka(brokers, request)
	})
	r.run(httpTransactionSteps, r.sendHTTP)
}

// kafkaKeys returns the requests that a broker advertises, by name.
func (r *slowPeerRun) kafkaKeys(broker *kgo.Broker) map[string]kmsg.Key {
	request := kmsg.ApiVersionsRequest{ClientSoftwareName: "test", ClientSoftwareVersion: "1"}
	response, err := request.RequestWith(r.t.Context(), broker)
	noError(r.t, err)
	keys := map[string]kmsg.Key{}
	for _, k := range response.ApiKeys {
		keys[kmsg.NameForKey(k.ApiKey)] = kmsg.Key(k.ApiKey)
	}
	return keys
}

var kafkaErrorCode = regexp.MustCompile(`ErrorCode":(-?[1-9]\d*)`)

// sendKafka tries the brokers in turn, until one is the request's leader or coordinator.
func (r *slowPeerRun) sendKafka(brokers []*kgo.Broker, request kmsg.Request) (string, error) {
	for _, broker := range brokers {
		response, err := broker.Request(r.t.Context(), request)
		if err != nil {
			return "", err
		}
		text, err := json.Marshal(response)
		noError(r.t, err)
		failure := kafkaErrorCode.FindSubmatch(text)
		if failure == nil {
			return string(text), nil
		}
		code, _ := strconv.Atoi(string(failure[1]))
		err = kerr.ErrorForCode(int16(code))
		if !errors.Is(err, kerr.NotLeaderForPartition) && !errors.Is(err, kerr.NotCoordinator) {
			return "", fmt.Errorf("%w in %s", err, text)
		}
	}
	return "", errors.New("no healthy broker is the leader or coordinator")
}

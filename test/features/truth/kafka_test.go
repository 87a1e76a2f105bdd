//go:build integration

package truth

import (
	"cmp"
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skeinmq/skein/internal/node/nodetest"
)

// kafkaProbe runs ask with a client that knows only one broker at first, and never retries.
func kafkaProbe(name string, want facts, ask func(context.Context, *kgo.Client, facts) error) probe {
	read := func(c *nodetest.Cluster, b *nodetest.Broker) reading {
		client, err := kgo.NewClient(kgo.Dialer(c.Dial), kgo.SeedBrokers(b.KafkaAddr), kgo.RequestRetries(0))
		if err != nil {
			return reading{failure: err.Error()}
		}
		defer client.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		r := reading{facts: facts{}}
		if err := ask(ctx, client, r.facts); err != nil {
			r.admission = err.Error()
		}
		return r
	}
	return probe{name: "Kafka's " + name, read: read, want: want}
}

func kafkaProbes() []probe {
	want := facts{}
	for _, g := range []group{reports, exporter} {
		want.set("Empty", g.name, "state")
		for p, end := range ends[g.topic] {
			want.set(g.committed(p), g.name, p, "committed")
			want.set(end, g.topic, p, "end")
			want.set("present", g.topic, p)
		}
	}
	want["tx"] = "Ongoing"
	direct := kafkaProbe("requests to one broker", want, askOneBroker)
	direct.isSharded = true
	return append(derived([]probe{kafkaProbe("lists", present(reports.name, exporter.name, "tx"), askForLists)}), direct)
}

// askForLists sends the requests that a client sends to all brokers.
func askForLists(ctx context.Context, client *kgo.Client, f facts) error {
	admin := kadm.NewClient(client)
	listed, err := admin.ListGroups(ctx)
	if err != nil {
		return err
	}
	for _, g := range []group{reports, exporter} {
		if _, ok := listed[g.name]; ok {
			f[g.name] = "present"
		}
	}
	transactions, err := admin.ListTransactions(ctx, nil, nil)
	for id := range transactions {
		f[id] = "present"
	}
	return err
}

// askOneBroker sends each request to the seed, whether or not that is the leader or coordinator. An
// error code that a client would retry marks a fact as unknown.
func askOneBroker(ctx context.Context, client *kgo.Client, f facts) error {
	broker := client.SeedBrokers()[0]
	fetch := kmsg.NewPtrOffsetFetchRequest()
	describe := kmsg.NewPtrDescribeGroupsRequest()
	list := kmsg.NewPtrListOffsetsRequest()
	metadata := kmsg.NewPtrMetadataRequest()
	for _, g := range []group{reports, exporter} {
		fetch.Groups = append(fetch.Groups, kmsg.OffsetFetchRequestGroup{Group: g.name, MemberEpoch: -1})
		describe.Groups = append(describe.Groups, g.name)
		metadata.Topics = append(metadata.Topics, kmsg.MetadataRequestTopic{Topic: &g.topic})
		topic := kmsg.ListOffsetsRequestTopic{Topic: g.topic}
		for p := range ends[g.topic] {
			topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: int32(p), CurrentLeaderEpoch: -1, Timestamp: -1})
		}
		list.Topics = append(list.Topics, topic)
	}
	transactions := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"tx"}}
	for _, request := range []kmsg.Request{fetch, describe, list, metadata, transactions} {
		response, err := broker.Request(ctx, request)
		if err != nil {
			return err
		}
		addKafkaFacts(response, f)
	}
	return nil
}

func addKafkaFacts(response kmsg.Response, f facts) {
	switch r := response.(type) {
	case *kmsg.OffsetFetchResponse:
		for _, g := range r.Groups {
			for p := range ends[groupNamed(g.Group).topic] {
				f.set(orCode(g.ErrorCode, "absent"), g.Group, p, "committed")
			}
			for _, topic := range g.Topics {
				for _, p := range topic.Partitions {
					f.set(orCode(cmp.Or(g.ErrorCode, p.ErrorCode), p.Offset), g.Group, p.Partition, "committed")
				}
			}
		}
	case *kmsg.DescribeGroupsResponse:
		for _, g := range r.Groups {
			f.set(orCode(g.ErrorCode, g.State), g.Group, "state")
		}
	case *kmsg.ListOffsetsResponse:
		for _, topic := range r.Topics {
			for _, p := range topic.Partitions {
				// Here the code only means that this broker does not host the partition.
				isElsewhere := p.ErrorCode == kerr.UnknownTopicOrPartition.Code
				f.set(unless(isElsewhere, orCode(p.ErrorCode, p.Offset)), topic.Topic, p.Partition, "end")
			}
		}
	case *kmsg.MetadataResponse:
		for _, topic := range r.Topics {
			for p := range ends[*topic.Topic] {
				f.set(orCode(topic.ErrorCode, "absent"), *topic.Topic, p)
			}
			for _, p := range topic.Partitions {
				f.set("present", *topic.Topic, p.Partition)
			}
		}
	case *kmsg.DescribeTransactionsResponse:
		for _, t := range r.TransactionStates {
			f.set(orCode(t.ErrorCode, t.State), t.TransactionalID)
		}
	}
}

// orCode returns fact if code is no error. A code that denies that something exists is a statement too.
func orCode(code int16, fact any) any {
	err := kerr.TypedErrorForCode(code)
	switch {
	case err == nil:
		return fact
	case err.Retriable && err != kerr.UnknownTopicOrPartition:
		return unknown
	}
	return err.Message
}

//go:build cluster

package sqsclients

import (
	"context"
	"net/http"
	"reflect"
	"strconv"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

//ci:gate
func TestBoto3(t *testing.T) {
	python := installPython(t, "requirements.txt")
	isolate(t, func(t *testing.T) {
		c := startCluster(t)
		c.addUser(t, "reader", grant{"topic", "secured", "describe"})
		reader := c.newKey(t, "reader")
		cmd := python.command(t, c.newKey(t, "admin"), "-m", "pytest", "-q", "--color=no", "-p", "no:cacheprovider", "--pyargs", "test_boto3")
		cmd.Env = append(cmd.Env, "READER_KEY="+reader.accessKey+":"+reader.secretKey)
		t.Log(output(t, cmd))
	})
}

func TestBoto3SharesAQueueWithOtherProtocols(t *testing.T) {
	python := installPython(t, "requirements.txt")
	isolate(t, func(t *testing.T) {
		env := map[string]string{"SKEIN_KAFKA_PORT": strconv.Itoa(harness.KafkaPort)}
		broker := harness.Start(t, harness.Options{Env: env})
		broker.CreateTopic(t, "mixed", 1, "")
		kafka, err := kgo.NewClient(kgo.SeedBrokers(broker.Addr(harness.KafkaPort)))
		check(t, err)
		defer kafka.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		broker.MustProduce(t, "mixed", "", "from curl")
		check(t, kafka.ProduceSync(ctx,
			&kgo.Record{Topic: "mixed", Value: []byte("from Kafka"), Headers: sourceHeader("kafka")},
			&kgo.Record{Topic: "mixed", Value: []byte{0, 0xff}},
		).FirstErr())
		got := output(t, python.command(t, openEndpoint(broker.URL(harness.AdminPort, "")), "-m", "relay"))
		if want := "from curl\nfrom Kafka source=kafka\nAP8= skein-encoding=base64\n"; got != want {
			t.Errorf("boto3 received:\n%swant:\n%s", got, want)
		}

		var jobs []struct{ Key, Value string }
		broker.MustJSON(t, &jobs, http.MethodPost, harness.AdminPort, "/v1/queues/mixed/receive?topic=mixed&wait=20s", "")
		if len(jobs) != 1 || jobs[0].Key != "ann" || jobs[0].Value != "from boto3" {
			t.Errorf("an HTTP worker received %+v", jobs)
		}
		const replyOffset = 3
		kafka.AddConsumePartitions(map[string]map[int32]kgo.Offset{"mixed": {0: kgo.NewOffset().At(replyOffset)}})
		fetches := kafka.PollRecords(ctx, 1)
		check(t, fetches.Err())
		record := fetches.Records()[0]
		if string(record.Value) != "from boto3" || !reflect.DeepEqual(record.Headers, sourceHeader("boto3")) {
			t.Errorf("a Kafka client fetched %q with the headers %q", record.Value, record.Headers)
		}
	})
}

func sourceHeader(value string) []kgo.RecordHeader {
	return []kgo.RecordHeader{{Key: "source", Value: []byte(value)}}
}

package upgrade

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/auth"
	"github.com/skeinmq/skein/internal/transport/sqs/sqstest"
	"github.com/skeinmq/skein/test/harness"
)

// grownKeys is the number of keys that have a record on each side of the boundary.
const grownKeys = 8

// writeFormat8 stores the additions of that version.
func writeFormat8(t *testing.T, dir string) {
	withAuth(t, dir, writeImportedKeys)

	primary := harness.Start(t, harness.Options{Env: map[string]string{"SKEIN_KAFKA_PORT": fmt.Sprint(harness.KafkaPort)}})
	primary.CreateTopic(t, "retired", 1, `{"retentionMs":-1}`)
	primary.MustProduce(t, "retired", "k", `"kept aside"`)
	const link = "links: [{name: retiring, servers: %q, http-servers: %q, topics: retired, jobs: true, schema-registry: false}]"
	file := filepath.Join(t.TempDir(), "links.yaml")
	mustAll(t, os.WriteFile(file, fmt.Appendf(nil, link, primary.Addr(harness.KafkaPort), primary.URL(port, "")), 0o600))

	env := maps.Clone(datasetEnv)
	env["SKEIN_LINKS_FILE"] = file
	b := harness.Start(t, harness.Options{Dir: dir, Env: env})
	wantBody(t, b, "/v1/topic/retired/partitions/0/records?offset=0", "kept aside")
	primary.Must(t, 204, "DELETE", port, "/v1/topics/retired", "")
	wantBody(t, b, "/v1/links", `"name":"__deleted.retired.`)
	fixtureGrowth.write(t, b)
	_, err := b.Stop(time.Minute)
	mustAll(t, err)
}

func checkFormat8(t *testing.T, b *harness.Broker) {
	fixtureGrowth.check(t, b)

	list := b.Must(t, 200, "GET", port, "/v1/topics", "").Body
	name := regexp.MustCompile(`__deleted\.retired\.\w+`).FindString(list)
	if name == "" {
		t.Fatalf("the retired mirror is missing from %s", list)
	}
	wantBody(t, b, "/v1/topics/"+name, `"formerName":"retired"`)
	wantBody(t, b, "/v1/topic/"+name+"/partitions/0/records?offset=0", "kept aside")
	b.Must(t, 404, "GET", port, "/v1/topics/retired", "")
}

// growth names a topic that grows, and its queue with key order.
type growth struct{ topic, queue string }

var fixtureGrowth = growth{topic: "growing", queue: "ordered"}

// write grows the topic before the queue has started on it.
func (g growth) write(t *testing.T, b *harness.Broker) {
	b.CreateTopic(t, g.topic, 1, `{"retentionMs":-1,"keepKeyOrder":true}`)
	b.Must(t, 201, "PUT", port, "/v1/queues/"+g.queue, fmt.Sprintf(`{"topics":[%q],"ordering":"key"}`, g.topic))
	for key := range grownKeys {
		b.MustProduce(t, g.topic, fmt.Sprint(key), `"before"`)
	}
	b.Must(t, 200, "PATCH", port, "/v1/topics/"+g.topic, `{"partitions":4}`)
	for key := range grownKeys {
		b.MustProduce(t, g.topic, fmt.Sprint(key), `"after"`)
	}
}

// check finishes the jobs, of which those from before the growth must come first.
func (g growth) check(t *testing.T, b *harness.Broker) {
	receive := "/v1/queues/" + g.queue + "/receive?maxRecords=100&topic=" + g.topic
	for _, want := range []string{"before", "after"} {
		var held []receivedJob
		for len(held) < grownKeys {
			var jobs []receivedJob
			b.MustJSON(t, &jobs, "POST", port, receive+"&wait=20s", "")
			held = append(held, jobs...)
		}
		b.Must(t, 204, "POST", port, receive+"&wait=0s", "")
		for _, job := range held {
			if job.Value != want {
				t.Fatalf("received %q among the records from %s the growth", job.Value, want)
			}
			b.Must(t, 204, "POST", port, "/v1/queues/"+g.queue+"/ack?receipt="+job.Receipt, "")
		}
	}
}

// importedKeys are the SQS keys of the fixture. A topic keeps them for checkImportedKeys.
type importedKeys struct{ Used, Revoked sqstest.Key }

func writeImportedKeys(t *testing.T, b *harness.Broker) {
	var keys importedKeys
	for _, key := range []*sqstest.Key{&keys.Used, &keys.Revoked} {
		secret := auth.GenerateToken(true)
		key.AccessKeyID = secret.AccessKeyID
		key.SecretAccessKey = secret.SecretAccessKey
		mustAll(t, json.Unmarshal([]byte(importKey(t, b, 200, key)), key)) // adds its ID
	}
	b.Must(t, 204, "DELETE", port, "/v1/tokens/"+keys.Revoked.ID, "")
	callSQS(t, b, &keys.Used, 200, "ListQueues", "{}")
	wantBody(t, b, "/v1/tokens", `"lastUsed"`)

	value, err := json.Marshal(keys)
	mustAll(t, err)
	b.CreateTopic(t, "imported-keys", 1, `{"retentionMs":-1}`)
	b.MustProduce(t, "imported-keys", "k", string(value))
}

func importKey(t *testing.T, b *harness.Broker, status int, key *sqstest.Key) (response string) {
	const request = `{"user":"alice","accessKeyId":%q,"secretAccessKey":%q,"expires":%q}`
	expires := time.Now().AddDate(0, 0, 3650).Format(time.RFC3339)
	return b.Must(t, status, "POST", port, "/v1/tokens/import", fmt.Sprintf(request, key.AccessKeyID, key.SecretAccessKey, expires)).Body
}

func checkImportedKeys(t *testing.T, b *harness.Broker) {
	wantBody(t, b, "/v1/tokens", `"lastUsed"`)
	records, _, _ := b.ReadPartition(t, "imported-keys", 0, 0)
	var keys importedKeys
	mustAll(t, json.Unmarshal(records[0].Value, &keys))
	importKey(t, b, 409, &keys.Revoked)
	callSQS(t, b, &keys.Used, 200, "ListQueues", "{}")
	keys.Used.SecretAccessKey += "0"
	callSQS(t, b, &keys.Used, 403, "ListQueues", "{}")
}

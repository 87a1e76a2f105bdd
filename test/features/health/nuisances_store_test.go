//go:build integration

package health

import (
	"context"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	tieredTopic   = "history" // its records leave the disks after a second
	readEvicted   = "GET /v1/topic/" + tieredTopic + "/partitions/0/records?offset=0"
	evictedText   = "an old record"
	historyWorker = "history-worker"
)

func storeNuisances() []nuisance {
	return []nuisance{
		storeFails("store-hangs", storetest.Hang, "being fetched from the archive"),
		storeFails("store-denies", storetest.Fail, "archive"),
		storeIsSlow(), restartWithoutStore(), storeLosesRetries(), storeDeniesOneSubscription(), storeHangsForDeadLetters(),
	}
}

// A bucket is the object store of a run, with backups and a tiered topic.
type bucket struct{ *storetest.Memory }

// nuisance returns a row that has the bucket, and whose cure ends the bucket's faults.
func (b bucket) nuisance(name string) nuisance {
	return nuisance{
		name: name, uses: []string{"store"},
		setup: func(st *stage) {
			st.configure = append(st.configure, func(cfg *node.Config) { cfg.ObjectStore = b.Memory })
		},
		cure:     func(*scene) { b.SetFaults(nil) },
		caughtUp: all(shows(readEvicted, evictedText), omits("GET /v1/cluster", "cannot archive"), succeeds("POST /v1/backups", "")),
	}
}

func (b bucket) failReads(fault storetest.Fault) {
	b.SetFaults(func(op storetest.Op, key string) storetest.Fault {
		if op == storetest.OpGet && strings.HasPrefix(key, "topics/") {
			return fault
		}
		return storetest.None
	})
}

// createHistory creates tieredTopic, with a record in each partition. It is not tiered yet.
func (s *scene) createHistory(partitions int) {
	s.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, tieredTopic, partitions))
	s.extendHistory(partitions)
}

func (s *scene) extendHistory(partitions int) {
	for p := range partitions {
		s.do(fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", tieredTopic, p), `"`+evictedText+`"`)
	}
}

func (s *scene) evictHistory() {
	s.do("PATCH /v1/topics/"+tieredTopic, `{"config":{"remoteStorage":true,"localRetentionMs":1000}}`)
	s.expect("evicting", func(s *scene) error {
		r := s.do("GET /v1/topics/"+tieredTopic, "")
		if slices.ContainsFunc(nodetest.Decode[core.TopicInfo](s.t, r).Logs, func(p core.PartitionInfo) bool { return p.Bytes > 0 }) {
			return fmt.Errorf("records remain on the disks: %s", r.Body)
		}
		return nil
	})
}

// storeFails fails all requests. Enough clients read evicted records to fill the read budget, if they held any.
func storeFails(name string, fault storetest.Fault, readError string) nuisance {
	b := bucket{storetest.NewMemory()}
	n := b.nuisance(name)
	var readers *process
	n.strict = true
	n.lasts = 40 * time.Second
	n.prepare = func(s *scene) {
		s.createHistory(1)
		s.evictHistory()
	}
	n.start = func(s *scene) {
		b.SetFaults(func(storetest.Op, string) storetest.Fault { return fault })
		s.extendHistory(1)
		clients := 200
		if fault == storetest.Fail {
			clients = 2 // they get their errors at once, and so hold nothing
		}
		readers = s.insist(clients, readEvicted)
	}
	n.named = all(unavailable(readEvicted, "", readError), shows("GET /v1/cluster", "cannot archive records"))
	n.cure = func(*scene) {
		b.SetFaults(nil)
		readers.kill()
	}
	return n
}

// storeIsSlow has nothing to name, because all work succeeds.
func storeIsSlow() nuisance {
	b := bucket{storetest.NewMemory()}
	n := b.nuisance("store-is-slow")
	n.strict = true
	n.lasts = time.Minute // two backups
	n.prepare = func(s *scene) {
		s.createHistory(1)
		s.evictHistory()
	}
	n.start = func(s *scene) {
		b.SetFaults(func(storetest.Op, string) storetest.Fault {
			time.Sleep(4 * time.Second)
			return storetest.None
		})
		s.extendHistory(1)
	}
	n.named = all(shows(readEvicted, evictedText), succeeds("POST /v1/backups", ""))
	return n
}

// retryAfter leaves the time to evict a record between its nack and its retry.
const retryAfter = 20 * time.Second

// evictARetry prepares a queue whose only job is evicted, and due soon. Its later jobs are bystanders.
func evictARetry(s *scene) {
	s.createHistory(1)
	s.do("PUT /v1/queues/"+historyWorker, fmt.Sprintf(`{"topics":[%q]}`, tieredTopic))
	jobs, err := receiveJobs(s.operator, historyWorker, tieredTopic)
	s.must(err)
	s.do(fmt.Sprintf("POST /v1/queues/%s/nack?receipt=%s&delay=%v", historyWorker, jobs[0].Receipt, retryAfter), "")
	s.evictHistory()
	s.do("PATCH /v1/topics/"+tieredTopic, `{"config":{"localRetentionMs":3600000}}`)
	s.addWorker(historyWorker, tieredTopic)
}

var hasRunTheRetry = shows("GET /v1/queues/"+historyWorker, `"retrying":0,`)

// restartWithoutStore restarts each broker while the store denies access, so no leader can list its objects.
func restartWithoutStore() nuisance {
	b := bucket{storetest.NewMemory()}
	n := b.nuisance("restart-without-store")
	n.uses = append(n.uses, usesQuorum, usesRestart)
	n.waits = failover
	n.lasts = retryAfter + 20*time.Second
	n.prepare = evictARetry
	n.start = func(s *scene) {
		b.SetFaults(func(storetest.Op, string) storetest.Fault { return storetest.Fail })
		for i := range s.Size() {
			s.Start(i)
			s.AwaitSettled()
		}
	}
	n.named = all(unavailable(readEvicted, "", "the archive cannot be listed"), shows("GET /v1/cluster", "cannot archive records"))
	n.caughtUp = all(n.caughtUp, hasRunTheRetry)
	return n
}

// storeLosesRetries deletes the only copy of a job that is about to be retried.
func storeLosesRetries() nuisance {
	b := bucket{storetest.NewMemory()}
	n := b.nuisance("store-loses-a-retry")
	lost := map[string][]byte{}
	n.lasts = retryAfter + 15*time.Second
	n.prepare = evictARetry
	n.start = func(s *scene) {
		for _, key := range b.Keys() {
			if strings.HasPrefix(key, "topics/") {
				object, err := b.Get(s.t.Context(), key, 0, -1)
				s.must(err)
				lost[key] = object
				s.must(b.Delete(s.t.Context(), key))
			}
		}
	}
	n.named = unavailable(readEvicted, "", "no archived object holds the offset")
	n.cure = func(s *scene) {
		for key, object := range lost {
			s.must(b.Put(s.t.Context(), key, object))
		}
	}
	n.caughtUp = all(n.caughtUp, hasRunTheRetry)
	return n
}

// storeDeniesOneSubscription leaves consumers of two topics without one of them. They go on with the other.
func storeDeniesOneSubscription() nuisance {
	const group = "go-historian"
	b := bucket{storetest.NewMemory()}
	n := b.nuisance("store-denies-one-topic")
	n.lasts = 30 * time.Second
	n.prepare = func(s *scene) {
		s.createHistory(sharedPartitions)
		s.evictHistory()
		b.failReads(storetest.Fail) // before the consumers start, or they would have the records
		library := s.bystanders.client(client.Config{})
		consume := func(ctx context.Context, receive func(string)) error {
			cfg := client.ConsumerConfig{Group: group, Topics: []string{tieredTopic, eventsTopic}}
			return library.Consume(ctx, cfg, func(_ context.Context, r *client.Record) error {
				receive(string(r.Value))
				return nil
			})
		}
		s.guests = append(s.guests,
			bystander{name: group, like: goConsumer, topic: eventsTopic, consume: consume},
			bystander{name: "kafka-historian", topic: eventsTopic, consume: consumeOverKafka(s.bystanders, kgo.ConsumeTopics(tieredTopic, eventsTopic))},
		)
	}
	n.start = func(s *scene) { s.extendHistory(sharedPartitions) }
	n.named = unavailable(readEvicted, "", "cannot read archived records")
	n.caughtUp = all(n.caughtUp, func(s *scene) error {
		for _, p := range nodetest.Decode[topology.GroupDetail](s.t, s.do("GET /v1/groups/"+group, "")).Partitions {
			if p.Topic == tieredTopic && (p.Committed == nil || *p.Committed < 2) {
				return fmt.Errorf("the group has not read partition %d", p.Partition)
			}
		}
		return nil
	})
	return n
}

// storeHangsForDeadLetters gives a group more partitions with unreadable dead letters than brokers work on
// at once. Another group's letters are still written.
func storeHangsForDeadLetters() nuisance {
	const group, partitions = "auditor", 48
	b := bucket{storetest.NewMemory()}
	n := b.nuisance("store-hangs-for-dead-letters")
	n.lasts = retryAfter + 30*time.Second
	n.prepare = func(s *scene) {
		s.createHistory(partitions)
		s.do(registrationAsGroup(group, tieredTopic), "")
		nodetest.Await(s.t, "a nack in each partition", func() bool {
			s.must(pollAndNack(s.operator, group, fmt.Sprintf(`"delay":"%v"`, retryAfter)))
			return strings.Count(s.do("GET /v1/groups/"+group, "").Body, `"retries":1,`) >= partitions
		})
		s.do("POST /v1/consumer/goodbye?consumerId="+group, "")
		s.evictHistory()
		s.addDeadLetterBystanders()
	}
	n.start = func(s *scene) {
		b.failReads(storetest.Hang)
		s.do("PATCH /v1/groups/"+group+"/config", `{"maxDeliveries":1}`)
	}
	n.named = shows("GET /v1/groups/"+group, "being fetched from the archive")
	n.caughtUp = all(n.caughtUp, omits("GET /v1/groups/"+group, "deadLetterError"))
	return n
}

// addDeadLetterBystanders adds a group that rejects every record of a topic, and a reader of its dead letters.
func (s *scene) addDeadLetterBystanders() {
	const topic, group, letters = "invoices", "rejecter", "dlq.rejecter"
	p := s.bystanders
	for _, name := range []string{topic, letters} {
		s.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":1}`, name))
	}
	s.do("PATCH /v1/groups/"+group+"/config", `{"maxDeliveries":1}`)
	p.run(func() {
		for p.ctx.Err() == nil {
			if pollAndNack(p.api, group, `"dead":true`) != nil && wait.Sleep(p.ctx, retryDelay) {
				_, _ = send(p.api, registrationAsGroup(group, topic), "")
			}
		}
	})
	s.guests = append(s.guests,
		bystander{name: topic + "-producer", topic: topic, produce: produceOverHTTP(p.api, topic)},
		bystander{name: "dead-letter-reader", topic: topic, consume: readPages(p.api, letters, "")},
	)
}

func registrationAsGroup(group, topic string) string {
	return fmt.Sprintf("PUT /v1/consumer/register?consumerId=%s&group=%[1]s&topic=%s", group, topic)
}

// pollAndNack nacks the records of one poll. fields are those of the nack's JSON object.
func pollAndNack(api *nodetest.API, consumer, fields string) error {
	r, err := send(api, "POST /v1/consumer/poll?wait=10s&ack=none&consumerId="+consumer, "")
	if r.Status != http.StatusOK {
		return err
	}
	_, err = send(api, "POST /v1/consumer/nack?consumerId="+consumer, fmt.Sprintf(`{"ack":%q,%s}`, r.Header.Get("Skein-Poll-Id"), fields))
	return err
}

// readPages reads the first partition of a topic. It receives only the values that are JSON strings.
func readPages(api *nodetest.API, topic, query string) consumeFunc {
	next := "0"
	return func(_ context.Context, receive func(string)) error {
		r, err := send(api, fmt.Sprintf("GET /v1/topic/%s/partitions/0/records?wait=20s&offset=%s%s", topic, next, query), "")
		if r.Status != http.StatusOK {
			return err
		}
		next = r.Header.Get("Skein-Next-Offset")
		for _, value := range stringValue.FindAllString(r.Body, -1) {
			receive(value)
		}
		return nil
	}
}

var stringValue = regexp.MustCompile(`"value":"` + recordValue.String())

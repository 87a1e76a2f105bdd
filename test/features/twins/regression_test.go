//go:build integration

package twins

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/base/integration"
)

// script builds a program by hand, so that it does not depend on what a seed generates.
type script struct{ *generator }

// newScript starts a program that creates the topic orders.
func newScript(brokers int) script {
	g := &generator{Rand: rand.New(rand.NewPCG(1, 0))}
	g.brokers = brokers
	g.brokersNow = brokers
	g.lagRefresh = 5 * time.Second
	orders := topic{name: "orders", partitions: 3, partitioner: "murmur2"}
	g.topics = []*topic{&orders}
	s := script{g}
	s.then("", isDeclaration, does(func(w *twin) { w.createTopic(orders) }, "create the topic %+v", orders))
	return s
}

func (s script) then(name string, r role, next step) {
	s.add(action{name: name, draw: func(*generator) step { return next }}, r)
}

func (s script) check(t *testing.T) {
	s.add(quietPoint, isQuietPoint)
	s.run(t)
}

func (s script) run(t *testing.T) {
	if failure := run(t, s.program); failure != nil {
		t.Errorf("%v\n%v", s.program, failure)
	}
}

func TestSeekAfterAPollHasPassedAbortedRecords(t *testing.T) {
	integration.Simulation(t)
	s := newScript(3)
	orders := *s.topic()
	group := reader{"group-0", s.topic(), true}
	records := []record{{Value: 1}, {Value: 2}}
	s.then("", isOperation, does(func(w *twin) { w.consume(group, handler{fates: []fate{succeed}}) }, "consume"))
	s.then("", isOperation, does(func(w *twin) {
		w.beginTransaction(orders, records)
		w.endTransaction(false)
	}, "abort a transaction"))
	s.then("", isOperation, seek(group, `"latest"`))
	s.check(t)
}

func TestRedeliveryOfAnAbortedRecord(t *testing.T) {
	integration.Simulation(t)
	s := newScript(3)
	s.lagRefresh = time.Second
	group := reader{"group-0", s.topic(), true}
	s.add(abortFirstTransaction, isOperation)
	s.then("", isOperation, does(func(w *twin) { w.consume(group, handler{fates: []fate{succeed}}) }, "consume"))
	for partition := range s.topic().partitions {
		s.then(redeliverOne, isOperation, redeliverFirst(group, partition))
	}
	s.check(t)
}

func TestRestartEndsTheWaitOfACompactionPass(t *testing.T) {
	integration.Simulation(t)
	s := newScript(1)
	const write = `POST /v1/topic/orders/writes [{"idempotencyKey":"a","record":{"key":"k","value":1}}]`
	s.then("", isOperation, calls(write))
	s.then(compactOnce, isOperation, compact(s.generator))
	s.then(expire, isOperation, expireRecords(s.generator))
	s.then(restartOne, isChange, restartBroker(s.generator))
	s.then("", isOperation, s.writeTo("orders/messages?", []record{{Key: "k", Value: 2}, {Key: "k", Value: 3}}))
	s.then(compactOnce, isOperation, compact(s.generator))
	s.check(t)
}

func TestLossOutlastsScaling(t *testing.T) {
	integration.Simulation(t)
	for _, size := range []int{1, 4, 6} {
		t.Run(fmt.Sprint("to ", size), func(t *testing.T) {
			s := newScript(3)
			s.lagRefresh = time.Second
			group := reader{"group-0", s.topic(), true}
			records := []record{{Key: "k1", Value: 1}, {Key: "k2", Value: 2}, {Key: "k3", Value: 3}, {Key: "k4", Value: 4}}
			write := s.writeTo("orders/messages?", records)
			consume := does(func(w *twin) { w.consume(group, handler{fates: []fate{succeed}}) }, "consume")
			s.then("", isOperation, consume)
			s.then("", isOperation, write)
			s.then(expire, isOperation, expireRecords(s.generator))
			s.then("", isOperation, write)
			s.then("", isOperation, consume)
			s.then(scale, isChange, scaleTo(size))
			s.check(t)
		})
	}
}

func TestQueueTakesNoMarginForAJob(t *testing.T) {
	integration.Simulation(t)
	s := newScript(1)
	s.lagRefresh = time.Second
	s.then("", isOperation, calls(`PATCH /v1/topics/orders {"config":{"retainUnsettled":true,"keepKeyOrder":true}}`))
	s.then("", isOperation, calls(`PUT /v1/queues/queue-0 {"topics":["orders"],"from":"earliest","ordering":"key"}`))
	s.then("", isOperation, s.writeTo("orders/messages?", []record{{Key: "k1", Value: 1}, {Key: "k2", Value: 2}}))
	s.then("", isOperation, calls(`PATCH /v1/topics/orders {"partitions":4}`)) // later offsets wait for those jobs
	s.add(stopClients, isOperation)
	s.add(failOverTo(target{1, sameAge}, ""), isChange)
	s.check(t)
}

func TestLossCountsAMarkerThatNoSampleHasSeen(t *testing.T) {
	integration.Simulation(t)
	s := newScript(1)
	s.lagRefresh = time.Second
	orders := *s.topic()
	s.then("", isOperation, does(func(w *twin) {
		w.beginTransaction(orders, []record{{Value: 2}})
		w.endTransaction(true)
	}, "commit a transaction"))
	s.then("", isOperation, seek(reader{"group-0", s.topic(), true}, `"offset","offset":1`))
	s.then(restartOne, isChange, restartBroker(s.generator))
	s.then("", isOperation, s.writeTo("orders/messages?partition=0", []record{{Value: 3}, {Value: 4}}))
	s.then(expire, isOperation, expireRecords(s.generator))
	s.check(t)
}

func TestStandbyHasABacklogBehindAbortedRecords(t *testing.T) {
	integration.Simulation(t)
	s := newScript(1)
	orders := *s.topic()
	group := reader{"group-0", s.topic(), true}
	s.then("", isOperation, s.writeTo("orders/messages?partition=1", []record{{Value: 1}}))
	s.then("", isOperation, does(func(w *twin) { w.consume(group, handler{fates: []fate{succeed}}) }, "consume"))
	s.add(quietPoint, isQuietPoint)
	s.then("", isOperation, does(func(w *twin) {
		w.beginTransaction(orders, []record{{Value: 3}})
		w.endTransaction(false)
	}, "abort a transaction"))
	s.add(stopClients, isOperation)
	s.add(failOverTo(target{1, sameAge}, ""), isChange)
	s.check(t)
}

func TestIdempotencyKeyOutlastsDeleteRecords(t *testing.T) {
	integration.Simulation(t)
	for _, brokers := range []int{1, 3} {
		t.Run(fmt.Sprint(brokers, " brokers"), func(t *testing.T) {
			s := newScript(brokers)
			s.lagRefresh = time.Second
			writes := []step{
				callsWith([]string{"Idempotency-Key", "a"}, "POST /v1/topic/orders/messages?partition=0 1"),
				calls(`POST /v1/topic/orders/writes [{"idempotencyKey":"b","record":{"key":"k","value":2}}]`),
			}
			for _, write := range writes {
				s.then("", isOperation, write)
			}
			for partition := range s.topic().partitions {
				s.then(deleteSome, isOperation, deleteBefore("orders", partition, -1))
			}
			s.then(restartAll, isChange, restartAllBrokers(s.generator))
			for _, write := range writes {
				s.then("", isOperation, write)
			}
			s.check(t)
		})
	}
}

func TestConsumerStopsJustAfterARedeliveredRecord(t *testing.T) {
	integration.Simulation(t)
	s := newScript(1)
	s.lagRefresh = time.Second
	group := reader{"group-0", s.topic(), true}
	consume := does(func(w *twin) { w.consume(group, handler{fates: []fate{hang}}) }, "consume, and hang")
	s.then("", isOperation, consume)
	s.then("", isOperation, s.writeTo("orders/messages?partition=0", []record{{Value: 1}, {Value: 2}}))
	s.then(otherBatchSize, isChange, does(func(w *twin) { w.batchSize = 1 }, "read one record at a time"))
	s.then(redeliverOne, isOperation, calls(`POST /v1/groups/group-0/redeliver {"topic":"orders","partition":0,"offset":0}`))
	s.then("", isOperation, consume)
	s.check(t)
}

func TestFollowerMissesOnlyDeletedRecords(t *testing.T) {
	integration.Simulation(t)
	s := newScript(3)
	s.lagRefresh = time.Second
	write := s.writeTo("orders/messages?", []record{{Key: "k1", Value: 1}, {Key: "k2", Value: 2}, {Key: "k3", Value: 3}, {Key: "k4", Value: 4}})
	s.then("", isOperation, write)
	s.then(failOver, isChange, changesBrokers(func(w *twin, i int) { w.cluster.Kill(i) }, 0, "kill a broker"))
	s.then("", isOperation, write)
	s.then(compactOnce, isOperation, compact(s.generator))
	s.then(expire, isOperation, expireRecords(s.generator))
	s.add(quietPoint, isQuietPoint)
	s.then(compactOnce, isOperation, compact(s.generator))
	s.check(t)
}

func TestShortestLinkKeepsOffsetsAndNackedRecords(t *testing.T) {
	integration.Simulation(t)
	s := newScript(1)
	s.lagRefresh = time.Second
	group := reader{"group-0", s.topic(), true}
	s.groups = []reader{group}
	write := s.writeTo("orders/messages?partition=2", []record{{Value: 1}, {Value: 2}, {Value: 3}})
	s.then("", isOperation, write)
	s.then("", isOperation, does(func(w *twin) { w.consume(group, handler{fates: []fate{retrySoon}}) }, "consume, and nack"))
	s.then("", isOperation, write)
	s.addFailover(target{1, sameAge}, "")
	s.run(t)
}

func TestMirrorKeepsItsStartBeforeAnAbortedTransaction(t *testing.T) {
	integration.Simulation(t)
	s := newScript(1)
	s.lagRefresh = time.Second
	s.add(abortFirstTransaction, isOperation)
	s.then("", isOperation, does(func(w *twin) { w.consumeWithKafka("orders", handler{fates: []fate{hang}}) }, "join with Kafka"))
	s.addFailover(target{1, sameAge}, "groups: ['*']")
	s.run(t)
}

func TestRestoreKeepsTheBytesOfDeadJobs(t *testing.T) {
	integration.Simulation(t)
	s := newScript(1)
	s.lagRefresh = time.Second
	queue := reader{"queue-0", s.topic(), false}
	s.then("", isOperation, calls(`PUT /v1/queues/queue-0 {"topics":["orders"],"from":"earliest"}`))
	s.then("", isOperation, s.writeTo("orders/messages?partition=2", []record{{Value: 1}}))
	s.then("", isOperation, does(func(w *twin) { w.work(queue, handler{fates: []fate{die}}) }, "work, and fail"))
	s.addRestore()
	s.check(t)
}

func TestDeletedQueueLeavesNoSeries(t *testing.T) {
	integration.Simulation(t)
	s := newScript(1)
	s.lagRefresh = time.Second
	s.then("", isOperation, s.writeTo("orders/messages?", []record{{Key: "k", Value: 1}}))
	s.then(createTwice, isChange, does(func(w *twin) {
		w.change("PUT /v1/queues/queue-0", `{"topics":["orders"],"from":"latest"}`)
		w.change("DELETE /v1/queues/queue-0", "")
	}, "create and delete a queue"))
	s.check(t)
}

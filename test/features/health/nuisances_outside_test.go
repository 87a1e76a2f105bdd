//go:build integration

package health

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/logqueue"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/node"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
)

const year = 365 * 24 * time.Hour

// outsideNuisances returns the nuisances of the systems that brokers depend on.
func outsideNuisances() []nuisance {
	return slices.Concat(storeNuisances(), linkNuisances(), serviceNuisances(), []nuisance{
		clockIsAhead(), clockIsBehind(), producerHasWrongClock(), logOutputBlocks(), schedulesLoseTheirTopics(),
	})
}

// all passes if each of the checks does.
func all(checks ...check) check {
	return func(s *scene) error {
		for _, c := range checks {
			if err := c(s); err != nil {
				return err
			}
		}
		return nil
	}
}

// omits checks that an operator's request succeeds, and that its response lacks a text.
func omits(request, text string) check {
	return func(s *scene) error {
		r, err := send(s.operator, request, "")
		if err == nil && strings.Contains(r.Body, text) {
			return fmt.Errorf("%s still has %q: %s", request, text, r.Body)
		}
		return err
	}
}

// succeeds checks that a request gets a status of 2xx.
func succeeds(request, body string, header ...string) check {
	return func(s *scene) error {
		_, err := send(s.operator, request, body, header...)
		return err
	}
}

// unavailable checks that a request gets 503, and that its error has a text.
func unavailable(request, body, text string, header ...string) check {
	return func(s *scene) error {
		r, err := send(s.operator, request, body, header...)
		if r.Status != http.StatusServiceUnavailable {
			return fmt.Errorf("%s: want status 503, got %d: %v", request, r.Status, err)
		}
		return contains(request, r.Body, text)
	}
}

// insist starts clients that repeat a request, whatever its result, until they are killed.
func (s *scene) insist(clients int, request string, header ...string) *process {
	p := s.newProcess()
	for range clients {
		p.run(func() {
			for wait.Sleep(p.ctx, retryDelay) {
				_, _ = p.api.Try(request, "", header...)
			}
		})
	}
	return p
}

func clockIsAhead() nuisance {
	var broker int
	return nuisance{
		name: "clock-years-ahead", uses: []string{"clock"}, lasts: 30 * time.Second,
		start: func(s *scene) {
			broker = s.rng.IntN(s.Size())
			s.Machine(broker).SetClock(3 * year)
		},
		named: func(s *scene) error {
			if s.Size() == 1 { // it has no peer to compare with
				return contains("the log", s.Broker(0).Log(), "clock has jumped")
			}
			return shows("GET /v1/cluster", "ahead of the other brokers")(s)
		},
		cure:     func(s *scene) { s.Machine(broker).SetClock(0) },
		caughtUp: omits("GET /v1/cluster", "its clock is"),
	}
}

// clockIsBehind needs peers. A single broker must believe its clock, and rejects Kafka's records as too new.
func clockIsBehind() nuisance {
	const comparison = 20 * time.Second // until then, message.timestamp.after.max.ms follows the wrong clock
	var broker int
	return nuisance{
		name: "clock-hours-behind", brokers: 3, uses: []string{"clock"}, lasts: time.Minute,
		waits: map[string]time.Duration{kafkaProducer: comparison, kafkaTransactions: comparison},
		start: func(s *scene) {
			broker = s.rng.IntN(s.Size())
			s.Machine(broker).SetClock(-8 * time.Hour)
			time.Sleep(comparison) // the start of another nuisance may write over Kafka
		},
		named:    shows("GET /v1/cluster", "behind the other brokers"),
		cure:     func(s *scene) { s.Machine(broker).SetClock(0) },
		caughtUp: omits("GET /v1/cluster", "its clock is"),
	}
}

func producerHasWrongClock() nuisance {
	var p *process
	return nuisance{
		name: "wrong-timestamps", strict: true, lasts: 15 * time.Second,
		start: func(s *scene) {
			p = s.newProcess()
			producer, err := p.client(client.Config{}).Producer(client.ProducerConfig{})
			s.must(err)
			p.run(func() {
				for i := 0; wait.Sleep(p.ctx, time.Second/2); i++ {
					topic := []string{eventsTopic, tasksTopic, orderedTopic}[i%3]
					skew := []time.Duration{-20 * year, 70 * year}[i%2]
					_, _ = producer.Send(p.ctx, client.Record{Topic: topic, Value: []byte("1"), Timestamp: time.Now().Add(skew)})
				}
			})
		},
		named: func(*scene) error {
			ctx, cancel := context.WithTimeout(p.ctx, requestTimeout)
			defer cancel()
			record := &kgo.Record{Topic: eventsTopic, Value: []byte("1"), Timestamp: time.Now().Add(70 * year)}
			return contains("the error", fmt.Sprint(p.kafka().ProduceSync(ctx, record).FirstErr()), "INVALID_TIMESTAMP")
		},
		cure: func(*scene) { p.kill() },
	}
}

// logOutputBlocks stalls the reader of all brokers' logs. A clock that is slightly wrong makes one of them log.
func logOutputBlocks() nuisance {
	reader, pipe := io.Pipe()
	output := logqueue.New(pipe)
	return nuisance{
		name: "log-output-blocks", uses: []string{"clock"}, lasts: 20 * time.Second,
		setup: func(st *stage) {
			st.configure = append(st.configure, func(cfg *node.Config) { cfg.LogOutput = output })
			st.t.Cleanup(func() { reader.Close() })
			// The first line waits briefly. A broker might do so with a mutex held, which stops virtual time.
			fmt.Fprintln(output, "a line that nobody reads")
		},
		start: func(s *scene) { s.Machine(0).SetClock(time.Minute) },
		named: shows("GET /v1/cluster", "its log output is blocked"),
		cure: func(s *scene) {
			s.Machine(0).SetClock(0)
			reader.Close()
		},
		caughtUp: omits("GET /v1/cluster", "its log output"),
	}
}

// addWorker adds a producer of a topic and a worker of its queue to the bystanders. Poison jobs die at once.
func (s *scene) addWorker(queue, topic string) {
	api := s.bystanders.api
	work := func(_ context.Context, receive func(string)) error {
		jobs, err := receiveJobs(api, queue, topic)
		for _, job := range jobs {
			verdict := "ack?"
			if job.Value == "poison" {
				verdict = "nack?dead=true&"
			}
			if _, err := send(api, fmt.Sprintf("POST /v1/queues/%s/%sreceipt=%s", queue, verdict, job.Receipt), ""); err != nil {
				return err
			}
			receive(job.Value)
		}
		return err
	}
	s.guests = append(s.guests,
		bystander{name: topic + "-producer", topic: topic, produce: produceOverHTTP(api, topic)},
		bystander{name: queue, topic: topic, consume: work},
	)
}

type leasedJob struct{ Receipt, Value string }

func receiveJobs(api *nodetest.API, queue, topic string) (jobs []leasedJob, _ error) {
	r, err := send(api, fmt.Sprintf("POST /v1/queues/%s/receive?topic=%s&wait=20s&maxRecords=100", queue, topic), "")
	if r.Status != http.StatusOK {
		return nil, err
	}
	err = json.Unmarshal([]byte(r.Body), &jobs)
	return jobs, err
}

func schedulesLoseTheirTopics() nuisance {
	const topics, schedulesEach = 10, 10
	eachTopic := func(request func(topic string)) {
		for i := range topics {
			request(fmt.Sprint("reports-", i))
		}
	}
	create := func(s *scene) {
		eachTopic(func(topic string) { s.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":1}`, topic)) })
	}
	return nuisance{
		name: "schedules-without-topics", strict: true, lasts: 20 * time.Second,
		prepare: create,
		start: func(s *scene) {
			eachTopic(func(topic string) {
				for i := range schedulesEach {
					s.do(fmt.Sprintf("PUT /v1/schedules/%s-%d", topic, i), fmt.Sprintf(`{"topic":%q,"every":"10s","value":1}`, topic))
				}
				s.do("DELETE /v1/topics/"+topic, "")
			})
		},
		named:    shows("GET /v1/schedules/reports-0-0", `"error"`, "topic"),
		cure:     create,
		caughtUp: omits("GET /v1/schedules", `"error"`),
	}
}

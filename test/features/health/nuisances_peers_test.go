//go:build integration

package health

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/node"
)

// peerNuisances returns the nuisances of connections, and of the traffic between brokers.
func peerNuisances() []nuisance {
	return []nuisance{
		restartsWithSlowDNS(),
		dnsIsGone(),
		brokerDiesWithoutDNS(),
		streamIDsRunOut(),
		connectionsGoSilent(),
		burstThroughEveryBroker(),
		emptyBrokersAfterARecovery(),
	}
}

const usesDNS = "DNS"

// failover is the wait for a new leader, and for the clients to find it.
var failover = map[string]time.Duration{everyone: recoveryTime}

// listByName lists the brokers by name. The name server is healthy at first.
func (ns *nameServer) listByName(st *stage) {
	ns.isHealthy.Store(true)
	st.brokerName = ns.setup().Name
	st.configure = append(st.configure, ns.setup().Configure)
}

func (ns *nameServer) fail() {
	ns.isHealthy.Store(false)
	ns.isGone.Store(true)
}

func (ns *nameServer) repair(*scene) {
	ns.isHealthy.Store(true)
	ns.isGone.Store(false)
}

func restartsWithSlowDNS() nuisance {
	ns := new(nameServer)
	return nuisance{
		name:    "restarts-with-slow-dns",
		brokers: 3,
		uses:    []string{usesDNS, usesQuorum, usesRestart},
		setup:   ns.listByName,
		start: func(s *scene) {
			ns.isHealthy.Store(false)
			for _, broker := range []int{1, 2} {
				s.Start(broker)
				s.progress.awaitTime(time.Now().Add(20 * time.Second))
			}
		},
		waits: failover,
		cure: func(s *scene) {
			s.AwaitReady()
			ns.repair(s)
		},
	}
}

// dnsIsGone affects nobody, because brokers that are connected need no lookup.
func dnsIsGone() nuisance {
	ns := new(nameServer)
	return nuisance{
		name:    "dns-is-gone",
		brokers: 3,
		uses:    []string{usesDNS, usesQuorum},
		setup:   ns.listByName,
		prepare: func(*scene) { ns.fail() }, // before any request has been forwarded
		start:   func(*scene) {},
		strict:  true,
		cure:    ns.repair,
	}
}

func brokerDiesWithoutDNS() nuisance {
	ns := new(nameServer)
	return nuisance{
		name:    "broker-dies-without-dns",
		brokers: 3,
		uses:    []string{usesDNS, usesQuorum, usesRestart},
		setup:   ns.listByName,
		start: func(s *scene) {
			ns.fail()
			s.Kill(victim)
		},
		waits: failover,
		named: shows("GET /v1/cluster", "lookup broker-1.test: i/o timeout"),
		cure: func(s *scene) {
			ns.repair(s)
			s.Start(victim)
			s.AwaitReady()
		},
	}
}

// streamIDsRunOut has a worker at each broker, which receives and acknowledges its jobs singly. Each of
// those requests can be a call to a peer, and takes one of the few stream ids of an HTTP/2 connection.
func streamIDsRunOut() nuisance {
	const streamIDs, jobsPerBroker = 15, 100
	var unsent []string
	return nuisance{
		name:    "stream-ids-run-out",
		brokers: 3,
		setup: func(st *stage) {
			st.configure = append(st.configure, func(cfg *node.Config) { cfg.PeerStreamIDs = streamIDs })
		},
		start: func(s *scene) {
			unsent = s.unsentCalls()
			jobs := jobsPerBroker
			if !s.isAlone {
				jobs = streamIDs // cheaper, and with the bystanders' calls still more than a connection lasts
			}
			for broker := range s.Size() {
				s.runJobsSingly(broker, jobs)
			}
		},
		strict: true,
		caughtUp: func(s *scene) error {
			if !s.isAlone { // the other nuisance may have stopped a broker
				return nil
			}
			if now := s.unsentCalls(); !slices.Equal(now, unsent) { // the brokers' retries hide them from clients
				return fmt.Errorf("calls found no connection: %q, and before the load %q", now, unsent)
			}
			// The load must have used up the ids of each kind of connection several times.
			for _, b := range s.Running() {
				forwards := b.Metric(`skein_peer_calls_total{call="forward",result="ok"}`)
				calls := b.Metric(`skein_peer_calls_total{call="queues/lease",result="ok"}`)
				calls += b.Metric(`skein_peer_calls_total{call="queues/settle",result="ok"}`)
				const peers, ends = 2, 2
				if min(forwards, calls) < peers*ends*streamIDs {
					return fmt.Errorf("broker %d has made only %v forwards and %v calls", b.Ordinal(), forwards, calls)
				}
			}
			return nil
		},
	}
}

func (s *scene) runJobsSingly(broker, jobs int) {
	name := fmt.Sprint("singly-", broker)
	s.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, name, sharedPartitions))
	p := s.newProcess()
	api := p.api.At(s.URL(broker))
	produce := produceOverHTTP(api, name)
	work := workOverHTTP(api, name, name)
	p.run(func() {
		for n := 0; n < jobs && wait.Sleep(p.ctx, 50*time.Millisecond); n++ {
			err := errors.Join(produce(p.ctx, fmt.Sprint(n), "1"), work(p.ctx, func(string) {}))
			if err != nil && s.isAlone && p.ctx.Err() == nil {
				s.t.Errorf("job %d at broker %d: %v", n, broker, err)
				return
			}
		}
	})
}

// connectionsGoSilent are those of one Go client, as when a gateway loses its state. New ones work, so
// the client needs no cure.
func connectionsGoSilent() nuisance {
	const topic = "silenced"
	var finished atomic.Int32
	return nuisance{
		name: "connections-go-silent",
		start: func(s *scene) {
			var gateway atomic.Pointer[process]
			app := s.newProcess()
			gateway.Store(app)
			c := app.client(client.Config{DialContext: func(ctx context.Context, network, addr string) (net.Conn, error) {
				return gateway.Load().dial(ctx, network, addr)
			}})
			s.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, topic, sharedPartitions))
			app.run(func() {
				_ = c.Work(app.ctx, client.WorkConfig{Queue: topic, Topic: topic}, func(context.Context, *client.Job) error {
					finished.Add(1)
					return nil
				})
			})
			enqueue := func() {
				job := client.Record{Topic: topic, Value: []byte("1")}
				for app.ctx.Err() == nil {
					if _, err := c.Enqueue(app.ctx, job, client.EnqueueOptions{IdempotencyKey: fmt.Sprint(finished.Load())}); err == nil {
						return
					}
					time.Sleep(retryDelay)
				}
			}
			app.run(enqueue)
			s.expect("the first job", atLeast(1, "jobs have run", &finished))
			time.Sleep(time.Second) // the ack arrives

			gateway.Store(s.newProcess())
			for broker := range s.Size() {
				s.Network.Cut(app.host, s.Host(broker))
			}
			app.run(enqueue)
		},
		caughtUp: atLeast(2, "jobs have run", &finished),
	}
}

// burstThroughEveryBroker fills each memory budget with writes for other leaders, as behind a load balancer.
func burstThroughEveryBroker() nuisance {
	const (
		topic           = "burst"
		writeBytes      = 64 << 10
		writesPerBroker = 100
	)
	return nuisance{
		name:  "burst-through-every-broker",
		flags: []string{"--memory-budget=4MiB", "--max-request-bytes=4MiB"},
		uses:  []string{usesDisk, usesQuorum},
		start: func(s *scene) {
			s.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, topic, sharedPartitions))
			for broker := range s.Size() {
				s.Slow(broker, 5*time.Millisecond) // so that writes pile up in virtual time
			}
			api := s.newProcess().api
			failures := make([]error, writesPerBroker*s.Size())
			var writers sync.WaitGroup
			for i := range failures {
				request := fmt.Sprintf("POST /v1/topic/%s/messages?partitionKey=%d", topic, i)
				writers.Go(func() {
					_, failures[i] = send(api, request, noise()[i*512:][:writeBytes], "Content-Type", "application/octet-stream")
				})
			}
			writers.Wait()
			failures = slices.DeleteFunc(failures, func(err error) bool { return err == nil })
			if len(failures) > 0 && s.isAlone {
				s.t.Errorf("%d writes of the burst have failed, the first with: %v", len(failures), failures[0])
			}
		},
	}
}

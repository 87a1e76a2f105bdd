//go:build integration

package health

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// leakLimit replaces the default of max-connections and max-streams, which would take long to reach.
const leakLimit = 100

// leakNuisances are clients that open something for each request, and never close it. With
// authentication, their principal has a share instead: see test/faults/tenants.
func leakNuisances() []nuisance {
	const quietFeed = "GET /v1/topic/" + ticksTopic + "/stream?key=none"
	fewConnections := fmt.Sprint("--max-connections=", leakLimit)
	return []nuisance{
		leak("leaked-connections", fewConnections, "503", describesTopic, func(o *offender, broker int) error {
			return o.leakRequest(broker, "GET /v1/topics/"+eventsTopic)
		}),
		leak("leaked-busy-connections", fewConnections, "503", describesTopic, func(o *offender, broker int) error {
			return o.leakRequest(broker, quietFeed)
		}),
		leak("leaked-feeds", fmt.Sprint("--max-streams=", leakLimit), "429", opensFeed, func(o *offender, broker int) error {
			return o.leakRequest(broker, quietFeed)
		}),
		leak("leaked-kafka-connections", fewConnections, errDisconnected.Error(), pingsKafka, (*offender).leakKafkaConnection),
		leakedFetchSessions(),
	}
}

// leak opens 50 a second at each broker. At the limit, the offender gets an error with the given text.
func leak(name, flag, text string, use func(*process, int) error, open func(o *offender, broker int) error) nuisance {
	o := new(offender)
	return nuisance{
		name:  name,
		flags: []string{flag},
		uses:  []string{usesAccounts},
		start: func(s *scene) {
			o.launch(s)
			o.repeat(s.Size(), 20*time.Millisecond, func(broker, _ int) error { return open(o, broker) })
		},
		named: allOf(o.got(text), admitsNewcomers(use)),
		cure:  o.stop,
	}
}

// leakRequest reads the head of a response, and leaves its connection open.
func (o *offender) leakRequest(broker int, request string) error {
	conn, err := o.dial(o.ctx, "tcp", o.s.clientAddr(broker))
	if err != nil {
		return err
	}
	_, _ = conn.Write(httpHead(request)) // the read notices a failure too
	response, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err == nil && response.StatusCode != http.StatusOK {
		err = errors.New(response.Status)
	}
	if err != nil {
		conn.Close()
	}
	return err
}

func (o *offender) leakKafkaConnection(broker int) error {
	conn, err := o.dial(o.ctx, "tcp", o.s.kafkaAddr(broker))
	if err != nil {
		return err
	}
	_, _ = conn.Write(kafkaFrame(&kmsg.ApiVersionsRequest{})) // the read notices a failure too
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		conn.Close()
		return errDisconnected
	}
	return nil
}

func opensFeed(p *process, broker int) error {
	return (&offender{process: p}).leakRequest(broker, "GET /v1/topic/"+eventsTopic+"/stream")
}

func pingsKafka(p *process, broker int) error {
	return (&offender{process: p}).leakKafkaConnection(broker)
}

// leakedFetchSessions is a crash loop of Kafka consumers, whose sessions outlive them. Share consumers
// keep theirs in the same memory.
func leakedFetchSessions() nuisance {
	const name = "leaked-fetch-sessions"
	errNoSession := errors.New("no fetch session")
	o := new(offender)
	openSessions := func(broker *kgo.Broker, partitions int) error {
		for {
			request := fetchOf(name, partitions)
			response, err := request.RequestWith(o.ctx, broker)
			if err != nil || response.SessionID == 0 {
				return err
			}
		}
	}
	return nuisance{
		name:  name,
		flags: []string{"--memory-budget=16MiB"},
		start: func(s *scene) {
			o.launch(s)
			c := o.kafka(kgo.MaxVersions(fetchByName()))
			o.repeat(s.Size(), 10*time.Second, func(broker, _ int) error {
				for _, partitions := range []int{1000, 100, 10, 1} {
					if err := openSessions(c.Broker(broker), partitions); err != nil {
						return err
					}
				}
				return errNoSession
			})
		},
		named: allOf(o.got(errNoSession.Error()), admitsNewcomers(opensShareSession)),
		cure:  o.stop,
	}
}

func opensShareSession(p *process, broker int) error {
	ctx, cancel := context.WithTimeout(p.ctx, patience)
	defer cancel()
	request := kmsg.ShareFetchRequest{GroupID: new("newcomers"), MemberID: &p.host}
	response, err := request.RequestWith(ctx, p.kafka().Broker(broker))
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.ErrorCode)
}

// fetchByName limits Fetch to a version without topic ids.
func fetchByName() *kversion.Versions {
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(int16(kmsg.Fetch), 11)
	return versions
}

//go:build integration

package health

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// clientNuisances returns the nuisances that a client causes.
func clientNuisances() []nuisance {
	return slices.Concat(stalledClientNuisances(), leakNuisances(), groupNuisances(), busyClientNuisances())
}

// An offender is the faulty program of one row. It is cured by being killed.
type offender struct {
	*process

	mu     sync.Mutex
	errors map[string]bool // that its requests have got
}

func (o *offender) launch(s *scene) {
	o.process = s.newProcess()
	o.errors = map[string]bool{}
}

func (o *offender) stop(*scene) { o.kill() }

func (o *offender) note(err error) {
	if err == nil || o.ctx.Err() != nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.errors[err.Error()] = true
}

// got checks that one of its errors has the text. That also shows that it has reached its limit.
func (o *offender) got(text string) check {
	return func(*scene) error {
		o.mu.Lock()
		defer o.mu.Unlock()
		return contains("the client's errors", fmt.Sprint(o.errors), text)
	}
}

// repeat runs an attempt in so many loops, with a pause after each.
func (o *offender) repeat(loops int, pause time.Duration, attempt func(loop, turn int) error) {
	for loop := range loops {
		o.run(func() {
			for turn := 0; o.ctx.Err() == nil; turn++ {
				o.note(attempt(loop, turn))
				wait.Sleep(o.ctx, pause)
			}
		})
	}
}

// request sends a request to the next broker.
func (o *offender) request(request, body string, header ...string) error {
	_, err := send(o.api, request, body, header...)
	return err
}

var errDisconnected = errors.New("the broker has closed the connection")

// sendAndWait writes to a new connection, and returns when that has ended.
func (o *offender) sendAndWait(addr string, text []byte) error {
	conn, err := o.dial(o.ctx, "tcp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(o.ctx, func() { conn.Close() })()
	_, _ = conn.Write(text) // the read notices a failure too
	_, _ = io.Copy(io.Discard, conn)
	return errDisconnected
}

func httpHead(request string, headers ...string) []byte {
	head := request + " HTTP/1.1\r\nHost: localhost\r\n"
	for _, header := range headers {
		head += header + "\r\n"
	}
	return []byte(head + "\r\n")
}

func (s *scene) clientAddr(broker int) string { return s.URL(broker % s.Size())[len("http://"):] }
func (s *scene) kafkaAddr(broker int) string  { return s.Broker(broker % s.Size()).KafkaAddr }

func (s *scene) createTopicOf(name string, partitions int) {
	s.do("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":%d}`, name, partitions))
}

func allOf(checks ...check) check {
	return func(s *scene) error {
		for _, c := range checks {
			if err := c(s); err != nil {
				return err
			}
		}
		return nil
	}
}

// admitsNewcomers checks that new processes can use each broker at their first attempt. The bystanders
// cannot show that, because they got their connections and slots before the nuisance began.
func admitsNewcomers(use func(p *process, broker int) error) check {
	return func(s *scene) (err error) {
		brokers := s.Running() // another nuisance may have killed one
		for i := 0; i < 3*len(brokers) && err == nil; i++ {
			p := s.newProcess()
			defer p.kill() // only at the end, or the next one would get its place
			err = use(p, brokers[i%len(brokers)].Ordinal())
		}
		if err != nil {
			return fmt.Errorf("a new client: %w", err)
		}
		return nil
	}
}

// at returns a client of one broker.
func (p *process) at(broker int) *nodetest.API { return p.api.At(p.s.URL(broker)) }

func describesTopic(p *process, broker int) error {
	_, err := send(p.at(broker), "GET /v1/topics/"+eventsTopic, "")
	return err
}

package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/skeinmq/skein/client"
)

// Library is the Go client library: it batches by itself and goes straight to the leaders.
const Library = "client"

// libraryConn is a producer of the client library, with connections of its own. The keys that it sends are its own, as those of
// any connection.
type libraryConn struct {
	p        *Producer
	client   *client.Client
	producer *client.Producer
	slots    chan struct{} // of records without an answer
}

func newLibrary(p *Producer) (sender, error) {
	c, err := newClient(p.cfg.Addrs, p.cfg.Credentials)
	if err != nil {
		return nil, err
	}
	producer, err := c.Producer(client.ProducerConfig{Timeout: requestTimeout, MaxBuffered: 256 << 20})
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return &libraryConn{p: p, client: c, producer: producer, slots: make(chan struct{}, max(1, p.cfg.InFlight/p.cfg.Connections))}, nil
}

// close gives up what is not answered: run has waited for it.
func (c *libraryConn) close() {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_ = c.producer.Close(ended)
	_ = c.client.Close()
}

func (c *libraryConn) run(ctx context.Context, s *source) error {
	var value, name []byte
	for s.pause(ctx) {
		select {
		case c.slots <- struct{}{}:
		case <-ctx.Done():
			return c.drain()
		}
		if s.claim(1) == 0 {
			break
		}
		index, key := s.pick()
		due := s.next(time.Now())
		value = s.record(value[:0], index, due)
		record := client.Record{Topic: c.p.cfg.Topic, Value: value}
		if key != "" {
			name = append(name[:0], key...)
			record.Key = name
		}
		err := c.producer.SendAsync(ctx, record, func(_ client.Receipt, err error) { c.answered(due, err) })
		if err != nil {
			<-c.slots
			if ctx.Err() != nil {
				break // the time is up before it went, which is no failure
			}
			c.p.lost(1, libraryKind(err))
		}
	}
	return c.drain()
}

// drain waits for the answers to all that was sent.
func (c *libraryConn) drain() error {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout+time.Second)
	defer cancel()
	return c.producer.Flush(ctx)
}

func (c *libraryConn) answered(due time.Time, err error) {
	<-c.slots
	if err != nil {
		c.p.lost(1, libraryKind(err))
		return
	}
	c.p.answered(due, 1)
}

// libraryKind is what went wrong, without what differs from record to record.
func libraryKind(err error) string {
	var refusal *client.Error
	switch {
	case errors.As(err, &refusal):
		return fmt.Sprintf("status %d: %s", refusal.Status, refusal.Detail)
	case errors.Is(err, client.ErrOutcomeUnknown):
		return "no answer in time"
	}
	return "not written"
}

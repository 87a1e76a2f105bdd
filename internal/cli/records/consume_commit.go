package records

import (
	"context"
	"errors"
	"sync"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/cli/command"
)

// committer commits printed records while others are printed: one request after the other, each for all that was printed
// meanwhile.
type committer struct {
	k    *client.Consumer
	env  *command.Env
	wake chan struct{} // holds one element while there is something to do
	done chan struct{} // closed when the goroutine has ended
	lost error         // the final error of the last commit; read after done

	mu     sync.Mutex
	last   map[client.TopicPartition]*client.Record // under mu: printed and not committed, the last of each partition
	again  []*client.Record                         // under mu: likewise, those that were delivered again
	busy   bool                                     // under mu: a commit is under way
	idle   chan struct{}                            // under mu: closed when it and all that waits are done; nil: nobody waits
	closed bool                                     // under mu
}

func newCommitter(k *client.Consumer, env *command.Env) *committer {
	c := &committer{k: k, env: env, wake: make(chan struct{}, 1), done: make(chan struct{}), last: map[client.TopicPartition]*client.Record{}}
	go c.run()
	return c
}

// add is told of records that were printed.
func (c *committer) add(records []*client.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range records {
		if r.Deliveries > 1 {
			c.again = append(c.again, r)
		} else {
			c.last[client.TopicPartition{Topic: r.Topic, Partition: r.Partition}] = r
		}
	}
	c.signal()
}

func (c *committer) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// take takes what is to be committed.
func (c *committer) take() (list []*client.Record, end bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	list = c.again
	for _, r := range c.last {
		list = append(list, r)
	}
	clear(c.last)
	c.again = nil
	if c.busy = len(list) > 0; !c.busy && c.idle != nil {
		close(c.idle)
		c.idle = nil
	}
	return list, c.closed
}

// run commits until close. A commit under way is bounded, so that a broker that is away does not hold up the end for long.
func (c *committer) run() {
	defer close(c.done)
	for range c.wake {
		for {
			list, end := c.take()
			if end {
				c.putBack(list)
				return
			}
			if len(list) == 0 {
				break
			}
			ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
			err := c.k.Commit(ctx, list...)
			cancel()
			c.lost = nil
			switch {
			case err == nil:
			case errors.Is(err, client.ErrClosed):
				c.lost = err
			case errors.Is(err, client.ErrNotWritten) && !errors.Is(err, client.ErrUnavailable):
				c.lost = err
				c.env.Notef("Some printed records will be redelivered: %s", command.FirstLine(plain(err)))
			default:
				c.putBack(list) // for the next commit, with what is printed until then
				c.env.Notef("Printed records are not committed yet: %s", command.FirstLine(plain(err)))
			}
			if err != nil {
				break
			}
		}
	}
}

// putBack keeps records that are not committed, but for those that later ones stand for.
func (c *committer) putBack(list []*client.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy = false
	for _, r := range list {
		at := client.TopicPartition{Topic: r.Topic, Partition: r.Partition}
		if r.Deliveries > 1 {
			c.again = append(c.again, r)
		} else if c.last[at] == nil {
			c.last[at] = r
		}
	}
	if c.idle != nil {
		close(c.idle)
		c.idle = nil
	}
}

// settle waits until what was added is committed, or a commit has failed.
func (c *committer) settle(ctx context.Context) {
	c.mu.Lock()
	if !c.busy && len(c.last)+len(c.again) == 0 {
		c.mu.Unlock()
		return
	}
	if c.idle == nil {
		c.idle = make(chan struct{})
	}
	idle := c.idle
	c.signal()
	c.mu.Unlock()
	select {
	case <-idle:
	case <-ctx.Done():
	}
}

// close ends the goroutine and commits the rest.
func (c *committer) close(ctx context.Context) error {
	c.mu.Lock()
	c.closed = true
	c.signal()
	c.mu.Unlock()
	<-c.done
	list, _ := c.take()
	if len(list) == 0 {
		return c.lost
	}
	return c.k.Commit(ctx, list...)
}

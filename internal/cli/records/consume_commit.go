package records

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/cli/command"
)

// committer commits printed records in the background, so that printing need not wait. It has one
// commit in flight, and the next covers everything printed meanwhile.
type committer struct {
	k    *client.Consumer
	env  *command.Env
	wake chan struct{} // signaled when there is work
	done chan struct{} // closed when run returns
	lost error         // the permanent error of the last commit; read after done

	mu          sync.Mutex
	last        map[client.TopicPartition]*client.Record // the last printed, uncommitted record of each partition
	redelivered []*client.Record                         // printed redeliveries, which are committed individually
	busy        bool                                     // a commit is in flight
	idle        chan struct{}                            // closed when all is committed or a commit fails; nil if nobody waits
	closed      bool
}

func newCommitter(k *client.Consumer, env *command.Env) *committer {
	c := &committer{k: k, env: env, wake: make(chan struct{}, 1), done: make(chan struct{}), last: map[client.TopicPartition]*client.Record{}}
	go c.run()
	return c
}

// add schedules printed records for a commit.
func (c *committer) add(records []*client.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range records {
		if r.Deliveries > 1 {
			c.redelivered = append(c.redelivered, r)
		} else {
			c.last[client.TopicPartition{Topic: r.Topic, Partition: r.Partition}] = r
		}
	}
	wait.Signal(c.wake)
}

// take removes and returns the records to commit, and reports whether the committer is closed.
func (c *committer) take() (list []*client.Record, end bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	list = slices.AppendSeq(c.redelivered, maps.Values(c.last))
	clear(c.last)
	c.redelivered = nil
	if c.busy = len(list) > 0; !c.busy && c.idle != nil {
		close(c.idle)
		c.idle = nil
	}
	return list, c.closed
}

// run commits until close. Each commit has a timeout, so that an unreachable broker cannot delay
// the exit for long.
func (c *committer) run() {
	defer close(c.done)
	for range c.wake {
		for {
			list, end := c.take()
			if end {
				c.requeue(list)
				return
			}
			if len(list) == 0 {
				break
			}
			ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
			err := c.k.Commit(ctx, list...)
			cancel()
			earlier := c.lost
			c.lost = nil
			switch {
			case err == nil:
			case errors.Is(err, client.ErrClosed):
				c.lost = err
			case !errors.Is(err, client.ErrUnavailable) && !errors.Is(err, context.DeadlineExceeded): // final
				c.lost = firstCause(earlier, err)
				c.env.Notef("Some printed records may be redelivered: %s", command.FirstLine(command.ConvertError(err)))
			default:
				c.requeue(list) // retried with the next commit
				c.env.Notef("Printed records are not committed yet: %s", command.FirstLine(command.ConvertError(err)))
			}
			if err != nil {
				break
			}
		}
	}
}

// requeue takes back uncommitted records, except those that a later record of their partition
// covers.
func (c *committer) requeue(list []*client.Record) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.busy = false
	for _, r := range list {
		at := client.TopicPartition{Topic: r.Topic, Partition: r.Partition}
		if r.Deliveries > 1 {
			c.redelivered = append(c.redelivered, r)
		} else if c.last[at] == nil {
			c.last[at] = r
		}
	}
	if c.idle != nil {
		close(c.idle)
		c.idle = nil
	}
}

// settle waits until all added records are committed or a commit has failed.
func (c *committer) settle(ctx context.Context) {
	c.mu.Lock()
	if !c.busy && len(c.last)+len(c.redelivered) == 0 {
		c.mu.Unlock()
		return
	}
	if c.idle == nil {
		c.idle = make(chan struct{})
	}
	idle := c.idle
	wait.Signal(c.wake)
	c.mu.Unlock()
	select {
	case <-idle:
	case <-ctx.Done():
	}
}

// close stops the goroutine and commits the remaining records.
func (c *committer) close(ctx context.Context) error {
	c.mu.Lock()
	c.closed = true
	wait.Signal(c.wake)
	c.mu.Unlock()
	<-c.done
	list, _ := c.take()
	if len(list) == 0 {
		return c.lost
	}
	return firstCause(c.lost, c.k.Commit(ctx, list...))
}

// firstCause returns the result of a commit. A rejected commit revokes the records after it, so if the
// previous commit failed too, its error is the one that names the cause.
func firstCause(previous, err error) error {
	if previous != nil && errors.Is(err, client.ErrNotWritten) {
		return previous
	}
	return err
}

//go:build cluster

package upgrade

import (
	"fmt"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// level9Load fills a queue with the ordering "latest" in each step, and runs its jobs in the next one.
type level9Load struct {
	c     *harness.Cluster
	steps int
	last  latestQueue // its jobs have not run yet
}

func startLevel9Load(t *testing.T, c *harness.Cluster) *level9Load {
	l := &level9Load{c: c}
	l.fill(t, c.Broker(0))
	return l
}

func (l *level9Load) fill(t *testing.T, b *harness.Broker) {
	l.last = latestQueue(fmt.Sprint("newest-", l.steps))
	l.last.write(t, b)
	l.steps++
}

func (l *level9Load) step(t *testing.T, b *harness.Broker) {
	l.last.check(t, b)
	l.fill(t, b)
}

func (l *level9Load) finish(t *testing.T) {
	l.last.check(t, l.c.Broker(0))
}

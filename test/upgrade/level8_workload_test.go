//go:build cluster

package upgrade

import (
	"fmt"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// level8Load grows a topic with keepKeyOrder in each step, and runs its jobs in the next one. So each
// release grows topics beside the other, and keeps the order across the other's boundaries.
type level8Load struct {
	c     *harness.Cluster
	steps int
	last  growth // its jobs have not run yet
}

func startLevel8Load(t *testing.T, c *harness.Cluster) *level8Load {
	l := &level8Load{c: c}
	l.grow(t, c.Broker(0))
	return l
}

func (l *level8Load) grow(t *testing.T, b *harness.Broker) {
	l.last = growth{topic: fmt.Sprint("growing-", l.steps), queue: fmt.Sprint("ordered-", l.steps)}
	l.last.write(t, b)
	l.steps++
}

func (l *level8Load) step(t *testing.T, b *harness.Broker) {
	l.last.check(t, b)
	l.grow(t, b)
}

func (l *level8Load) finish(t *testing.T) {
	l.last.check(t, l.c.Broker(0))
}

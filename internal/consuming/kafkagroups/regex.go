package kafkagroups

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/pattern"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	matchTimeout   = time.Second // for all topics
	matchLifetime  = time.Second
	maxCachedBytes = 4 << 20
)

// regexCache matches regular expressions against the names of all topics. The members of a group
// tend to have the same one, so they share a result for matchLifetime.
type regexCache struct {
	list    func() []topology.Topic
	running *fair.Pool // compilations and matches; see newMatchPool

	mu      sync.Mutex
	listed  time.Time
	names   []string            // sorted
	matches map[string][]string // of names
	bytes   int                 // of matches
}

// newMatchPool admits a match for every other processor, and at least 5.
func newMatchPool() *fair.Pool {
	return fair.NewPool("kafka_pattern_matches", int64(max(5, runtime.GOMAXPROCS(0)/2)))
}

// current returns the names of all topics, and the results for them. c.mu guards the map.
func (c *regexCache) current(regex string) (names []string, matches map[string][]string, matched []string, cached bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.listed) >= matchLifetime {
		c.listed, c.names, c.matches, c.bytes = time.Now(), nil, map[string][]string{}, 0
		for _, t := range c.list() {
			if !t.Import.IsRetired() {
				c.names = append(c.names, t.Name)
			}
		}
	}
	matched, cached = c.matches[regex]
	return c.names, c.matches, matched, cached
}

// match returns the sorted names that match in full. The caller must not modify them.
func (c *regexCache) match(ctx context.Context, principal, regex string) ([]string, error) {
	if _, _, matched, cached := c.current(regex); cached {
		return matched, nil
	}
	if err := c.running.Wait(ctx, principal, 1, 2*matchTimeout); err != nil {
		// Consumers retry a heartbeat after a coordinator error, but not after that of ErrBusy.
		return nil, fmt.Errorf("%w: %v", topology.ErrUnavailable, err)
	}
	defer c.running.Release(principal, 1)
	names, matches, matched, cached := c.current(regex) // another member may have matched meanwhile
	if cached {
		return matched, nil
	}

	re, err := pattern.Compile(regex)
	if err != nil {
		return nil, fmt.Errorf("%w: %v", core.ErrInvalidRegex, err)
	}
	ctx, cancel := context.WithTimeout(ctx, matchTimeout)
	defer cancel()
	for _, name := range names {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("%w: matching the regular expression took more than %v", topology.ErrUnavailable, matchTimeout)
		}
		if re.MatchString(name) {
			matched = append(matched, name)
		}
	}
	// The offsets topic cannot be fetched, so ".*" must not match it.
	if name := topology.GroupsTopic.Name; strings.Contains(regex, name) && re.MatchString(name) {
		matched = append(matched, name)
		slices.Sort(matched)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes += 64 + len(regex) + 16*cap(matched); c.bytes <= maxCachedBytes {
		matches[regex] = matched
	}
	return matched, nil
}

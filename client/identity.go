package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sync"
)

const (
	headerClusterID = "Skein-Cluster-Id"
	headerTopicID   = "Skein-Topic-Id"

	reasonClusterMismatch = "cluster-mismatch"
	reasonTopicChanged    = "topic-changed"

	brokersPath = "/v1/brokers"

	// maxObservedTopics bounds the ids that are kept only for a warning. No cluster has more topics.
	maxObservedTopics = 20_000
)

var uuidPattern = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)

// identity records which cluster and topics the client's addresses and names stand for.
//
//  1. The cluster id is pinned from Config.ClusterID or the first configured server that reports
//     one. An advertised address never pins it: behind a port forward it may lead elsewhere.
//  2. Every later request carries the id, and a broker of another cluster rejects it unprocessed.
//     Checking once per connection would miss a backend that changes behind a proxy.
type identity struct {
	mu      sync.Mutex
	cluster string            // "" until pinned; never changes afterwards
	topics  map[string]string // name -> latest id, or the first id with Config.PinTopics
}

// ClusterID returns the ID of the cluster that the client is pinned to, or "" if it is not known
// yet. See [Config.ClusterID].
func (c *Client) ClusterID() string {
	c.identity.mu.Lock()
	defer c.identity.mu.Unlock()
	return c.identity.cluster
}

// mismatchError reports that a request was not processed because addr is in another cluster.
type mismatchError struct{ addr, got, want string }

func (e *mismatchError) Error() string {
	return fmt.Sprintf("client: %v: %s belongs to cluster %s, not %s", ErrClusterMismatch, e.addr, e.got, e.want)
}

func (e *mismatchError) Is(target error) bool {
	return target == ErrClusterMismatch || target == ErrNotWritten
}

// retryable turns a cluster mismatch at one address into an unreachable broker, for use when the
// pinned cluster may still be reachable at another. Other errors are returned unchanged.
func retryable(r *call, err error) error {
	var m *mismatchError
	if !errors.As(err, &m) {
		return err
	}
	return &transportError{op: r.String(), addr: m.addr, err: fmt.Errorf("the address belongs to cluster %s, not %s", m.got, m.want)}
}

// exchangeVerified is exchange with the checks described at identity.
func (c *Client) exchangeVerified(ctx context.Context, addr string, r *call) (*response, error) {
	id := &c.identity
	discovering := r.path == brokersPath
	res, err := c.exchange(ctx, addr, r)
	got := responseHeader(res, err).Get(headerClusterID)
	if reasonOf(err) == reasonClusterMismatch {
		return nil, &mismatchError{addr, got, c.ClusterID()}
	}

	configured := slices.Contains(c.endpoints.seeds, addr)
	id.mu.Lock()
	defer id.mu.Unlock()
	if configured {
		id.cluster = cmp.Or(id.cluster, got)
	}
	switch {
	case got == id.cluster:
	case got == "" || id.cluster == "":
		if discovering && err == nil && !configured {
			return nil, &transportError{op: r.String(), addr: addr, err: errors.New("cannot verify the broker's cluster")}
		}
	case discovering:
		return nil, &mismatchError{addr, got, id.cluster}
	default:
		// The request left before a concurrent one pinned another cluster.
		return nil, &transportError{
			op: r.String(), addr: addr, sent: true,
			err: fmt.Errorf("the response is from cluster %s, not %s", got, id.cluster),
		}
	}
	return res, err
}

// observeTopic records a topic's id. A changed id is an error with Config.PinTopics, and otherwise a
// warning that is logged even without Config.Logger.
func (c *Client) observeTopic(name, id string) error {
	c.identity.mu.Lock()
	old := c.identity.topics[name]
	if !c.cfg.PinTopics && len(c.identity.topics) > maxObservedTopics {
		clear(c.identity.topics)
	}
	if old == "" || !c.cfg.PinTopics {
		c.identity.topics[name] = id
	}
	c.identity.mu.Unlock()
	switch {
	case old == "" || old == id:
		return nil
	case c.cfg.PinTopics:
		return topicChanged(name)
	}
	c.importantLog().Warn("topic was deleted and re-created", "topic", name, "oldId", old, "newId", id)
	return nil
}

// pinnedTopic returns the id that Config.PinTopics has pinned for a topic, or "".
func (c *Client) pinnedTopic(name string) string {
	if !c.cfg.PinTopics {
		return ""
	}
	c.identity.mu.Lock()
	defer c.identity.mu.Unlock()
	return c.identity.topics[name]
}

func topicChanged(name string) error {
	return fmt.Errorf("client: %w %q: %w", ErrUnknownTopic, name, ErrTopicChanged)
}

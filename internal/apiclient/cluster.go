package apiclient

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
)

// Ready returns nil if the contacted broker passes its readiness probe.
func (c *Client) Ready(ctx context.Context) error {
	_, err := get[struct{}](ctx, c, "/healthz/ready")
	return err
}

// Discover returns the brokers' hosts and ports.
func (c *Client) Discover(ctx context.Context) (discovery.Answer, error) {
	return get[discovery.Answer](ctx, c, "/v1/brokers")
}

// Cluster returns the contacted broker's view of the cluster.
func (c *Client) Cluster(ctx context.Context) (core.ClusterInfo, json.RawMessage, error) {
	info, raw, err := getRaw[core.ClusterInfo](ctx, c, "/v1/cluster")
	if err == nil && c.skipWithdrawn(ctx, info.Brokers) {
		return getRaw[core.ClusterInfo](ctx, c, "/v1/cluster")
	}
	return info, raw, err
}

// Overview returns the contacted broker's view of the ring.
func (c *Client) Overview(ctx context.Context) (topology.Overview, error) {
	overview, err := get[topology.Overview](ctx, c, "/v1/cluster")
	if err == nil && c.skipWithdrawn(ctx, overview.Brokers) {
		return get[topology.Overview](ctx, c, "/v1/cluster")
	}
	return overview, err
}

// CheckedOverview is like Overview, but the broker first compares its broker list with the list's
// source, and sets StaleList.
func (c *Client) CheckedOverview(ctx context.Context) (topology.Overview, error) {
	return get[topology.Overview](ctx, c, "/v1/cluster?checkList=true")
}

// skipWithdrawn moves to another address if the current broker, which reported brokers, has
// withdrawn. Such a broker still serves its view of the cluster, but that view is out of date.
// It reports whether the client moved.
func (c *Client) skipWithdrawn(ctx context.Context, brokers []topology.BrokerStatus) bool {
	isImpaired := func(b topology.BrokerStatus) bool { return b.Impaired != nil }
	if len(c.cfg.URLs) == 1 || !slices.ContainsFunc(brokers, isImpaired) {
		return false
	}
	before := c.current.Load()
	_, err := c.Discover(ctx) // a withdrawn broker rejects discovery, so the request fails over
	return err == nil && c.current.Load() != before
}

// Generations returns the generations that covered a token or key, or all if both are empty.
func (c *Client) Generations(ctx context.Context, token, key string) ([]topology.Generation, json.RawMessage, error) {
	query := params{"token": token, "key": key}.values()
	return getRaw[[]topology.Generation](ctx, c, "/v1/generations?"+query.Encode())
}

// History returns the generations that covered a token, oldest first.
func (c *Client) History(ctx context.Context, at token.Token) ([]topology.Generation, error) {
	return get[[]topology.Generation](ctx, c, fmt.Sprintf("/v1/generations?token=%d", at))
}

// Survey returns a broker's own status.
func (c *Client) Survey(ctx context.Context, broker topology.Ordinal) (topology.Survey, error) {
	return get[topology.Survey](ctx, c, fmt.Sprintf("/v1/brokers/%d", broker))
}

// Holdings returns all logs of a broker, ordered by topic id and partition.
func (c *Client) Holdings(ctx context.Context, broker topology.Ordinal) (logs []topology.Holding, _ error) {
	q := url.Values{"limit": {"10000"}}
	for {
		page, err := get[topology.Holdings](ctx, c, fmt.Sprintf("/v1/brokers/%d/logs?%s", broker, q.Encode()))
		if err != nil {
			return nil, err
		}
		logs = append(logs, page.Logs...)
		if !page.More || len(page.Logs) == 0 {
			return logs, nil
		}
		last := page.Logs[len(page.Logs)-1].Log
		q.Set("after", last.Topic.String()+"/"+strconv.Itoa(int(last.Partition)))
	}
}

// Sum returns the checksum of up to maxBytes of a broker's replica of a log.
func (c *Client) Sum(ctx context.Context, broker topology.Ordinal, log topology.LogID, from, to topology.Offset, maxBytes int64) (topology.Sum, error) {
	return get[topology.Sum](ctx, c, fmt.Sprintf("/v1/brokers/%d/logs/%s/%d/sum?from=%d&to=%d&maxBytes=%d", broker, log.Topic, log.Partition, from, to, maxBytes))
}

// Recover declares disks permanently lost. Each affected log skips margin offsets; 0 means the
// broker's default.
func (c *Client) Recover(ctx context.Context, lost []topology.Replica, margin int64) (topology.Recovered, error) {
	return call[topology.Recovered](ctx, c, http.MethodPost, "/v1/cluster/recover", map[string]any{"lost": lost, "margin": margin})
}

// Upgrade raises the cluster to the latest feature level.
func (c *Client) Upgrade(ctx context.Context) (topology.FeatureLevels, error) {
	return call[topology.FeatureLevels](ctx, c, http.MethodPost, "/v1/cluster/upgrade", struct{}{})
}

// SetRepairRate overrides the repair rate of the running brokers. 0 restores their settings.
func (c *Client) SetRepairRate(ctx context.Context, bytesPerSecond int64) (topology.RepairRateChange, error) {
	return call[topology.RepairRateChange](ctx, c, http.MethodPut, "/v1/cluster/repair-rate", map[string]int64{"bytesPerSecond": bytesPerSecond})
}

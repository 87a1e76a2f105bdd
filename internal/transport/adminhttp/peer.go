package adminhttp

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Forwarder sends an HTTP request to the API of another broker.
type Forwarder func(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error)

func (f Forwarder) send(ctx context.Context, to topology.Ordinal, r *http.Request) (*http.Response, error) {
	if f == nil {
		return nil, fmt.Errorf("%w: broker %d is not reachable from this broker", topology.ErrUnavailable, to)
	}
	resp, err := f(ctx, to, r)
	if err != nil {
		return nil, fmt.Errorf("%w: broker %d is not responding: %w", topology.ErrUnavailable, to, err)
	}
	return resp, nil
}

// Logs returns all logs that another broker stores.
func (f Forwarder) Logs(ctx context.Context, o topology.Ordinal) (logs []topology.Holding, _ error) {
	q := url.Values{"limit": {strconv.Itoa(maxHoldings)}}
	for {
		page, err := getFromPeer[topology.Holdings](ctx, f, o, fmt.Sprintf("/v1/brokers/%d/logs?%s", o, q.Encode()))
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

// maxPage bounds the page of another broker, in bytes.
const maxPage = 16 << 20

// Survey returns another broker's status and its view of the ring.
func (f Forwarder) Survey(ctx context.Context, o topology.Ordinal) (topology.Survey, error) {
	return getFromPeer[topology.Survey](ctx, f, o, fmt.Sprintf("/v1/brokers/%d", o))
}

func getFromPeer[T any](ctx context.Context, f Forwarder, o topology.Ordinal, target string) (page T, _ error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return page, err
	}
	resp, err := f.send(ctx, o, r)
	if err != nil {
		return page, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return page, fmt.Errorf("%w: broker %d responded %s", topology.ErrUnavailable, o, resp.Status)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, maxPage)).Decode(&page); err != nil {
		return page, fmt.Errorf("%w: response of broker %d: %w", topology.ErrUnavailable, o, err)
	}
	return page, nil
}

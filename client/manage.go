package client

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"slices"
)

// manage sends a request about jobs, queues or schedules, and decodes the response into result unless
// that is nil. The error of a write matches ErrNotWritten or ErrOutcomeUnknown.
func (c *Client) manage(ctx context.Context, request *call, result any) error {
	if request.wait == 0 {
		request.timeout = attemptTimeout
	}
	isRead := request.method == http.MethodGet
	res, err := c.sendRepeatable(ctx, request)
	if failure, ok := errors.AsType[*sendError](err); ok && isRead {
		err = failure.err
	}
	if err != nil {
		return err
	}
	if result == nil && res.status == http.StatusNoContent {
		return nil
	}
	err = decodeQueueResponse(res, result)
	if err != nil && !isRead {
		return &sendError{partition: -1, outcome: ErrOutcomeUnknown, err: err}
	}
	return err
}

// jsonCall returns a request whose body is value, which must be of a type that always encodes.
func jsonCall(method, path string, value any) *call {
	body, _ := json.Marshal(value)
	return &call{method: method, path: path, header: jsonContent, body: body}
}

// queryOf returns the parameters that are not empty.
func queryOf(parameters map[string]string) url.Values {
	query := url.Values{}
	for name, value := range parameters {
		if value != "" {
			query.Set(name, value)
		}
	}
	return query
}

// manageQueue is manage for a request whose path is relative to the queue's.
func (c *Client) manageQueue[T any](ctx context.Context, queue string, request *call) (result T, _ error) {
	if err := checkQueue(queue); err != nil {
		return result, err
	}
	request.path = queuePath(queue) + request.path
	err := c.manage(ctx, request, &result)
	return result, err
}

// A listPage is a page of any list, and has only that list's member. It can be empty although more follow.
type listPage[Item any] struct {
	Jobs, Letters, Errors, Schedules []Item
	Next                             string
}

// list yields the converted items of all pages, and ends after an error. If argErr is not nil, it yields
// only that.
func (c *Client) list[Item, T any](ctx context.Context, first call, argErr error, convert func(*Item) T) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		if argErr != nil {
			yield(none, argErr)
			return
		}
		request := first
		request.query = maps.Clone(first.query)
		for {
			var page listPage[Item]
			if err := c.manage(ctx, &request, &page); err != nil {
				yield(none, err)
				return
			}
			for _, item := range slices.Concat(page.Jobs, page.Letters, page.Errors, page.Schedules) {
				if !yield(convert(&item), nil) {
					return
				}
			}
			if page.Next == "" {
				return
			}
			request.query.Set("after", page.Next)
		}
	}
}

// checkQueue validates the name of a queue before a request is sent.
func checkQueue(queue string) error {
	if err := checkName("queue", queue, 255); err != nil {
		return &notSentError{err}
	}
	return nil
}

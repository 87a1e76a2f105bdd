package client

import (
	"context"
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"net/url"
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

// paginate yields the items of all pages, and ends after an error. A page can be empty although
// more follow.
func paginate[T any](fetch func(after string) (items []T, next string, _ error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		after := ""
		for {
			items, next, err := fetch(after)
			if err != nil {
				var none T
				yield(none, err)
				return
			}
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
			if next == "" {
				return
			}
			after = next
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

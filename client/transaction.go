package client

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
)

// A TransactionResult describes a committed transaction.
type TransactionResult struct {
	// Pending means that a partition is unavailable. The transaction is committed nevertheless, and
	// the cluster writes the remaining records when the partition returns.
	Pending bool
	Writes  []TransactionWrite // one for each partition
	// JobIDs has the [Job.ID] of each record, in the order of the call. An id is "" if its record is
	// pending or its topic was deleted.
	JobIDs []string
}

// A TransactionWrite locates a transaction's records in one partition. Their offsets are
// consecutive.
type TransactionWrite struct {
	TopicPartition
	Records int   // number of records
	Offset  int64 // of the first record; -1 if they are pending, or if the topic was deleted first
}

// Transact writes all records exactly once, or none. They may belong to several topics, and are
// routed by key: Record.Partition is ignored. There must be at least one. Their JSON encoding, in
// which keys and values are base64, is limited to 4 MiB.
//
// It retries transient failures without duplicates until ctx is done or [Config.RequestTimeout] has
// passed. Every error matches [ErrNotWritten] or [ErrOutcomeUnknown].
func (c *Client) Transact(ctx context.Context, records ...Record) (TransactionResult, error) {
	if len(records) == 0 {
		return TransactionResult{}, &notSentError{invalid("Transact: no records")}
	}
	return c.transact(ctx, nil, Schemas{}, records)
}

func (c *Client) transact(ctx context.Context, ack url.Values, schemas Schemas, records []Record) (result TransactionResult, _ error) {
	for i := range records {
		if err := checkTopic(records[i].Topic); err != nil {
			return result, &notSentError{err}
		}
	}
	body, err := encodeJSON(records, true, schemas)
	if err != nil {
		return result, &notSentError{err}
	}
	query := schemas.query()
	maps.Copy(query, ack)
	request := &call{
		method: http.MethodPost, path: "/v1/transactions", query: query, body: body, produce: true,
		header: http.Header{"Content-Type": {recordsMedia}},
	}
	if ack == nil {
		request.header.Set("Idempotency-Key", rand.Text())
	}
	res, err := c.sendRepeatable(ctx, request)
	if err != nil {
		return result, err
	}
	return parseTransaction(res, len(records))
}

// sendRepeatable retries a write that is safe to repeat, for up to RequestTimeout. Once an attempt has an
// unknown outcome, so has the error. An attempt that the broker may hold can outlast RequestTimeout.
func (c *Client) sendRepeatable(ctx context.Context, request *call) (*response, error) {
	retryCtx, cancel := context.WithTimeout(ctx, c.cfg.RequestTimeout)
	defer cancel()
	if request.wait == 0 {
		ctx = retryCtx
	}
	hasTimeToRetry := request.wait == 0 // none is left after a long wait
	request.retried = request.inLoop || hasTimeToRetry && !request.once
	failure := &sendError{partition: -1, outcome: ErrNotWritten}
	for retries := (backoff{}); ; {
		res, err := c.send(ctx, anySeed, request)
		if err == nil {
			return res, nil
		}
		failure.err = err
		if errors.Is(err, ErrOutcomeUnknown) {
			failure.outcome = ErrOutcomeUnknown
		}
		proxyFailed := request.outlastsProxy && isFromProxy(err)
		mayPass := proxyFailed || errors.Is(err, ErrUnavailable)
		mayRepeat := !request.once || failure.outcome == ErrNotWritten
		if request.inLoop || !mayPass || !mayRepeat || retries.wait(retryCtx, err) != nil {
			return nil, failure
		}
	}
}

func parseTransaction(res *response, records int) (result TransactionResult, _ error) {
	var response struct {
		JobIDs []string
		Writes []struct {
			TransactionWrite
			Offset *int64
		}
	}
	if err := json.Unmarshal(res.body, &response); err != nil {
		return result, fmt.Errorf("client: %w: malformed response to a transaction: %v", ErrOutcomeUnknown, err)
	}
	result.Pending = res.status == http.StatusAccepted
	result.JobIDs = make([]string, records)
	copy(result.JobIDs, response.JobIDs)
	for _, w := range response.Writes {
		if w.TransactionWrite.Offset = -1; w.Offset != nil {
			w.TransactionWrite.Offset = *w.Offset
		}
		result.Writes = append(result.Writes, w.TransactionWrite)
	}
	return result, nil
}

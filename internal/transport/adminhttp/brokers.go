package adminhttp

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// at proxies a request to the broker that its path names, so that tools need to reach only one.
func (a *API) at(here http.HandlerFunc) http.HandlerFunc {
	return handle(func(w http.ResponseWriter, r *http.Request) error {
		text, size := r.PathValue("ordinal"), a.Members.Cluster().Size()
		n, err := strconv.Atoi(text)
		switch {
		case err != nil || n < 0 || n >= size:
			return fmt.Errorf("%w broker: %.20q; must be from 0 to %d", topology.ErrInvalid, text, size-1)
		case topology.Ordinal(n) == a.Members.Self():
			here(w, r)
			return nil
		}
		return a.proxy(w, r, topology.Ordinal(n))
	})
}

func (a *API) proxy(w http.ResponseWriter, r *http.Request, to topology.Ordinal) error {
	resp, err := a.Forward.send(r.Context(), to, r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	for _, h := range []string{"Content-Type", "Content-Length", "Retry-After", "WWW-Authenticate", httpd.ReasonHeader} {
		if v := resp.Header.Get(h); v != "" {
			w.Header().Set(h, v)
		}
	}
	w.WriteHeader(resp.StatusCode)
	_, _ = io.Copy(w, resp.Body) // the client detects truncation from Content-Length
	return nil
}

// maxHoldings bounds a page of GET /v1/brokers/{ordinal}/logs.
const maxHoldings = 10_000

func (a *API) holdings(w http.ResponseWriter, r *http.Request) error {
	q := r.URL.Query()
	limit, err := number(q, "limit", 1000, 1, maxHoldings)
	if err != nil {
		return err
	}
	after, err := logAfter(q.Get("after"))
	if err != nil {
		return err
	}
	page, err := a.Cluster.ListLogs(r.Context(), httpd.CallerOf(r), after, int(limit))
	return httpd.Respond(w, page, err)
}

// logAfter parses TOPIC_ID/PARTITION. It returns nil for an empty text.
func logAfter(text string) (*topology.LogID, error) {
	if text == "" {
		return nil, nil
	}
	topic, partition, _ := strings.Cut(text, "/")
	log, err := logOf(topic, partition)
	if err != nil {
		return nil, fmt.Errorf("%w after: %.80q; must be TOPIC_ID/PARTITION of the last log on the previous page", topology.ErrInvalid, text)
	}
	return &log, nil
}

func logOf(topic, partition string) (topology.LogID, error) {
	id, err := uuid.Parse(topic)
	if err != nil {
		return topology.LogID{}, fmt.Errorf("%w topic ID: %.80q; must be a UUID from GET /v1/topics", topology.ErrInvalid, topic)
	}
	p, err := strconv.ParseInt(partition, 10, 32)
	if err != nil || p < 0 {
		return topology.LogID{}, fmt.Errorf("%w partition: %.20q; must be a non-negative integer", topology.ErrInvalid, partition)
	}
	return topology.LogID{Topic: id, Partition: topology.Partition(p)}, nil
}

// number parses an integer query parameter.
func number(q url.Values, name string, missing, lowest, highest int64) (int64, error) {
	text := q.Get(name)
	if text == "" {
		return missing, nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < lowest || n > highest {
		return 0, fmt.Errorf("%w %s: %.40q; must be from %d to %d", topology.ErrInvalid, name, text, lowest, highest)
	}
	return n, nil
}

// maxSumBytes limits the bytes read for one checksum request.
const maxSumBytes = 16 << 20

func (a *API) sum(w http.ResponseWriter, r *http.Request) error {
	log, err := logOf(r.PathValue("topic"), r.PathValue("partition"))
	if err != nil {
		return err
	}
	q := r.URL.Query()
	from, fromErr := number(q, "from", 0, 0, math.MaxInt64)
	to, toErr := number(q, "to", math.MaxInt64, from, math.MaxInt64)
	bytes, bytesErr := number(q, "maxBytes", 4<<20, 1, maxSumBytes)
	if err := cmp.Or(fromErr, toErr, bytesErr); err != nil {
		return err
	}
	sum, err := a.Cluster.ChecksumLog(r.Context(), httpd.CallerOf(r), log, topology.Offset(from), topology.Offset(to), int(bytes))
	return httpd.Respond(w, sum, err)
}

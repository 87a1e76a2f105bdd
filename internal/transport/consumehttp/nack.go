package consumehttp

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func (a *API) handleNack(w http.ResponseWriter, r *http.Request, q url.Values) error {
	body, release, err := httpd.ReadBody(w, r, maxBodyBytes)
	if err != nil {
		return err
	}
	defer release()
	n, err := parseNack(body)
	if err != nil {
		return err
	}
	if !isFromPeer(r) {
		if err := requireDelayUnits(&n); err != nil {
			return err
		}
	}
	n.Ack = cmp.Or(n.Ack, q.Get("ack"))
	if err := checkAckID(r, n.Ack); err != nil {
		return err
	}
	if n.Attempts, err = parsePositive(attemptsHeader, r.Header.Get(attemptsHeader)); err != nil {
		return err
	}
	n.Failure = topology.NewFailure(httpd.DecodedHeader(r, httpd.WorkerHeader), httpd.DecodedHeader(r, locationHeader), "")
	if err := a.cfg.Offsets.Nack(r.Context(), a.callerOf(r), consumerOf(r, q), n); err != nil {
		return err
	}
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func requireDelayUnits(n *core.NackRequest) error {
	err := httpd.RequireUnit("delay", n.Delay)
	for _, record := range n.Records {
		err = cmp.Or(err, httpd.RequireUnit("delay", record.Delay))
	}
	return err
}

// nackHeaders passes on the fields of n that the body cannot have.
func nackHeaders(n *core.NackRequest) http.Header {
	h := http.Header{}
	if n.Attempts > 0 {
		h.Set(attemptsHeader, strconv.Itoa(n.Attempts))
	}
	if n.Failure != nil {
		h.Set(httpd.WorkerHeader, url.PathEscape(n.Failure.Worker))
		h.Set(locationHeader, url.PathEscape(n.Failure.Location))
	}
	return h
}

const nackUsage = `expected {"ack":"<Skein-Poll-Id>","records":[{"topic":"t","partition":0,"offset":1}],"delay":"5s","reason":"why"}`

// parseNack parses the body of a nack. It rejects incomplete records, and an empty list: a client
// with nothing to nack would otherwise nack the whole response.
func parseNack(body []byte) (n core.NackRequest, err error) {
	if len(body) == 0 {
		return n, nil
	}
	var parts struct {
		Ack     string          `json:"ack"`
		Records json.RawMessage `json:"records"`
		Delay   string          `json:"delay"`
		Reason  string          `json:"reason"`
		Dead    bool            `json:"dead"`
	}
	if err := httpd.DecodeJSON(body, &parts); err != nil {
		return n, fmt.Errorf("nack: %w; %s", err, nackUsage)
	}
	n = core.NackRequest{Ack: parts.Ack, Delay: parts.Delay, Reason: parts.Reason, Dead: parts.Dead}
	if len(n.Ack) > maxPollID {
		return n, fmt.Errorf("%w nack: ack is %d bytes long; expected the Skein-Poll-Id of a poll response", topology.ErrInvalid, len(n.Ack))
	}
	if parts.Records != nil {
		n.Records, err = parseNackRecords(parts.Records)
	}
	return n, cmp.Or(n.Validate(), err)
}

func parseNackRecords(body []byte) ([]core.NackRecord, error) {
	var list []json.RawMessage
	if err := httpd.DecodeJSON(body, &list); err != nil {
		return nil, fmt.Errorf("nack records: %w; %s", err, nackUsage)
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("%w nack: records is empty; list at least one record, or omit the field to nack the whole response", topology.ErrInvalid)
	}
	records := make([]core.NackRecord, len(list))
	for i := range list {
		r := &records[i]
		r.Partition, r.Offset = -1, -1
		if err := httpd.DecodeJSON(list[i], r); err != nil {
			return nil, fmt.Errorf("nack record %d: %w; %s", i, err, nackUsage)
		}
		if r.Topic == "" || r.Partition < 0 || r.Offset < 0 {
			return nil, fmt.Errorf("%w nack: record %d requires a topic and a non-negative partition and offset", topology.ErrInvalid, i)
		}
	}
	return records, nil
}

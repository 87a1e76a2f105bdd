package queuehttp

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func (a *API) receive(w http.ResponseWriter, r *http.Request) error {
	options, err := readOptions(w, r, topicOption, "maxRecords", "maxBytes", "wait", "lease", "decode", "raw", "create", ackOption)
	if err != nil {
		return err
	}
	req := core.ReceiveRequest{Queue: r.PathValue("queue"), Topics: receivedTopics(options), Encoding: codec.ReceiveJSON}
	if len(req.Topics) == 0 {
		return core.Invalid("request: name the topic to receive from, as in ?topic=jobs")
	}
	if req.FetchLimits, err = a.Reads.ParseRead(options, &req.Encoding); err != nil {
		return err
	}
	if lease := durationOf(options, "lease"); lease != nil {
		if req.Lease = *lease; req.Lease == 0 { // it would select the default
			return topology.CheckLease(0)
		}
	}
	req.MustExist = !flagOf(options, "create", true)
	req.Worker = httpd.WorkerName(r)
	req.Acks = options[ackOption]
	req.AsyncAcks = prefersAsync(r.Header)
	return a.Queues.Receive(r.Context(), httpd.CallerOf(r), req, func(res *core.ReceiveResult) (int, error) {
		setReceiveHeaders(w, &req, res)
		if res.Records == 0 {
			w.WriteHeader(http.StatusNoContent)
			return 0, nil
		}
		return a.Reads.WriteRecords(w, r, res.Payload)
	})
}

// respondAsync is the preference (RFC 7240) of a worker that repeats unconfirmed acks.
const respondAsync = "respond-async"

func prefersAsync(h http.Header) bool {
	for _, value := range h.Values("Prefer") {
		for preference := range strings.SplitSeq(value, ",") {
			name, _, _ := strings.Cut(preference, ";")
			if strings.EqualFold(strings.TrimSpace(name), respondAsync) {
				return true
			}
		}
	}
	return false
}

// receivedTopics also takes names that are separated by commas, because a generated client has one string
// for the parameter.
func receivedTopics(options url.Values) (topics []string) {
	for _, value := range options[topicOption] {
		topics = append(topics, strings.Split(value, ",")...)
	}
	return slices.Compact(topics)
}

// setReceiveHeaders reports what the body, an array of records, has no place for.
func setReceiveHeaders(w http.ResponseWriter, req *core.ReceiveRequest, res *core.ReceiveResult) {
	h := w.Header()
	if res.Lease > 0 {
		h.Set("Skein-Lease-Ms", strconv.FormatInt(res.Lease.Milliseconds(), 10))
	}
	if res.Suspect {
		h.Set("Skein-Suspect", "true")
	}
	if res.Turn > 0 {
		h.Set("Skein-Suspect-Ms", strconv.FormatInt(res.Turn.Milliseconds(), 10))
	}
	if res.AtMostOnce {
		h.Set("Skein-At-Most-Once", "true")
	}
	if res.AcksPending {
		h.Set("Preference-Applied", respondAsync)
	}
	if len(res.LostAcks) > 0 {
		var indexes []string
		for _, i := range res.LostAcks {
			indexes = append(indexes, strconv.Itoa(i))
		}
		h.Set("Skein-Lost-Acks", strings.Join(indexes, ","))
	}
	if res.Created != "" {
		h.Set("Skein-Created", string(res.Created))
	}
	if res.Created == core.CreatedSubscription {
		httpd.Warn(w, subscriptionWarning(req))
	}
	for _, topic := range res.Skipped {
		httpd.Warn(w, fmt.Sprintf("topic %q was passed over: it does not exist, the queue does not read it, or one of its leaders is unavailable or slow", topic))
	}
	if res.Paused {
		httpd.Warn(w, `the queue is paused; resume it with PATCH {"paused":false} or 'broker queues config QUEUE --paused=false'`)
	}
}

func subscriptionWarning(req *core.ReceiveRequest) string {
	if len(req.Topics) == 1 {
		return fmt.Sprintf("queue %q did not read topic %q; this request added it", req.Queue, req.Topics[0])
	}
	return fmt.Sprintf("queue %q did not read all of these topics; this request added the others", req.Queue)
}

func (a *API) ack(w http.ResponseWriter, r *http.Request) error {
	options, err := readOptions(w, r, receiptOption)
	if err != nil {
		return err
	}
	return a.settle(w, r, options, core.Settlement{Verdict: core.VerdictAck})
}

func (a *API) nack(w http.ResponseWriter, r *http.Request) error {
	options, err := readOptions(w, r, receiptOption, "delay", "reason", "dead", "count", "location", "trace")
	if err != nil {
		return err
	}
	s := core.Settlement{Verdict: core.VerdictNack, Reason: options.Get("reason")}
	s.Failure = topology.NewFailure("", options.Get("location"), options.Get("trace"))
	s.Delay = durationOf(options, "delay")
	dead := flagOf(options, "dead", false)
	count := flagOf(options, "count", true)
	switch {
	case dead && !count:
		return core.Invalid("count: must not be false with dead, which ends the deliveries")
	case dead && s.Delay != nil:
		return core.Invalid("delay: not allowed with dead, which ends the deliveries")
	case dead:
		s.Verdict = core.VerdictDead
	case !count:
		s.Verdict = core.VerdictRelease
	}
	return a.settle(w, r, options, s)
}

func (a *API) extend(w http.ResponseWriter, r *http.Request) error {
	options, err := readOptions(w, r, receiptOption, "lease", "started")
	if err != nil {
		return err
	}
	s := core.Settlement{Verdict: core.VerdictExtend, Delay: durationOf(options, "lease")}
	if !flagOf(options, "started", true) {
		s.Verdict = core.VerdictReserve
	}
	return a.settle(w, r, options, s)
}

func (a *API) settle(w http.ResponseWriter, r *http.Request, options url.Values, s core.Settlement) error {
	req := core.SettleRequest{Queue: r.PathValue("queue"), Receipts: options[receiptOption], Settlement: s}
	if len(req.Receipts) == 0 {
		return core.Invalid(`request: no receipt; send ?receipt=RECEIPT or the body {"receipts":["RECEIPT"]}`)
	}
	switch lost, err := a.Queues.Settle(r.Context(), httpd.CallerOf(r), req); {
	case errors.Is(err, core.ErrLeaseLost):
		w.Header().Set(httpd.ReasonHeader, httpd.ReasonLeaseLost)
		httpd.RefuseWith(w, http.StatusConflict, err.Error(), map[string]any{"lost": req.Receipts})
	case err != nil:
		return err
	case len(lost) > 0:
		httpd.WriteJSON(w, http.StatusOK, map[string]any{"lost": lost})
	default:
		w.WriteHeader(http.StatusNoContent)
	}
	return nil
}

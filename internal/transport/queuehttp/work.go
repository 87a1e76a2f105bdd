package queuehttp

import (
	"errors"
	"net/http"
	"net/url"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/codec"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func (a *API) receive(w http.ResponseWriter, r *http.Request) error {
	options, err := readOptions(w, r, "topic", "maxRecords", "maxBytes", "wait", "lease", "decode", "raw")
	if err != nil {
		return err
	}
	req := core.ReceiveRequest{Queue: r.PathValue("queue"), Topic: options.Get("topic"), Encoding: codec.ReceiveJSON}
	if req.Topic == "" {
		return core.Invalid("request: name the topic to receive from, as in ?topic=jobs")
	}
	if req.FetchLimits, err = a.Reads.ParseRead(options, &req.Encoding); err != nil {
		return err
	}
	if lease, err := parseDuration(options, "lease"); err != nil {
		return err
	} else if lease != nil {
		if req.Lease = *lease; req.Lease == 0 { // it would select the default
			return topology.CheckLease(0)
		}
	}
	return a.Queues.Receive(r.Context(), httpd.CallerOf(r), req, func(res *core.ReceiveResult) (int, error) {
		if res.Paused {
			httpd.Warn(w, `the queue is paused; resume it with PATCH {"paused":false} or 'broker queues config QUEUE --paused=false'`)
		}
		if res.Records == 0 {
			w.WriteHeader(http.StatusNoContent)
			return 0, nil
		}
		return a.Reads.WriteRecords(w, r, res.Payload)
	})
}

func (a *API) ack(w http.ResponseWriter, r *http.Request) error {
	options, err := readOptions(w, r, receiptOption)
	if err != nil {
		return err
	}
	return a.settle(w, r, options, core.Settlement{Verdict: core.VerdictAck})
}

func (a *API) nack(w http.ResponseWriter, r *http.Request) error {
	options, err := readOptions(w, r, receiptOption, "delay", "reason", "dead")
	if err != nil {
		return err
	}
	s := core.Settlement{Verdict: core.VerdictNack, Reason: options.Get("reason")}
	if s.Delay, err = parseDuration(options, "delay"); err != nil {
		return err
	}
	switch dead, err := units.ParseBool(options.Get("dead")); {
	case err != nil && options.Has("dead"):
		return core.Invalid("dead %.40q: must be true or false", options.Get("dead"))
	case dead && s.Delay != nil:
		return core.Invalid("delay: not allowed with dead, which ends the deliveries")
	case dead:
		s.Verdict = core.VerdictDead
	}
	return a.settle(w, r, options, s)
}

func (a *API) extend(w http.ResponseWriter, r *http.Request) error {
	options, err := readOptions(w, r, receiptOption, "lease")
	if err != nil {
		return err
	}
	lease, err := parseDuration(options, "lease")
	if err != nil {
		return err
	}
	return a.settle(w, r, options, core.Settlement{Verdict: core.VerdictExtend, Delay: lease})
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

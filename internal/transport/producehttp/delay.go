package producehttp

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

// Parameters that delay the delivery of records to queues (Q7).
const (
	delayParam     = "delay"
	deliverAtParam = "deliverAt"
)

// setDelay adds the record header for one of these parameters. A delay stays a duration, so that an
// idempotent retry has the same content.
func (r *request) setDelay(name, value string) error {
	if r.Delay != nil {
		return core.Invalid("%s: send either delay or deliverAt, once", name)
	}
	if name == delayParam {
		d, err := httpd.ParseWait(value)
		if err != nil {
			return fmt.Errorf("delay: %w", err)
		}
		r.warnOnce(units.MillisWarning(name, value))
		r.Delay = &d
		return r.insertHeader(len(r.headers), topology.HeaderDelay, topology.Duration(d).String())
	}
	t, err := units.ParseTime(value, time.UTC)
	if err != nil {
		return core.Invalid("deliverAt: %w", err)
	}
	if warning := units.TimeWarning(value); warning != "" { // a time in seconds would be due at once
		return core.Invalid("deliverAt: %s", warning)
	}
	r.Delay = new(time.Until(t))
	ms := t.Add(time.Millisecond - 1).UnixMilli() // rounded up, so that it is never early
	return r.insertHeader(len(r.headers), topology.HeaderDeliverAt, strconv.FormatInt(ms, 10))
}

const warningDelay = "a record is not delayed, because its header is invalid: " +
	"skein-delay takes a duration such as 10m, and skein-deliver-at an RFC 3339 time or Unix milliseconds"

var warningDelayUnit = units.MillisWarning(topology.HeaderDelay, "1")

// checkDelayHeaders warns about a delay that queues would ignore, or that may be meant in seconds.
func (r *request) checkDelayHeaders(headers []recordbatch.RecordHeader) {
	for _, h := range headers {
		if isInvalidDelay(h) {
			r.warnOnce(warningDelay)
		} else if h.Key == topology.HeaderDelay {
			r.warnOnce(units.MillisWarning(h.Key, string(h.Value)))
		}
	}
}

// warnOnce ignores an empty text.
func (r *request) warnOnce(text string) {
	if text != "" && !slices.Contains(r.warnings, text) {
		r.warn(text)
	}
}

func isInvalidDelay(h recordbatch.RecordHeader) bool {
	switch h.Key {
	case topology.HeaderDelay:
		_, err := units.ParseDurationOrMillis(string(h.Value))
		return err != nil
	case topology.HeaderDeliverAt:
		return topology.DelayEnd(h.Key, h.Value, 0) == 0
	}
	return false
}

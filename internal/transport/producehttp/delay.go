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
		if n, err := strconv.Atoi(value); err == nil && 0 < n && n < 1000 {
			r.warn(fmt.Sprintf("delay=%d is in milliseconds; for seconds, write %ds", n, n))
		}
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

// checkDelayHeaders warns, once for a request, about a delay that queues would ignore.
func (r *request) checkDelayHeaders(headers []recordbatch.RecordHeader) {
	if slices.ContainsFunc(headers, isInvalidDelay) && !slices.Contains(r.warnings, warningDelay) {
		r.warn(warningDelay)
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

package producehttp

import (
	"fmt"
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
		if err := httpd.RequireUnit(name, value); err != nil {
			return err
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

// checkDelayHeaders rejects a delay that queues would ignore, or that may be meant in seconds.
func checkDelayHeaders(headers []recordbatch.RecordHeader) error {
	for _, h := range headers {
		if err := topology.CheckDelayHeader(h.Key, h.Value); err != nil {
			return fmt.Errorf("header %s: %w", h.Key, err)
		}
	}
	return nil
}

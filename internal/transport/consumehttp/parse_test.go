package consumehttp

import (
	"bytes"
	"errors"
	"net/http/httptest"
	"net/url"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func FuzzParseQueries(f *testing.F) {
	for _, s := range []string{"wait=10s&maxBytes=1&maxRecords=5&ack=none", "ack=ab-1&wait=500", "offset=5", "time=2026-01-01T00:00:00Z&wait=1s",
		"last=10&maxRecords=99999999999999999999", "offset=-1", "consumer_id=x&ack=%00", "wait=9223372036854775807"} {
		f.Add(s)
	}
	limit := core.FetchLimits{Wait: 30 * time.Second, MaxBytes: 2 << 20, MaxRecords: 100_000}
	f.Fuzz(func(t *testing.T, s string) {
		q, err := url.ParseQuery(s)
		if err != nil {
			return
		}
		if p, err := parsePoll(q); err == nil {
			p.Clamp(limit)
			if p.Wait < 0 || p.Wait > limit.Wait || p.MaxBytes < 1 || p.MaxBytes > limit.MaxBytes || p.MaxRecords < 1 || p.MaxRecords > limit.MaxRecords {
				t.Errorf("%q: %+v is out of bounds", s, p)
			}
			if (p.Ack.Kind == core.AckID) != (p.Ack.ID != "") {
				t.Errorf("%q: ack %+v", s, p.Ack)
			}
		}
		if r, err := parseFetch(q); err == nil {
			r.Clamp(limit)
			if r.Start.Offset < 0 || r.Start.Last < 0 || r.Wait > limit.Wait || r.MaxRecords < 1 || r.MaxBytes < 1 {
				t.Errorf("%q: %+v is out of bounds", s, r)
			}
		}
	})
}

func FuzzParseRegistration(f *testing.F) {
	for _, s := range []string{`{"id":"c","group":"g","topics":["a"],"onNewGroup":1}`, `{"id":null,"topics":null}`, `[]`, `{"onNewGroup":1.5}`, "\xff"} {
		f.Add([]byte(s))
	}
	ctx, _, closed := httpd.WithConn(f.Context())
	f.Cleanup(closed)
	f.Fuzz(func(t *testing.T, body []byte) {
		r, err := New(Config{}).ForPolarStreams().readRegistration(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "PUT", "/", bytes.NewReader(body)), nil)
		if err != nil {
			return
		}
		if err := r.Validate(10); err == nil && (r.ID == "" || r.Group == "" || len(r.Topics) == 0 || len(r.Topics) > 10) {
			t.Errorf("%q: %+v was not refused", body, r)
		}
	})
}

func FuzzNackBody(f *testing.F) {
	f.Add([]byte(`{"ack":"x-1","records":[{"topic":"t","partition":0,"offset":0}],"delay":"5s","reason":"r"}`))
	f.Add([]byte(`{}`))
	f.Add([]byte(``))
	f.Fuzz(func(t *testing.T, body []byte) {
		n, err := parseNack(body)
		if err != nil && !errors.Is(err, topology.ErrInvalid) {
			t.Errorf("%v", err)
		}
		if err == nil && (len(n.Reason) > core.MaxNackReason || len(n.Ack) > maxPollID) {
			t.Errorf("taken: %+v", n)
		}
	})
}

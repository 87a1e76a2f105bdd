package producing

import (
	"context"
	"errors"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/schema"
	"github.com/skeinmq/skein/internal/producing/fixture"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/producehttp"
)

// rekeyed has the same fingerprint whatever its records are.
type rekeyed struct{ core.Records }

func (rekeyed) Fingerprint() (int, []recordbatch.Record) { return 0, nil }

func TestRejectedRetryFindsItsRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, topic := newTestCluster(t, 3, 1), fixture.TopicA
		defer w.end()
		rejection := core.Invalid("record")
		send := func(broker int, in core.AppendRequest, keys ...string) (receipts []core.Receipt, _ error) {
			var records core.Records
			for _, key := range keys {
				records = append(records, recordbatch.Record{Timestamp: core.NoTimestamp, Key: []byte(key), Value: []byte(key)})
			}
			in.Topic, in.Records, in.WantReceipts, in.MustExist = topic.Name, rekeyed{records}, true, true
			res, err := w.nodes[broker].producer.Append(t.Context(), core.Caller{}, &in)
			if err == nil {
				defer res.Receipts.Release()
				for i := range res.Receipts.Len() {
					receipts = append(receipts, res.Receipts.At(i))
				}
			}
			return receipts, err
		}
		a, b, c := fixture.KeyOf(t, topic, w.led(0)), fixture.KeyOf(t, topic, w.led(1)), fixture.KeyOf(t, topic, w.led(2))
		one, err1 := send(0, core.AppendRequest{IdempotencyKey: "one"}, a, a)
		two, err2 := send(0, core.AppendRequest{IdempotencyKey: "two"}, b, a, b)
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		for round := range 2 {
			for broker := range 3 {
				for i, tc := range []struct {
					in   core.AppendRequest
					keys []string
					want []core.Receipt
					err  error
				}{
					{core.AppendRequest{IdempotencyKey: "one", Rejection: rejection}, []string{a, a}, one, nil},
					{core.AppendRequest{IdempotencyKey: "two", Rejection: rejection}, []string{b, a, b}, two, nil},
					{core.AppendRequest{IdempotencyKey: "one", UnstableKeys: true}, []string{b, c}, one, nil},
					{core.AppendRequest{IdempotencyKey: "two", UnstableKeys: true}, []string{b, a, b}, two, nil},
					{core.AppendRequest{IdempotencyKey: "two", UnstableKeys: true}, []string{c, c, c}, nil, topology.ErrOutcomeUnknown},
					{core.AppendRequest{IdempotencyKey: "two", Rejection: rejection}, []string{b, a, b, c}, nil, topology.ErrOutcomeUnknown},
					{core.AppendRequest{IdempotencyKey: "new", Rejection: rejection, UnstableKeys: true}, []string{a, b}, nil, rejection},
				} {
					got, err := send(broker, tc.in, tc.keys...)
					if !errors.Is(err, tc.err) || isUnknown(err) != isUnknown(tc.err) || !slices.Equal(got, tc.want) {
						t.Errorf("round %d, broker %d, case %d: %v, %v; want %v, %v", round, broker, i, got, err, tc.want, tc.err)
					}
				}
			}
			if round == 0 {
				w.grow(&topic, 24, 0)
				w.open(0, 2) // the new leader reads the keys from the log
				time.Sleep(time.Second)
			}
		}
		if _, err := send(1, core.AppendRequest{IdempotencyKey: "new", UnstableKeys: true}, c); err != nil {
			t.Fatal(err)
		}
		var stored []string
		for p := range topology.Partition(topic.Partitions) {
			stored = append(stored, w.values(topic.Log(p))...)
		}
		if len(stored) != 6 {
			t.Errorf("stored %q, want 6 records", stored)
		}
	})
}

// oneSchema is a registry that fails with err.
type oneSchema struct {
	producehttp.Schemas
	err   error
	stale error
}

func (o oneSchema) Latest(context.Context, string) (core.SchemaVersion, *schema.Schema, error) {
	s, err := schema.Parse(schema.Avro, `"int"`, nil)
	return core.SchemaVersion{ID: 1, Version: 1}, s.AsStale(o.stale), errors.Join(err, o.err)
}

func TestRetryWithoutTheRegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		post := func(broker int, key string, registry error) *httptest.ResponseRecorder {
			p, router, response := w.nodes[broker].producer, httpd.NewRouter(), httptest.NewRecorder()
			producehttp.NewHandler(producehttp.Config{Appender: p, Budget: p.cfg.Coalescer.Budget(), Schemas: oneSchema{err: registry}}).Register(router)
			r := httptest.NewRequest("POST", "/v1/topic/a/messages?schema=latest&keySchema=latest&partitionKey=7", strings.NewReader("1"))
			r.Header.Set("Idempotency-Key", key)
			router.ServeHTTP(response, r)
			return response
		}
		if r := post(0, "stored", nil); r.Code != 200 {
			t.Fatalf("%d %s", r.Code, r.Body)
		}
		if r := post(1, "stored", topology.ErrUnavailable); r.Code != 200 || r.Header().Get(headerDuplicate) != "true" {
			t.Errorf("the retry: %d %s", r.Code, r.Body)
		}
		if r := post(2, "new", topology.ErrUnavailable); r.Code != 503 {
			t.Errorf("a new request: %d %s", r.Code, r.Body)
		}
	})
}

func TestStaleSchemaRejectsNothingForGood(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t, 3, 1)
		defer w.end()
		p := w.nodes[0].producer
		for _, tc := range []struct {
			body, key string
			stale     error
			want      int
		}{
			{body: "true", want: 400},
			{body: "1", stale: topology.ErrUnavailable, want: 200},
			{body: "true", stale: topology.ErrUnavailable, want: 503},
			{body: "true", key: "new", stale: topology.ErrUnavailable, want: 503},
		} {
			router, response := httpd.NewRouter(), httptest.NewRecorder()
			producehttp.NewHandler(producehttp.Config{Appender: p, Budget: p.cfg.Coalescer.Budget(), Schemas: oneSchema{stale: tc.stale}}).Register(router)
			r := httptest.NewRequest("POST", "/v1/topic/a/messages?schema=latest", strings.NewReader(tc.body))
			if tc.key != "" {
				r.Header.Set("Idempotency-Key", tc.key)
			}
			router.ServeHTTP(response, r)
			if response.Code != tc.want {
				t.Errorf("%+v: %d %s", tc, response.Code, response.Body)
			}
		}
	})
}

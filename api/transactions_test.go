package api_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"strings"
)

func (s *session) transactions() {
	const op, path = "POST /v1/transactions", "/v1/transactions"
	const two = `{"topic":"tx-a","partition":1,"value":1} {"topic":"tx-b","key":"k","value":2} {"topic":"tx-a","partition":1,"value":3}`
	const fresh = `{"topic":"tx-never","value":1}`
	key := []string{"Idempotency-Key", "once", "Content-Type", asRecords}
	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, _ = w.Write([]byte(two))
	_ = w.Close()
	var wide strings.Builder
	for i := range 1001 {
		fmt.Fprintf(&wide, `{"topic":"tx-never-%d","partition":%d,"value":1}`, i/12, i%12)
	}
	for _, e := range []exchange{
		{op, "", key, two, 200, `{"topic":"tx-a","partition":1,"records":2,"offset":0}`},
		{op, "", key, two, 200, `"records":2,"offset":0`},
		{op, "", key, two + " ", 422, "other content"},
		{op, "", nil, two, 200, `"records":2,"offset":2`},
		{op, "", []string{"Content-Encoding", "gzip"}, zipped.String(), 200, `"records":2,"offset":4`},
		{op, "", nil, "\ufeff[" + `{"value":1,"topic":"tx-a","partition":"1"}` + "]\r\n", 200, `"offset":6`},
		{op, "", nil, "\xff\xfe" + strings.Join(strings.Split(`{"topic":"tx-a","partition":1,"value":1}`, ""), "\x00") + "\x00", 200, `"offset":7`},
		{op, "", nil, `{"topic":"tx-a","partition":1,"records":[{"value":1},{"value":2,"partition":2},{"value":3}]}`, 200, `"partition":1,"records":2,"offset":8`},

		{op, "", nil, "", 400, "no records"},
		{op, "", nil, zipped.String(), 400, "Content-Encoding: gzip"},
		{op, "", nil, fresh + "\n" + `{"value":1}`, 400, `line 2: missing field \"topic\"`},
		{op, "", nil, fresh + `{"topic":7,"value":1}`, 400, "a string"},
		{op, "", nil, fresh + `{"topic":"a/b","value":1}`, 400, "outside A-Z"},
		{op, "", nil, fresh + `{"topic":"__topics","value":1}`, 400, "reserved"},
		{op, "", nil, fresh + `{"topic":"tx-a","topic":"tx-b","value":1}`, 400, "duplicate field"},
		{op, "", nil, fresh + `{"topic":"tx-a","partition":-1,"value":1}`, 400, "partition number"},
		{op, "", nil, fresh + `{"topic":"tx-a","partition":12,"value":1}`, 400, "must be 0 to 11"},
		{op, "", nil, `{"topic":"tx-a","records":[{"value":1}],"partition":1}`, 400, "must precede"},
		{op, "", nil, fresh + `{"topic":"tx-a","value":"` + strings.Repeat("x", 1<<20) + `"}`, 413, "the limit is 1048576"},
		{op, "", nil, strings.Repeat(fresh, 130_000), 413, "the records of a transaction"},
		{op, "", []string{"Content-Type", asBatches}, fresh, 400, "a transaction takes"},
		{op, path + "?consumerId=t", nil, fresh, 400, "once each"},
		{op, path + "?consumerId=t&ack=", nil, fresh, 400, "ack"},
		{op, path + "?consumerId=&ack=", nil, fresh, 400, "consumerId"},
		{op, path + "?consumerId=t&ack=none", nil, fresh, 400, "Skein-Poll-Id"},
		{op, path + "?expectedOffset=500", nil, fresh, 400, "expected consumerId, ack,"},
		{op, path + "?partition=3", nil, fresh, 400, "expected consumerId, ack,"},
		{op, path + "?partition_key=k", nil, fresh, 400, "expected consumerId, ack,"},
		{op, "", []string{"Ce-Partitionkey", "k"}, fresh, 400, "its own key"},
		{op, "", nil, fresh + `{"topic":"tx-never-2","partition":12,"value":1}`, 400, "record 2 of the request, for topic tx-never-2"},
		{op, "", nil, fresh + `{"topik":"tx-a","value":1}`, 400, "expected topic, partition, key"},
		{op, "", nil, wide.String(), 413, "at most 1000 partitions"},
		{"GET /v1/topics/{topic}", "/v1/topics/tx-never-2", nil, "", 404, ""},
		{"GET /v1/topics/{topic}", "/v1/topics/tx-never", nil, "", 404, ""},
		{op, path + "?consumerId=t&ack=0.abc-1", nil, two, 409, "not registered"},
		{op, "", nil, `{"topic":"tx-a","partition":1,"value":1}`, 200, `"offset":10`},
	} {
		s.do(e)
	}

	poll := func(consumer string) string {
		s.do(exchange{"PUT /v1/consumer/register", "/v1/consumer/register?topic=tx-b&group=" + consumer + "&consumerId=" + consumer, nil, "", 200, ""})
		resp, _ := s.do(exchange{"POST /v1/consumer/poll", "/v1/consumer/poll?wait=10s&consumerId=" + consumer, nil, "", 200, ""})
		return path + "?consumerId=" + consumer + "&ack=" + resp.Header.Get("Skein-Poll-Id")
	}
	ack := poll("tx")
	s.do(exchange{op, ack, nil, "", 200, `{"status":"committed","writes":[]}`})
	s.do(exchange{"POST /v1/consumer/poll", "/v1/consumer/poll?wait=0s&consumerId=tx", nil, "", 204, ""})
	s.do(exchange{"POST /v1/consumer/goodbye", "/v1/consumer/goodbye?consumerId=tx", nil, "", 200, ""})
	if resp, _ := s.do(exchange{op, ack, nil, "", 200, "committed"}); resp.Header.Get("Skein-Duplicate") != "true" {
		s.t.Error("a repeated transaction has no Skein-Duplicate")
	}
	s.do(exchange{op, ack, nil, two, 422, "other content"})
	s.do(exchange{op, ack, []string{"Idempotency-Key", "another"}, two, 409, "no longer holds"})
}

package api_test

import "encoding/json"

func (s *session) queues() {
	const op, path = " /v1/queues/{queue}", "/v1/queues/resize"
	h := []string{"Content-Type", asJSON}
	var id string
	receive := func() string {
		var records []struct{ Receipt, ID string }
		_, body := s.do(exchange{"POST" + op + "/receive", path + "/receive?topic=jobs&wait=10s&lease=1m", nil, "", 200, `"value":1`})
		if err := json.Unmarshal([]byte(body), &records); err != nil {
			s.t.Fatal(err)
		}
		id = records[0].ID
		return records[0].Receipt
	}
	s.do(exchange{"POST /v1/topic/{topic}/messages", "/v1/topic/jobs/messages?delay=1ms", h, "1", 200, ""})
	s.do(exchange{"PUT" + op, path, h, `{"topics":["jobs"]}`, 201, `"maxDeliveries":30`})
	stale := receive()
	s.do(exchange{"POST" + op + "/nack", path + "/nack?delay=0s&reason=busy&receipt=" + stale, nil, "", 204, ""})
	both := func(receipt string) string { return `{"receipts":["` + stale + `","` + receipt + `"]}` }
	s.do(exchange{"POST" + op + "/nack", path + "/nack?delay=0s&location=a.py:1&trace=frames", h, both(receive()), 200, stale})
	receipt := receive()
	for _, e := range []exchange{
		{"PUT" + op, path, h, `{"topics":["jobs"]}`, 200, `"topics":["jobs"]`},
		{"PUT" + op, path, h, `{"topics":["jobs"],"lease":"2m"}`, 409, ""},
		{"PATCH" + op, path, h, `{"lease":"2m"}`, 200, `"lease":"2m"`},
		{"POST" + op + "/receive", path + "/receive?topic=jobs", nil, "", 204, ""},
		{"POST" + op + "/extend", path + "/extend?receipt=" + receipt, nil, "", 204, ""},
		{"POST" + op + "/extend", path + "/extend", h, both(receipt), 200, stale},
		{"GET" + op + "/records", path + "/records?state=leased", nil, "", 200, `"deliveries":3`},
		{"GET" + op + "/jobs", path + "/jobs?state=leased&records=true", nil, "", 200, `"value":1`},
		{"GET" + op + "/jobs/{id}", path + "/jobs/" + id, nil, "", 200, `"worker":"127.`},
		{"GET" + op + "/jobs/{id}", path + "/jobs/jobs:0:99", nil, "", 404, "no such job"},
		{"POST" + op + "/jobs/{id}/cancel", path + "/jobs/" + id + "/cancel", nil, "", 409, `"state":"leased"`},
		{"POST" + op + "/purge", path + "/purge", nil, "", 200, `"running":1`},
		{"GET /v1/topics/{topic}/retention", "/v1/topics/jobs/retention", nil, "", 200, `"queue":"resize"`},
		{"GET" + op + "/workers", path + "/workers", nil, "", 200, `"leased":1`},
		{"GET" + op, path, nil, "", 200, `"leased":1`},
		{"GET /v1/queues", "", nil, "", 200, `"name":"resize"`},
		{"POST" + op + "/ack", path + "/ack?receipt=" + stale, nil, "", 409, `"lost":["` + stale},
		{"POST /v1/transactions", "/v1/transactions?queue=resize&receipt=" + stale, nil, "", 409, "lease"},
		{"POST" + op + "/ack", path + "/ack", h, both(receipt), 200, stale},
		{"POST" + op + "/ack", path + "/ack?receipt=" + receipt, nil, "", 204, ""},
		{"GET" + op + "/jobs", path + "/jobs?state=recent", nil, "", 200, `"endedAt":`},
		{"GET" + op + "/activity", path + "/activity", nil, "", 200, `"acked":1`},
		{"POST" + op + "/jobs/{id}/retry", path + "/jobs/" + id + "/retry?delay=1h", nil, "", 200, `"state":"waiting"`},
		{"POST" + op + "/jobs/{id}/cancel", path + "/jobs/" + id + "/cancel", nil, "", 200, `"state":"canceled"`},
		{"DELETE" + op, path, nil, "", 204, ""},
		{"GET" + op, path, nil, "", 404, "unknown queue"},
	} {
		s.do(e)
	}
}

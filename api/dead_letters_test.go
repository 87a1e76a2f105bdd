package api_test

import "encoding/json"

func (s *session) deadLetters() {
	const op, path = " /v1/queues/{queue}", "/v1/queues/doomed"
	const groupOp, group = " /v1/groups/{group}/dead-letters", "/v1/groups/doomed/dead-letters"
	h := []string{"Content-Type", asJSON}
	s.do(exchange{"POST /v1/topic/{topic}/messages", "/v1/topic/doomed/messages", h, "1", 200, ""})
	var jobs []struct{ Receipt string }
	_, body := s.do(exchange{"POST" + op + "/receive", path + "/receive?topic=doomed&wait=10s", nil, "", 200, ""})
	if err := json.Unmarshal([]byte(body), &jobs); err != nil {
		s.t.Fatal(err)
	}
	s.do(exchange{"POST /v1/topics", "/v1/topics", h, `{"name":"dlq.doomed","partitions":1}`, 201, ""})
	for _, e := range []exchange{
		{"POST" + op + "/nack", path + "/nack?dead=true&reason=line+7&receipt=" + jobs[0].Receipt, nil, "", 204, ""},
		{"POST" + op + "/receive", path + "-triage/receive?topic=dlq.doomed&wait=30s", nil, "", 200, ""},
		{"GET" + op + "/dead-letters", path + "/dead-letters", nil, "", 200, `"errorGroup":"line *"`},
		{"GET" + op + "/dead-letters/errors", path + "/dead-letters/errors", nil, "", 200, `"count":1`},
		{"POST" + groupOp + "/retry", group + "/retry", h, `{"letters":["0:0"],"dryRun":true}`, 200, `"outcome":"retried"`},
		{"POST" + groupOp + "/retry", group + "/retry", h, `{"letters":[],"error":"line 8"}`, 400, "must not be empty"},
		{"POST" + groupOp + "/discard", group + "/discard?letter=0", nil, "", 400, "PARTITION:OFFSET"},
		{"POST" + groupOp + "/discard", group + "/discard?all=true&dryRun=true", nil, "", 200, `"outcome":"discarded"`},
		{"PATCH" + op, path, h, `{"topics":[]}`, 200, ""},
		{"POST" + op + "/dead-letters/retry", path + "/dead-letters/retry", h, `{"all":true,"dryRun":true}`, 200, "unsubscribed"},
		{"POST" + op + "/dead-letters/retry", path + "/dead-letters/retry", nil, "", 400, "selection"},
		{"POST" + op + "/dead-letters/discard", path + "/dead-letters/discard", h, `{"error":"line 8"}`, 200, `"discarded":1`},
		{"GET" + groupOp, group + "?closed=true", nil, "", 200, `"closed":"discarded"`},
		{"GET" + groupOp + "/errors", group + "/errors?closed=true", nil, "", 200, `"discarded":1`},
		{"GET" + groupOp, "/v1/groups/nothing/dead-letters", nil, "", 404, "unknown group"},
		{"DELETE" + op, path, nil, "", 204, ""},
		{"DELETE" + op, path + "-triage", nil, "", 204, ""},
	} {
		s.do(e)
	}
}

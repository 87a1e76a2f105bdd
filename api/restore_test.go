package api_test

import (
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func (s *session) restore() {
	const (
		metadata = "POST /v1/restore/metadata"
		records  = "POST /v1/restore/topics/{topic}/partitions/{partition}"
		finish   = "POST /v1/restore/topics/{topic}/finish"
		document = `{"source":%q,"document":{"topics":[{"name":"restored","id":"00000000-0000-4000-8000-000000000001","partitions":1,"config":{}}]}}`
	)
	target := nodetest.Start(s.t)
	defer func(url string) { s.url = url }(s.url)
	s.url = target.URL
	json, binary := []string{"Content-Type", asJSON}, []string{"Content-Type", "application/octet-stream"}
	s.do(exchange{metadata, "", json, fmt.Sprintf(document, "cuts/a"), 200, `"state":"restoring"`})
	var topic core.TopicInfo
	target.Do("GET /v1/topics/restored", "", &topic)
	partition := "/v1/restore/topics/restored/partitions/0?topicId=" + topic.ID.String()
	ends := fmt.Sprintf(`{"topicId":%q,"ends":[5]}`, topic.ID)
	for _, e := range []exchange{
		{"GET /v1/restore/accounts", "", nil, "", 200, `"mayHaveRemovals":false`},
		{metadata, "", json, fmt.Sprintf(document, "cuts/b"), 409, "exists"},
		{metadata, "", json, fmt.Sprintf(document, "link"), 400, "key of a cut"},
		{finish, "/v1/restore/topics/restored/finish", json, ends, 503, "has not reached offset 5"},
		{records, partition + "&to=5", binary, "not a batch", 400, "batch"},
		{records, partition + "&from=0&to=5&start=0", nil, "", 200, `"end":5`},
		{finish, "/v1/restore/topics/restored/finish", json, ends, 204, ""},
		{records, partition, nil, "", 409, "has finished"},
	} {
		s.do(e)
	}
}

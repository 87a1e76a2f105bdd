package api_test

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// links talks to a second broker, which mirrors two topics of the first.
func (s *session) links() {
	for _, topic := range []string{"mirror-a", "mirror-b"} {
		s.b.Create(topic, 1)
		s.b.Add(topic, 0, client.Record{Value: []byte("x")})
	}
	file := filepath.Join(s.t.TempDir(), "links.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, "links: [{name: old, servers: %q, topics: mirror-*, jobs: false}]", s.b.KafkaAddr), 0o600); err != nil {
		s.t.Fatal(err)
	}
	target := nodetest.Start(s.t, "--links-file="+file)
	defer func(url string) { s.url = url }(s.url)
	s.url = target.URL
	nodetest.Await(s.t, "the mirrors", func() bool {
		var links []report.Link
		target.Do("GET /v1/links", "", &links)
		topics := links[0].Topics
		return len(topics) == 2 && topics[0].Partitions[0].End == 1 && topics[1].Partitions[0].End == 1
	})
	const sync, promote, failover = "POST /v1/links/{link}/sync", "POST /v1/links/{link}/promote", "POST /v1/links/{link}/failover"
	json := []string{"Content-Type", asJSON}
	for _, e := range []exchange{
		{"GET /v1/links", "", nil, "", 200, `"sourceEnd":1`},
		{"GET /v1/topics/{topic}", "/v1/topics/mirror-a", nil, "", 200, `"state":"following"`},
		{sync, "/v1/links/old/sync", nil, "", 200, `"time":`},
		{sync, "/v1/links/new/sync", nil, "", 404, "SKEIN_LINKS_FILE"},
		{promote, "/v1/links/old/promote", json, `{"topics":["other"]}`, 400, "not a mirror"},
		{promote, "/v1/links/old/promote", json, `{"quiet":"1h"}`, 200, "wrote directly"},
		{promote, "/v1/links/old/promote", json, `{"topics":["mirror-a"],"quiet":"0s"}`, 200, `"topic":"mirror-a"`},
		{failover, "/v1/links/old/failover", json, `{"margin":-1}`, 400, "margin"},
		{failover, "/v1/links/old/failover", json, `{}`, 200, `"end":1`},
	} {
		s.do(e)
	}
	s.standby(target)
}

// standby reads the jobs of a broker as its standby would.
func (s *session) standby(b *nodetest.Broker) {
	const ledgers = "GET /v1/standby/topics/{topic}/partitions/{partition}"
	const export = "POST /v1/standby/export"
	var topic struct{ ID string }
	b.Do("GET /v1/topics/mirror-a", "", &topic)
	b.Do("PUT /v1/queues/copied", `{"topics":["mirror-a"]}`, nil)
	for _, e := range []exchange{
		{export, "", []string{"Content-Type", asJSON}, `{"part":"jobs","topics":["mirror-a"]}`, 200, `"name":"copied"`},
		{export, "", []string{"Content-Type", asJSON}, `{"part":"topics","have":{"0":"old"}}`, 200, `"mirror-b":`},
		{export, "", []string{"Content-Type", asJSON}, `{"part":"users"}`, 400, "must be topics, groups or jobs"},
		{ledgers, "/v1/standby/topics/mirror-a/partitions/0?standby=x&topicId=" + topic.ID, nil, "", 400, "must be a UUID"},
		{ledgers, "/v1/standby/topics/mirror-a/partitions/0?unless=0&topicId=" + topic.ID, nil, "", 200, `"name":"copied"`},
		{ledgers, "/v1/standby/topics/mirror-a/partitions/1?topicId=" + topic.ID, nil, "", 409, "no partition 1"},
	} {
		s.do(e)
	}
}

package api_test

import (
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func (s *session) backups() {
	defer func(url string) { s.url = url }(s.url)
	s.url = nodetest.StartWithStore(s.t, storetest.NewMemory()).URL
	s.do(exchange{"POST /v1/backups", "", nil, "", 200, `"consistent":true`})
	s.do(exchange{"POST /v1/backups/adopt", "", nil, "", 204, ""})
}

package api_test

import (
	"context"
	"net/http/httptest"
	"testing"

	"github.com/skeinmq/skein/internal/base/memory"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/transport/adminhttp"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"github.com/skeinmq/skein/internal/transport/producehttp"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// degraded reports states that a test cannot hold a single node in.
type degraded struct{ core.ClusterAdmin }

func (degraded) Readiness(context.Context, core.Caller, bool) []string {
	return []string{"test: not yet"}
}

func (degraded) Recover(context.Context, core.Caller, []topology.Replica, topology.Offset) (topology.Recovered, error) {
	return topology.Recovered{Gone: []topology.GenerationID{{Version: 1}}}, nil
}

func (degraded) Commit(context.Context, core.Caller, *core.OutboxRequest) (core.OutboxResult, error) {
	return core.OutboxResult{Pending: true, Receipts: []core.OutboxReceipt{{Topic: "a", Records: 1}}}, nil
}

// serveDegraded serves the handlers of a degraded cluster and returns their URL.
func serveDegraded(t *testing.T) string {
	router := httpd.NewRouter()
	(&adminhttp.API{
		Cluster: degraded{},
		// No test calls these.
		Metadata: struct{ core.Metadata }{}, Topics: struct{ core.TopicAdmin }{}, Groups: struct{ core.GroupAdmin }{},
		Security: struct{ core.SecurityAdmin }{}, Links: struct{ report.Admin }{},
	}).Register(router)
	producehttp.NewHandler(producehttp.Config{Budget: &memory.Budget{Limit: 1 << 20}}).RegisterTransactions(router, degraded{})
	router.Handle("GET /status", adminhttp.Status(adminhttp.StatusClient, 9250, func() bool { return false }))
	server := httptest.NewServer(router)
	t.Cleanup(server.Close)
	return server.URL
}

package producehttp

import (
	"net/http/httptest"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
	"github.com/skeinmq/skein/internal/producing/producingtest"
	"github.com/skeinmq/skein/internal/transport/httpd"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	recordbatch.Warm()
	goleak.VerifyTestMain(m)
}

// testHandler is a Handler in front of a produce service.
type testHandler struct {
	*producingtest.Service
	handler *Handler
	router  *httpd.Router
}

func newTestHandler(t testing.TB, cc producing.CoalescerConfig, change func(*Config)) *testHandler {
	t.Helper()
	d := &testHandler{Service: producingtest.Start(t, cc), router: httpd.NewRouter()}
	cfg := Config{Appender: d.Producer, Budget: d.Budget()}
	if change != nil {
		change(&cfg)
	}
	d.handler = NewHandler(cfg)
	d.handler.Register(d.router)
	return d
}

func (d *testHandler) do(c fixture.Call) *httptest.ResponseRecorder { return c.Do(d.router) }

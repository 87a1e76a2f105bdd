package producehttp

import (
	"net/http/httptest"
	"testing"

	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
	"github.com/skeinmq/skein/internal/producing/producingtest"
	"github.com/skeinmq/skein/internal/recordbatch"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	recordbatch.Warm()
	goleak.VerifyTestMain(m)
}

// httpDoor is a Handler in front of a produce service.
type httpDoor struct {
	*producingtest.Service
	handler *Handler
	router  *httpd.Router
}

func newHTTPDoor(t testing.TB, cc producing.CoalescerConfig, change func(*Config)) *httpDoor {
	t.Helper()
	d := &httpDoor{Service: producingtest.Start(t, cc), router: httpd.NewRouter()}
	cfg := Config{Appender: d.Producer, Budget: d.Budget()}
	if change != nil {
		change(&cfg)
	}
	d.handler = NewHandler(cfg)
	d.handler.Register(d.router)
	return d
}

func (d *httpDoor) do(c fixture.Call) *httptest.ResponseRecorder { return c.Do(d.router) }

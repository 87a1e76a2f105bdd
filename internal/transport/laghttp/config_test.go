package laghttp

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

func TestLogLevelMustNotRepeat(t *testing.T) {
	before := zerolog.GlobalLevel()
	defer zerolog.SetGlobalLevel(before)
	post := func(body string) *httptest.ResponseRecorder {
		w := httptest.NewRecorder()
		New(Config{}).setLevel(w, httptest.NewRequest(http.MethodPost, "/v3/admin/loglevel", strings.NewReader(body)))
		return w
	}
	w := post(`{"Level":"info","level":"fatal"}`)
	if w.Code != http.StatusBadRequest || !strings.Contains(w.Body.String(), `duplicate field \"level\"`) || zerolog.GlobalLevel() != before {
		t.Errorf("status %d, level %s: %s", w.Code, zerolog.GlobalLevel(), w.Body)
	}
	if w := post(`{"level":"fatal"} and more`); w.Code != http.StatusOK || zerolog.GlobalLevel() != zerolog.FatalLevel {
		t.Errorf("with trailing text: status %d: %s", w.Code, w.Body)
	}
}

package console

import (
	"context"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/schema"
)

// registryOutage is a cluster whose schemas cannot be read. Its other methods panic.
type registryOutage struct {
	core.Fetcher
	topicErr error
}

func (o registryOutage) FindTopic(_ context.Context, _ core.Caller, name string) (topology.Topic, error) {
	return topology.Topic{Name: name}, o.topicErr
}

func (registryOutage) Latest(context.Context, string) (core.SchemaVersion, *schema.Schema, error) {
	return core.SchemaVersion{}, nil, topology.ErrUnavailable
}

func TestProduceFormKeepsItsSchemasDuringAnOutage(t *testing.T) {
	for outage, kept := range map[registryOutage]string{
		{}:                                  `name="(keyAs|as)"[^<]*<option value="schema" selected`,
		{topicErr: topology.ErrUnavailable}: `type="hidden" name="(keyAs|as)" value="schema"`,
	} {
		form := strings.NewReader("key=1&keyAs=schema&value=2&as=schema")
		w := httptest.NewRecorder()
		cfg := Config{Broker: &core.Broker{Fetcher: outage}, Schemas: outage}
		Mount(cfg, nil).ServeHTTP(w, httptest.NewRequest(http.MethodPost, "/ui/topic/produce?topic=t", form))
		choices := regexp.MustCompile(kept).FindAllString(w.Body.String(), -1)
		if w.Code != http.StatusServiceUnavailable || len(choices) != 2 {
			t.Errorf("got %d, want 503 and two matches of %s in:\n%s", w.Code, kept, w.Body)
		}
	}
}

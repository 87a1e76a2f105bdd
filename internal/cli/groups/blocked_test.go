package groups

import (
	"errors"
	"net/http"
	"testing"

	"github.com/skeinmq/skein/internal/apiclient"
)

func TestMissingRouteIsBlamedOnAnOldBroker(t *testing.T) {
	for detail, want := range map[string]bool{
		`404 page not found: this port does not serve "/v1/groups/g/skip"`: true,
		`unknown group: "g"`: false,
	} {
		err := explainOldBroker(&apiclient.Error{Status: http.StatusNotFound, Detail: detail})
		if errors.Is(err, errOldBroker) != want {
			t.Errorf("%s became %v", detail, err)
		}
	}
}

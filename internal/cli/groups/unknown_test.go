package groups

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
)

// clientOfPartialCluster returns a client of a cluster that cannot read all offsets of its only group.
func clientOfPartialCluster(t *testing.T) *apiclient.Client {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/groups":
			fmt.Fprint(w, `{"groups":[{"name":"g","topics":["t"],"lag":0,"incomplete":true}]}`)
		case "/v1/groups/g":
			fmt.Fprint(w, `{"name":"g","incomplete":true,"partitions":[{"topic":"t","updated":"2001-01-01T00:00:00Z"}]}`)
		default:
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"status":503,"detail":"no leader"}`)
		}
	}))
	t.Cleanup(server.Close)
	client, err := apiclient.New(apiclient.Config{Brokers: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return client
}

func TestLagOfAllShowsAnUnknownGroup(t *testing.T) {
	var out strings.Builder
	a := commands{Env: &command.Env{Out: &out}}
	snapshot, err := a.lagOfAll(t.Context(), clientOfPartialCluster(t))
	if err == nil {
		err = snapshot.Print()
	}
	if err != nil || !regexp.MustCompile(`\ng +unknown +unknown .*no leader`).MatchString(out.String()) {
		t.Errorf("got %v and:\n%s", err, &out)
	}
}

func TestIncompleteGroupIsNotIdle(t *testing.T) {
	_, isIdle, err := lastCommitBefore(t.Context(), clientOfPartialCluster(t), "g", time.Now())
	if isIdle || err == nil {
		t.Errorf("idle: %v, error: %v", isIdle, err)
	}
}

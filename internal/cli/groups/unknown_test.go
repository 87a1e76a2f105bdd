package groups

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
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
	snapshot, err := lagOfAll(t.Context(), clientOfPartialCluster(t))
	if err != nil || !regexp.MustCompile(`\ng +Unknown +unknown .*no leader`).MatchString(snapshot.Text) {
		t.Errorf("got %v and:\n%s", err, snapshot.Text)
	}
}

func TestIncompleteGroupIsNotIdle(t *testing.T) {
	_, isIdle, err := lastCommitBefore(t.Context(), clientOfPartialCluster(t), "g", time.Now())
	if isIdle || err == nil {
		t.Errorf("idle: %v, error: %v", isIdle, err)
	}
}

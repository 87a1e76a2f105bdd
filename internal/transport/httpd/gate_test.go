package httpd_test

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/transport/httpd"
)

func TestGateAbortsOnlyWhatOutlastsTheDrain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gate httpd.Gate
		drained := 0
		aborted := make(chan string, 3)
		enter := func(name string) (leave func()) {
			leave, err := gate.Enter(func() { drained++ }, func() { aborted <- name })
			if err != nil {
				t.Fatal(err)
			}
			return leave
		}
		leave := enter("quick")
		enter("blocked")
		gate.Close(topology.ErrUnavailable)
		leave()
		gate.Open()
		enter("later")
		time.Sleep(time.Second)
		if drained != 2 || len(aborted) != 1 || <-aborted != "blocked" {
			t.Errorf("drained %d; want two drained, and only the blocked one aborted", drained)
		}
	})
}

func TestGateDisconnectsBlockedRequest(t *testing.T) {
	t.Parallel()
	var gate httpd.Gate
	routes, entered, release := slowHandler()
	defer close(release)
	s := start(t, httpd.Config{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := gate.Serve(w, r, routes); err != nil {
			httpd.RefuseError(w, err)
		}
	})})
	for _, client := range []*http.Client{h1(t), h2(t)} {
		gate.Open()
		blocked := ask(client, s.url("/deaf"))
		<-entered
		gate.Close(topology.ErrUnavailable)
		if a := <-blocked; a.err == nil || isTimeout(a.err) {
			t.Errorf("got %+v, want a closed connection without a response", a)
		}
	}
}

//go:build integration

package restore_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/archive/restore/receiver"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// offsetLimit is a transport that fails its test if a request has more offsets than the limit.
type offsetLimit struct {
	t     *testing.T
	limit int
	next  http.RoundTripper
}

func (o offsetLimit) RoundTrip(r *http.Request) (*http.Response, error) {
	if !strings.HasSuffix(r.URL.Path, "/restore/metadata") {
		return o.next.RoundTrip(r)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	var m receiver.Metadata
	if err := json.Unmarshal(body, &m); err != nil {
		return nil, err
	}
	offsets := 0
	for _, g := range m.Document.Groups {
		offsets += len(g.Offsets)
	}
	if offsets > o.limit {
		o.t.Errorf("a request has %d offsets", offsets)
	}
	r = r.Clone(r.Context())
	r.Body = io.NopCloser(bytes.NewReader(body))
	return o.next.RoundTrip(r)
}

// Each offset is a write to its own log, so a request with thousands would time out in every attempt.
func TestManyGroupsAreRestoredInSmallRequests(t *testing.T) {
	t.Parallel()
	const groups, partitions = 30, 40
	s, b := newSource(t), nodetest.Start(t)
	s.doc.Topics = []manifest.Topic{{Name: "a", ID: uuid.NewString(), Partitions: partitions}}
	for i := range groups {
		g := manifest.Group{Name: fmt.Sprint("g", i)}
		for p := range topology.Partition(partitions) {
			g.Offsets = append(g.Offsets, manifest.Offset{Topic: "a", Partition: p})
		}
		s.doc.Groups = append(s.doc.Groups, g)
	}
	s.cut()
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	api, err := apiclient.New(apiclient.Config{Brokers: b.URL, Timeout: time.Minute, Transport: offsetLimit{t, 512, transport}})
	must(t, err)
	defer api.Close()

	must(t, plan(t, s.store, api, restore.Request{}).Do(t.Context()))
	for _, g := range s.doc.Groups {
		committed := 0
		for _, p := range b.Group(g.Name).Partitions {
			if p.Committed != nil {
				committed++
			}
		}
		if committed != partitions {
			t.Errorf("group %s has %d offsets, want %d", g.Name, committed, partitions)
		}
	}
}

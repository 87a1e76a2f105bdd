package console

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
)

// failingGroup has a dead-letter topic of one partition, to which every redelivered record returns.
type failingGroup struct {
	core.Fetcher
	core.Appender
	core.GroupAdmin
	log         []recordbatch.Record
	redelivered []topology.Offset
}

func (g *failingGroup) add(headers []recordbatch.RecordHeader) {
	g.log = append(g.log, recordbatch.Record{Offset: topology.Offset(len(g.log)), Headers: headers})
}

func (g *failingGroup) fail(offset topology.Offset) {
	g.add([]recordbatch.RecordHeader{
		{Key: deadletter.HeaderGroup, Value: []byte("g")},
		{Key: deadletter.HeaderPartition, Value: []byte("0")},
		{Key: deadletter.HeaderOffset, Value: fmt.Append(nil, offset)},
	})
}

func (g *failingGroup) FindTopic(_ context.Context, _ core.Caller, name string) (topology.Topic, error) {
	return topology.Topic{Name: name, Partitions: 1}, nil
}

func (g *failingGroup) Fetch(_ context.Context, _ core.Caller, r core.FetchRequest, respond core.Responder[core.FetchResult]) error {
	if encoder := r.Encoding.New(&core.Buffer{}); r.Start.Kind == core.FromOffset {
		encoder.Append(&core.RecordRun{Records: g.log[r.Start.Offset:]})
	}
	end := topology.Offset(len(g.log))
	_, err := respond(&core.FetchResult{Next: end, HighWatermark: end})
	return err
}

func (g *failingGroup) Append(_ context.Context, _ core.Caller, r *core.AppendRequest) (core.AppendResult, error) {
	g.add(r.Records.(core.Records)[0].Headers)
	return core.AppendResult{}, nil
}

func (g *failingGroup) Redeliver(_ context.Context, _ core.Caller, _ string, r topology.RedeliverRequest) error {
	g.redelivered = append(g.redelivered, r.Offset)
	g.fail(r.Offset)
	return nil
}

func TestRedeliverAllContinuesWhenTimeIsShort(t *testing.T) {
	g, want := &failingGroup{}, []topology.Offset{7, 8, 9}
	for _, offset := range want {
		g.fail(offset)
	}
	form := url.Values{"group": {"g"}, "confirmed": {""}}
	r := &request{
		Config: &Config{Broker: &core.Broker{Fetcher: g, Appender: g, GroupAdmin: g}},
		Form:   form, in: &http.Request{URL: &url.URL{}, PostForm: form},
	}
	r.FeatureLevel = func() topology.FeatureLevel { return topology.Level6 }
	for sent := 1; sent <= len(want); sent++ {
		var cancel context.CancelFunc
		r.ctx, cancel = context.WithTimeout(t.Context(), redeliverMargin-1)
		_, err := redeliverAll(r, "letters")
		cancel()
		var more *confirmation
		if last := sent == len(want); last && err != nil || !last && !errors.As(err, &more) {
			t.Fatalf("request %d of %d returned %v", sent, len(want), err)
		}
		if !slices.Equal(g.redelivered, want[:sent]) {
			t.Fatalf("redelivered %v, want %v", g.redelivered, want[:sent])
		}
	}
}

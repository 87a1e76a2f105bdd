package console

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// failingGroup has a dead-letter topic of one partition, to which every redelivered record returns.
type failingGroup struct {
	core.Fetcher
	core.Appender
	core.GroupAdmin
	core.DeadLetters
	end         topology.Offset // of the dead-letter topic
	open        []core.DeadLetter
	redelivered []topology.Offset
}

func (g *failingGroup) fail(offset topology.Offset) {
	g.open = append(g.open, core.DeadLetter{Job: topology.JobID{Offset: offset}, Letter: core.LetterLocation{Offset: g.end}})
	g.end++
}

func (g *failingGroup) FindTopic(_ context.Context, _ core.Caller, name string) (topology.Topic, error) {
	return topology.Topic{Name: name, Partitions: 1}, nil
}

func (g *failingGroup) ListDeadLetters(context.Context, core.Caller, core.DeadLetterQuery, int) (core.DeadLetterPage, error) {
	return core.DeadLetterPage{Letters: slices.Clone(g.open)}, nil
}

// Append closes the letter that a mark names.
func (g *failingGroup) Append(_ context.Context, _ core.Caller, r *core.AppendRequest) (core.AppendResult, error) {
	offset, isMark := parseMark(&r.Records.(core.Records)[0])
	g.open = slices.DeleteFunc(g.open, func(l core.DeadLetter) bool { return isMark && l.Letter.Offset == offset })
	g.end++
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
	form := url.Values{"group": {"g"}, "confirmed": {digest(nil)}}
	r := &request{
		Config: &Config{Broker: &core.Broker{Fetcher: g, Appender: g, GroupAdmin: g, DeadLetters: g}},
		Form:   form, in: &http.Request{URL: &url.URL{}, PostForm: form},
	}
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

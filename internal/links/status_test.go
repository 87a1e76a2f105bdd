package links

import (
	"context"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/links/source"
)

// catalogView is one broker's catalog. Current updates it from leader, and fails if that is nil.
type catalogView struct {
	Catalog
	known, leader map[string]topology.Topic
}

func (v catalogView) List() []topology.Topic { return slices.Collect(maps.Values(v.known)) }

func (v catalogView) Lookup(name string) (topology.Topic, bool) {
	t, ok := v.known[name]
	return t, ok
}

func (v catalogView) Current(_ context.Context, name string) (topology.Topic, error) {
	if v.leader == nil {
		return topology.Topic{}, topology.ErrUnavailable
	}
	v.known[name] = v.leader[name]
	return v.known[name], nil
}

// soleLeader is a cluster in which broker 0 leads the whole ring.
type soleLeader struct {
	Cluster
	call.Ring
	calls call.Handlers
}

func (*soleLeader) Leaders() []call.Leader { return []call.Leader{{Broker: 0}} }

func (*soleLeader) Serving(context.Context, token.Range, call.Needs) (topology.Version, error) {
	return 1, nil
}

func (l *soleLeader) Call(ctx context.Context, _ topology.Ordinal, name string, body []byte) ([]byte, error) {
	return l.calls[name](ctx, 1, body)
}

// statusAt returns the status at a broker with the given catalog, after another broker has synced.
func statusAt(t *testing.T, view catalogView, synced map[string]topology.Topic) report.Link {
	t.Helper()
	cluster := new(soleLeader)
	cfg := Config{Cluster: cluster, Ring: cluster, Links: []source.Link{{Name: "main"}}, Catalog: catalogView{known: synced}}
	leader := New(cfg)
	leader.links["main"].syncer.latest.Store(&report.Sync{Time: time.Now()})
	cluster.calls = leader.Calls()

	cfg.Self = 1
	cfg.Catalog = view
	links, err := New(cfg).Links(t.Context(), core.Caller{})
	if err != nil {
		t.Fatal(err)
	}
	return links[0]
}

func TestStatusCoversWhatItsSyncHasAdded(t *testing.T) {
	mirrorWith := func(partitions int, state topology.ImportState) map[string]topology.Topic {
		return map[string]topology.Topic{"t": {Name: "t", Partitions: partitions, Import: topology.TopicImport{Source: "main", State: state}}}
	}
	synced := mirrorWith(3, topology.ImportFollowing)
	for missed, stale := range map[string]map[string]topology.Topic{
		"creation":   {},
		"growth":     mirrorWith(1, topology.ImportFollowing),
		"recreation": mirrorWith(3, topology.ImportRetiring),
	} {
		t.Run(missed, func(t *testing.T) {
			link := statusAt(t, catalogView{known: stale}, synced)
			if len(link.Sync.TopicProblems) != 1 {
				t.Errorf("without the topic's leader, want a problem: %+v", link)
			}
			link = statusAt(t, catalogView{known: stale, leader: synced}, synced)
			isListed := len(link.Topics) == 1 && len(link.Topics[0].Partitions) == 3
			if !isListed || len(link.Sync.Problems) > 0 {
				t.Errorf("want 3 partitions and no problem: %+v", link)
			}
		})
	}
}

package links

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/source"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

type storedTopic struct {
	Catalog
	topic topology.Topic
}

func (c storedTopic) Lookup(string) (topology.Topic, bool) { return c.topic, true }

func TestStoredOpenTopicWithoutImportEndsReportsLaterWrites(t *testing.T) {
	var catalog storedTopic
	const stored = `{"name":"t","partitions":1,"state":"active","import":{"state":"done","source":"old"}}`
	if err := json.Unmarshal([]byte(stored), &catalog.topic); err != nil {
		t.Fatal(err)
	}
	brokers, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	defer brokers.Close()
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	l := New(Config{Links: []source.Link{{Name: "old"}}, Catalog: catalog}).links["old"]
	l.src = &source.Source{Admin: kadm.NewClient(client)}
	y := &syncer{link: l}

	// The first record may have been mirrored, because it precedes the first sync.
	for _, want := range []string{"", "has 1 offsets that were not mirrored", "has 2 offsets that were not mirrored"} {
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "t"}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		var result synced
		result.AddTopicProblems(y.stragglers(t.Context(), []manifest.Topic{{Name: "t", Partitions: 1}})...)
		got := strings.Join(result.Problems, "; ")
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

package topics_test

import (
	"encoding/json"
	"testing"

	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

// loadStored opens a catalogue whose log has one record, that of the topic "t".
func loadStored(t *testing.T, stored string) (*topics.Catalogue, topology.Topic) {
	t.Helper()
	d := newDisk()
	log := topology.TopicsTopic.Log(topology.TopicsTopic.PartitionOf(token.OfString("t")))
	d.add(log, seal([]recordbatch.Record{{Key: []byte("t"), Value: []byte(stored)}}))
	c := open(t, d, func(cfg *topics.Config) {
		cfg.Archive = true
		cfg.Authenticated = true
		cfg.Defaults.Partitioner = topology.PartitionerMurmur2
	})
	topic, exists := c.Lookup("t")
	if !exists {
		t.Fatal("the topic was not loaded")
	}
	// Brokers compare their catalogs by a digest of this encoding.
	if encoded, _ := json.Marshal(topic); string(encoded) != stored {
		t.Errorf("loaded as\n%s, want\n%s", encoded, stored)
	}
	return c, topic
}

// The topic has grown, and lacks creator, kafkaLimits, a partitioner and growths.
func TestStoredTopicWithoutOptionalFields(t *testing.T) {
	c, stored := loadStored(t, `{"name":"t","id":"07000000-0000-0000-0000-000000000000","partitions":6,"config":{},"state":"active",`+
		`"created":"2026-01-01T00:00:00Z","updated":"2026-01-02T00:00:00Z","initialPartitions":3}`)
	grown, err := c.Update(as(t, "User:a"), "t", topology.TopicPatch{Partitions: 8})
	if err != nil {
		t.Fatal(err)
	}
	for _, topic := range []topology.Topic{stored, grown} {
		if topic.Partitioner() != topology.PartitionerRing || topic.Layout() != 3 || topic.Creator != "" {
			t.Errorf("its keys, its partitions or its owner have changed: %+v", topic)
		}
	}
	if history := grown.GrowthHistory(); len(history) != 1 {
		t.Errorf("growths %+v, want only the new one", history)
	}
}

func TestStoredKafkaConfigsThatAreInvalidOrOnlyText(t *testing.T) {
	c, stored := loadStored(t, `{"name":"t","id":"07000000-0000-0000-0000-000000000000","partitions":1,"config":{"kafka":{`+
		`"local.retention.ms":"1000","max.compaction.lag.ms":"soon","min.insync.replicas":"-3"}},"state":"active",`+
		`"created":"2026-01-01T00:00:00Z","updated":"2026-01-01T00:00:00Z"}`)
	if rules := stored.Config.Rules(); rules.MinInSyncReplicas() != 0 || rules.MaxCompactionLagMS() != 0 {
		t.Errorf("an invalid value is in force: %+v", rules)
	}
	tiered, err := c.Update(bg(t), "t", topology.TopicPatch{RemoteStorage: topology.Change[bool]{Set: true, Value: new(true)}})
	if err != nil {
		t.Fatalf("the stored values block another change: %v", err)
	}
	if age, _, isTiered := c.LocalRetention(&tiered); !isTiered || age != 0 {
		t.Errorf("tiered %t, with a local retention of %s; want none", isTiered, age)
	}
}

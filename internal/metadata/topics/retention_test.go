package topics_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

func TestT11UnconfirmedDefaultsDeleteNothing(t *testing.T) {
	var confirmed atomic.Bool
	c := open(t, newDisk(), func(cfg *topics.Config) {
		cfg.Defaults.Retention = func() (topology.TopicConfig, bool) {
			return topology.TopicConfig{RetentionMS: new(int64(1000)), RetentionBytes: new(int64(99))}, confirmed.Load()
		}
	})
	follows, _, err := c.Create(bg(t), "follows", 1, topology.TopicConfig{})
	if err != nil {
		t.Fatal(err)
	}
	own, _, err := c.Create(bg(t), "own", 1, topology.TopicConfig{RetentionMS: new(int64(5))})
	if err != nil {
		t.Fatal(err)
	}

	if p, _ := c.Policy(follows.ID); p.RetentionAge > 0 || p.RetentionBytes > 0 {
		t.Errorf("unconfirmed limits apply: %+v", p)
	}
	if shown := *c.EffectiveConfig(follows).RetentionMS; shown != 1000 {
		t.Errorf("the topic shows a retention of %d ms", shown)
	}
	if p, _ := c.Policy(own.ID); p.RetentionAge != 5*time.Millisecond {
		t.Errorf("the topic's own limit does not apply: %+v", p)
	}
	confirmed.Store(true)
	if p, _ := c.Policy(follows.ID); p.RetentionAge != time.Second || p.RetentionBytes != 99 {
		t.Errorf("confirmed limits do not apply: %+v", p)
	}
}

// withOldTopics makes every topic an hour old, so that the short retention of an import applies (A22).
func withOldTopics(cfg *topics.Config) {
	cfg.Age = func(time.Time) time.Duration { return time.Hour }
}

func TestA22ImportedRecordsAgeFromTheImport(t *testing.T) {
	t.Run("restore", func(t *testing.T) {
		checkAgeFromImport(t, topology.TopicImport{State: topology.ImportRestoring, Source: "cuts/old/20270105T000000.000Z-0"})
	})
	t.Run("link", func(t *testing.T) {
		checkAgeFromImport(t, topology.TopicImport{State: topology.ImportFollowing, Source: "primary"})
	})
}

func checkAgeFromImport(t *testing.T, state topology.TopicImport) {
	var age atomic.Int64
	c := open(t, newDisk(), func(cfg *topics.Config) {
		cfg.Age = func(time.Time) time.Duration { return time.Duration(age.Load()) }
	})
	restored, err := c.CreateImport(bg(t), "t", 1, topology.TopicConfig{RetentionMS: new(time.Hour.Milliseconds())}, state)
	if err == nil {
		_, err = c.FinishImport(bg(t), &restored, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	for sinceRestore, want := range map[time.Duration]time.Duration{0: 0, 59 * time.Minute: 0, 61 * time.Minute: time.Hour} {
		age.Store(int64(sinceRestore))
		if p, _ := c.Policy(restored.ID); p.RetentionAge != want {
			t.Errorf("%s after the import, the age limit is %s, want %s", sinceRestore, p.RetentionAge, want)
		}
	}

	// Readers are warned before the old records expire all at once.
	age.Store(int64(54 * time.Minute))
	p, _ := c.Policy(restored.ID)
	for recordAge, want := range map[time.Duration]float64{30 * time.Minute: 0.5, 24 * time.Hour: 0.9} {
		if used := p.RetentionUsed(recordAge, 1); used != want {
			t.Errorf("a record of %s has used %g of its retention, want %g", recordAge, used, want)
		}
	}
}

package topics_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/metadata/topics"
)

var following = topology.TopicImport{State: topology.ImportFollowing, Source: "link", Jobs: true}

func retire(t *testing.T, c *topics.Catalogue, mirror topology.Topic) topology.Topic {
	t.Helper()
	retiring, err := c.MoveImport(bg(t), &mirror, topology.ImportRetiring)
	if err != nil {
		t.Fatal(err)
	}
	retired, err := c.Retire(bg(t), &retiring)
	again, errAgain := c.Retire(bg(t), &retiring)
	if err != nil || errAgain != nil || retired.ID != mirror.ID || again.Name != retired.Name {
		t.Fatalf("retired as %+v, %v, and then as %+v, %v", retired, err, again, errAgain)
	}
	return retired
}

func TestRetire(t *testing.T) {
	c := open(t, newDisk(), withOldTopics)
	for _, test := range []struct{ name, former string }{
		{name: "a.b", former: "a.b"},
		{name: strings.Repeat("x", 249)},
	} {
		config := topology.TopicConfig{RetentionMS: new(int64(5000))}
		mirror, err := c.CreateImport(bg(t), test.name, 1, config, following)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Retire(bg(t), &mirror); !errors.Is(err, topology.ErrConflict) {
			t.Errorf("retiring a topic that is following: %v", err)
		}
		retired := retire(t, c, mirror)
		if former, ok := topology.ParseRetiredName(retired.Name); !ok || former != test.former {
			t.Errorf("%s is retired as %s", test.name, retired.Name)
		}
		if _, exists := c.Lookup(test.name); exists {
			t.Errorf("the name %s is still taken", test.name)
		}
		if policy, _ := c.Policy(mirror.ID); policy.RetentionAge != 0 {
			t.Errorf("the records of a retired topic expire: %+v", policy)
		}
	}
}

// A broker is down while a mirror is retired, and its name is taken again.
func TestT10MissedRetirementKeepsTheData(t *testing.T) {
	for name, catchUp := range map[string]func(*churning){
		"it learns of the next topic first": func(c *churning) {
			if _, err := c.brokers[2].cat.Current(bg(c.t), "t"); err != nil {
				c.t.Fatal(err)
			}
		},
		"it leads": func(c *churning) { c.lead(2) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startChurning(t, false)
				leader := c.brokers[0].cat
				mirror, err := leader.CreateImport(bg(t), "t", 1, topology.TopicConfig{}, following)
				if err != nil {
					t.Fatal(err)
				}
				for _, b := range c.brokers {
					b.d.produce(mirror.ID)
				}
				c.set(func() { c.down[2] = true })
				retired := retire(t, c.brokers[1].cat, mirror)
				next := c.create("t")
				// The retired topic gets the later record, and a snapshot replaces the earlier ones.
				for n := range 8 {
					patch := topology.TopicPatch{RetentionMS: topology.Change[int64]{Set: true, Value: new(int64(5000 + n))}}
					if _, err := leader.Update(bg(t), retired.Name, patch); err != nil {
						t.Fatal(err)
					}
				}
				time.Sleep(expiry)
				if n := c.records(); n != 2 {
					t.Fatalf("the log has %d records", n)
				}
				synctest.Wait() // a digest of this instant would tell the broker everything first
				c.set(func() { c.down[2] = false })
				catchUp(c)
				if got, err := c.brokers[2].cat.Current(bg(t), "t"); got.ID != next.ID {
					t.Fatalf("the name has the topic %s: %v", got.ID, err)
				}
				time.Sleep(time.Minute)
				c.restart(c.brokers[2], func() {})
				c.wantAll("t", next.ID)
				c.wantAll(retired.Name, mirror.ID)
				for _, b := range c.brokers {
					if !slices.Contains(b.d.Topics(), mirror.ID) || len(b.cat.List()) != 2 {
						t.Errorf("broker %d has the data %v and the topics %v", b.self, b.d.Topics(), b.cat.List())
					}
				}
			})
		})
	}
}

func TestT10MissedRetirementAndDeletionDropTheData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startChurning(t, false)
		mirror, err := c.brokers[0].cat.CreateImport(bg(t), "t", 1, topology.TopicConfig{}, following)
		if err != nil {
			t.Fatal(err)
		}
		c.brokers[2].d.produce(mirror.ID)
		c.set(func() { c.down[2] = true })
		c.delete(retire(t, c.brokers[0].cat, mirror).Name)
		c.set(func() { c.down[2] = false })
		time.Sleep(time.Minute)
		if b := c.brokers[2]; len(b.d.Topics())+len(b.cat.List()) > 0 {
			t.Errorf("the broker has the data %v and the topics %v", b.d.Topics(), b.cat.List())
		}
	})
}

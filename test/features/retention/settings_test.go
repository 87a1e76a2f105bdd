//go:build integration

package retention

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/archive/restore"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

// roll restarts the brokers one at a time, with flags that last for that incarnation.
func (c *cluster) roll(flags ...string) {
	for i := range c.Size() {
		c.Start(i, flags...)
		c.AwaitSettled()
	}
}

// createSpread creates a topic that follows the brokers' retention, and has records at every leader.
func (c *cluster) createSpread(topic string) {
	c.ok("POST /v1/topics", fmt.Sprintf(`{"name":%q,"partitions":6}`, topic))
	for p := range 6 {
		c.ok(fmt.Sprintf("POST /v1/topic/%s/messages?partition=%d", topic, p), `"record"`)
	}
}

// deleted returns how many records of a topic retention has deleted.
func (c *cluster) deleted(topic string) (n topology.Offset) {
	for _, l := range nodetest.Decode[core.TopicInfo](c.t, c.ok("GET /v1/topics/"+topic, "")).Logs {
		n += l.Start
	}
	return n
}

func (c *cluster) wantAllRecords(topic string) {
	c.t.Helper()
	time.Sleep(passes)
	if n := c.deleted(topic); n > 0 {
		c.t.Fatalf("retention has deleted %d records of %s", n, topic)
	}
}

// wantInEffect checks the retention settings that each running broker shows.
func (c *cluster) wantInEffect(want conf.Limits) {
	c.t.Helper()
	for _, b := range c.Running() {
		api := c.api.At(b.URL)
		survey := nodetest.Decode[topology.Survey](c.t, api.Want(200, fmt.Sprint("GET /v1/brokers/", b.Ordinal()), ""))
		got, err := conf.ParseLimits(survey.Settings)
		if err != nil || !maps.Equal(got, want) || len(survey.Troubles) > 0 {
			c.t.Fatalf("broker %d has %v (%v) and the troubles %+v, want %v", b.Ordinal(), got, err, survey.Troubles, want)
		}
		shown := nodetest.Decode[core.TopicInfo](c.t, api.Want(200, "GET /v1/topics/events", "")).EffectiveConfig
		if *shown.RetentionMS != want[conf.RetentionAge].TopicValue() || *shown.RetentionBytes != want[conf.RetentionBytes].TopicValue() {
			c.t.Fatalf("broker %d shows the topic with %d ms and %d bytes", b.Ordinal(), *shown.RetentionMS, *shown.RetentionBytes)
		}
	}
}

func (c *cluster) troubles() string {
	var texts []string
	for _, b := range nodetest.Decode[core.ClusterInfo](c.t, c.ok("GET /v1/cluster", "")).Brokers {
		for _, trouble := range b.Troubles {
			texts = append(texts, trouble.What)
		}
	}
	return strings.Join(texts, "\n")
}

func TestMissingSettingsKeepTheRetention(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(c *cluster) {
		c.createSpread("events")
		c.roll("--retention-age=365d", "--retention-bytes=1GiB", "--group-retention=30d", "--transactional-id-retention=90d", "--backup-retention=14d")
		want := c.Broker(0).Settings.Limits()
		c.wantInEffect(want)

		c.restart(func() {})
		c.AwaitSettled()
		c.wantInEffect(want)

		if c.Size() == 1 {
			c.restart(func() {
				if err := os.RemoveAll(filepath.Join(c.DataDir(0), "db")); err != nil {
					c.t.Fatal(err)
				}
			})
			c.AwaitSettled()
			c.wantInEffect(want)
			return
		}
		for i := range c.Size() {
			c.ReplaceDisk(i)
			c.AwaitSettled()
		}
		c.Scale(4)
		c.AwaitSettled()
		c.wantInEffect(want)
	})
}

func TestLongestRetentionHoldsWhileBrokersDisagree(t *testing.T) {
	integration.Simulation(t)
	short := []string{"--retention-age=2s", "--retention-bytes=1", "--group-retention=2s", "--backup-retention=4s"}
	nodetest.Bubble(t, func(t *testing.T) {
		store := storetest.NewMemory()
		c := runWithStore(t, 3, store, "--backup-interval=1s")
		c.createSpread("events")
		c.ok("POST /v1/groups/idle/seek", `{"topic":"events","to":"earliest"}`)
		began := time.Now()
		keepsEarlyCuts := func() bool {
			cuts, err := cut.List(t.Context(), store)
			return err == nil && len(cuts) > 0 && cuts[0].Time.Before(began.Add(2*time.Second))
		}
		keepsGroup := func() bool { return c.api.Do("GET /v1/groups/idle", "").Status == 200 }
		wantEverything := func(trouble string) {
			t.Helper()
			c.wantAllRecords("events")
			if !keepsEarlyCuts() || !keepsGroup() {
				t.Fatalf("early cuts are kept: %t; the group is kept: %t", keepsEarlyCuts(), keepsGroup())
			}
			if got := c.troubles(); !strings.Contains(got, trouble) {
				t.Fatalf("the troubles are %q, want %q", got, trouble)
			}
		}

		c.Start(0, short...)
		c.AwaitSettled()
		c.Start(1, short...)
		c.AwaitSettled()
		wantEverything("its retention-age is 2s, but 7d stays in effect, because broker 2 does not set it")

		c.Kill(2)
		c.Start(0, short...)
		c.AwaitReady()
		wantEverything("because broker 2 does not respond")

		c.Start(2, short...)
		c.AwaitSettled()
		c.await("retention", func() bool { return c.deleted("events") == 6 })
		c.await("the expiry of the group", func() bool { return !keepsGroup() })
		if got := c.troubles(); got != "" {
			t.Errorf("the troubles are %q", got)
		}

		// Retention goes on without a broker, also after a restart without the settings.
		c.Kill(2)
		c.Start(0)
		c.Start(1)
		c.AwaitReady()
		c.createSpread("later")
		c.await("retention without a broker", func() bool { return c.deleted("later") == 6 })
		c.await("the expiry of cuts", func() bool { return !keepsEarlyCuts() })

		// One broker's longer values suffice.
		c.Start(2, "--retention-age=1h", "--retention-bytes=-1")
		c.AwaitSettled()
		c.createSpread("raised")
		c.wantAllRecords("raised")
	})
}

// The cut's records are older than their retention when they are restored into a cluster with a shorter one.
func TestRestoreDeletesNothing(t *testing.T) {
	integration.Simulation(t)
	for _, size := range []int{1, 3} {
		nodetest.Bubble(t, func(t *testing.T) {
			store := storetest.NewMemory()
			source := runWithStore(t, 1, store, "--retention-age=1m")
			source.createSpread("events")
			source.ok("POST /v1/backups", "")
			source.Kill(0)
			source.Stop(0)
			time.Sleep(time.Hour)

			brokers := nodetest.StartCluster(t, size, "--reserve-bytes=16MiB", "--retention-age=2s")
			target := &cluster{brokers, brokers.API(t), t}
			target.restoreFrom(store)
			time.Sleep(passes)
			target.wantAllRecords("events")
			target.await("retention", func() bool { return target.deleted("events") >= 6 })
		})
	}
}

func TestRestoreKeepsBackupRetention(t *testing.T) {
	integration.Simulation(t)
	onOneAndThree(t, func(target *cluster) {
		store := storetest.NewMemory()
		source := runWithStore(target.t, 1, store, "--backup-retention=14d")
		source.createSpread("events")
		source.ok("POST /v1/backups", "")
		want := source.Broker(0).Settings.Limits()

		target.restoreFrom(store)
		time.Sleep(passes)
		target.wantInEffect(want)
		target.restart(func() {})
		target.wantInEffect(want)
	})
}

func (c *cluster) restoreFrom(store *storetest.Memory) {
	c.t.Helper()
	must := func(err error) {
		c.t.Helper()
		if err != nil {
			c.t.Fatal(err)
		}
	}
	client, err := apiclient.New(apiclient.Config{Brokers: c.URL(0), Transport: c.HTTP.Transport, Timeout: time.Minute})
	must(err)
	defer client.Close()
	target, err := restore.Inspect(c.t.Context(), client)
	must(err)
	plan, err := restore.NewPlan(c.t.Context(), store, restore.Request{}, target)
	must(err)
	run := restore.Run{Plan: plan, Store: store, Client: client, Patience: time.Minute, Warn: func(text string) { c.t.Errorf("warning: %s", text) }}
	must(run.Do(c.t.Context()))
}

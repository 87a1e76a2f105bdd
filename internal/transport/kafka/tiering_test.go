//go:build integration

package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/archive/objectstore/storetest"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestTieringConfigs(t *testing.T) {
	t.Parallel()
	c := newConfigClient(t, "--archive-url=file://"+t.TempDir(), "--local-retention-age=1h")
	c.want("remote.storage.enable=true")
	c.want("local.retention.ms=3600000")
	for _, config := range strings.Fields(`local.retention.ms=0 local.retention.ms=-2 local.retention.bytes=-1 local.retention.bytes=4096
		remote.storage.enable=false remote.storage.enable=TRUE`) {
		wantAdminError(t, config, c.alter(config), nil)
		c.want(config)
	}
	wantAdminError(t, "compaction of a tiered topic", c.alter("cleanup.policy=compact"), kerr.InvalidConfig)
	c.b.Do("PATCH /v1/topics/t", `{"config":{"remoteStorage":false,"localRetentionMs":"2h"}}`, nil)
	c.want("remote.storage.enable=false")
	c.want("local.retention.ms=7200000")
}

func TestLocalLimitsStayWithinTheTotalOnes(t *testing.T) {
	t.Parallel()
	c := newConfigClient(t, "--archive-url=file://"+t.TempDir(), "--local-retention-age=1h", "--retention-age=2h")
	for configs, want := range map[string]error{
		"local.retention.ms=7200000":                             nil,
		"local.retention.ms=7200001":                             kerr.InvalidConfig,
		"local.retention.ms=-1":                                  kerr.InvalidConfig,
		"local.retention.ms=-1 retention.ms=-1":                  nil,
		"local.retention.ms=7200001 remote.storage.enable=false": nil,
		"local.retention.bytes=11 retention.bytes=10":            kerr.InvalidConfig,
		"local.retention.bytes=-1 retention.bytes=10":            kerr.InvalidConfig,
		"local.retention.bytes=-2 retention.bytes=10":            nil,
		"retention.ms=1000 remote.storage.enable=true":           kerr.InvalidConfig,
		"retention.ms=1000":                                      nil, // only the broker's default tiers it
	} {
		values, names := map[string]*string{}, []string{}
		for config := range strings.FieldsSeq(configs) {
			name, value, _ := strings.Cut(config, "=")
			values[name], names = &value, append(names, name)
		}
		_, err := kadm.NewClient(c.cl).CreateTopic(t.Context(), 1, -1, values, strings.NewReplacer("=", "_", " ", "_").Replace(configs))
		wantAdminError(t, "create with "+configs, err, want)
		wantAdminError(t, "alter to "+configs, c.alter(strings.Fields(configs)...), want)
		wantAdminError(t, "reset", c.alter(names...), nil)
	}
}

// A3: an eviction changes neither the log start in a Produce response nor the lag of a group.
func TestEvictedTransaction(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	store, dir := storetest.NewMemory(), "--data-dir="+t.TempDir()
	b := nodetest.StartWithStore(t, store, dir)
	b.Do("POST /v1/topics", `{"name":"t","partitions":1,"config":{"remoteStorage":true,"localRetentionMs":1}}`, nil)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	producer := newClient(t, b, kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"))
	must(producer.BeginTransaction(), producer.ProduceSync(ctx, kgo.StringRecord("a"), kgo.StringRecord("b")).FirstErr(), producer.EndTransaction(ctx, kgo.TryCommit))
	admin := kadm.NewClient(producer)
	nodetest.Await(t, "the eviction of the marker", func() bool {
		const earliestLocal = -4
		listed, err := admin.ListOffsetsAfterMilli(ctx, earliestLocal, "t")
		return err == nil && listed["t"][0].Offset == 3
	})
	b.Stop() // the next broker cannot scan the transaction
	b = nodetest.StartWithStore(t, store, dir)
	cl := newClient(t, b)
	admin = kadm.NewClient(cl)
	for at, want := range []int64{2, 1, 0} {
		must(admin.CommitAllOffsets(ctx, "g", kadm.OffsetsList{{Topic: "t", At: int64(at), LeaderEpoch: -1}}.Offsets()))
		if lag := b.Group("g").Partitions[0].Lag; lag != want {
			t.Errorf("lag %d at offset %d, want %d", lag, at, want)
		}
	}
	// Clients that compare their position with the end must get past the marker too.
	var fetched []byte
	nodetest.Await(t, "the download", func() bool {
		fetched = fetchPartitions(t, cl, fetchFrom("t", 2))[0].RecordBatches
		return len(fetched) > 0
	})
	if h, err := recordbatch.Check(fetched); err != nil || !h.Control() || h.Next() != 3 {
		t.Errorf("fetched %+v, %v; want a marker at offset 2", h, err)
	}
	deleted, err := admin.DeleteRecords(ctx, kadm.OffsetsList{{Topic: "t", At: 1}}.Offsets())
	must(err, deleted.Error())
	if p := produceBatch(t, cl, "t", batchFrom(-1, -1, -1, recordbatch.Record{Value: []byte("c")})); p.ErrorCode != 0 || p.LogStartOffset != 1 {
		t.Errorf("Produce: error %d and log start %d, want log start 1", p.ErrorCode, p.LogStartOffset)
	}
}

// A6: a download that hangs delays no other partition, and its end wakes the waiting consumers.
func TestArchivedPartitionDelaysNoOther(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	store := storetest.NewMemory()
	b := nodetest.StartWithStore(t, store, "--idempotency-window=1s")
	b.Do("POST /v1/topics", `{"name":"t","partitions":2,"config":{"remoteStorage":true,"localRetentionMs":1}}`, nil)
	producer := newClient(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "t", Partition: 0, Value: []byte(`"cold"`)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	nodetest.Await(t, "the eviction", func() bool {
		const earliestLocal = -4
		listed, err := kadm.NewClient(producer).ListOffsetsAfterMilli(ctx, earliestLocal, "t")
		return err == nil && listed["t"][0].Offset == 1
	})
	b.Do("PATCH /v1/topics/t", `{"config":{"localRetentionMs":"1h"}}`, nil)
	released := make(chan struct{})
	release := sync.OnceFunc(func() { close(released) })
	defer release()
	store.SetFaults(func(op storetest.Op, key string) storetest.Fault {
		if op == storetest.OpGet && strings.HasPrefix(key, "topics/") || op == storetest.OpPut {
			<-released
		}
		return storetest.None
	})
	b.Add("t", 1, client.Record{Value: []byte(`"tail"`)})

	consumer := newClient(t, b, kgo.ConsumeTopics("t"))
	b.Do("PUT /v1/consumer/register?consumerId=c&group=g&topic=t&from=earliest", "", nil)
	ack := "none"
	poll := func() string {
		resp, err := http.Post(b.URL+"/v1/consumer/poll?consumerId=c&wait=30s&ack="+ack, "", nil)
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
		ack = resp.Header.Get("Skein-Poll-Id")
		body, err := io.ReadAll(resp.Body)
		return fmt.Sprint(resp.Status, string(body), err)
	}
	for _, want := range []string{`"tail"`, `"cold"`} {
		polled := make(chan string, 1)
		go func() { polled <- poll() }()
		if want == `"cold"` {
			release()
		}
		if records := consumer.PollFetches(ctx).Records(); len(records) != 1 || string(records[0].Value) != want {
			t.Errorf("fetched %v, want %s", records, want)
		}
		if body := <-polled; !strings.Contains(body, want) {
			t.Errorf("polled %s, want %s", body, want)
		}
	}
}

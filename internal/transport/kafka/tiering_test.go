package kafka_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/objectstore/storetest"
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

// A6: a download that hangs delays no other partition, and its end wakes the waiting consumers.
func TestArchivedPartitionDelaysNoOther(t *testing.T) {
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
	poll := func() string {
		resp, err := http.Post(b.URL+"/v1/consumer/poll?consumerId=c&wait=30s", "", nil)
		if err != nil {
			return err.Error()
		}
		defer resp.Body.Close()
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

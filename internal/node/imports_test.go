package node

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/skeinmq/skein/internal/localdb"
	"github.com/skeinmq/skein/internal/producing/importing"
	"github.com/spf13/pflag"
)

// openTestNode opens a single broker with optional authentication until the test ends.
func openTestNode(t *testing.T, cfg Config) *node {
	dir := t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	password := filepath.Join(t.TempDir(), "password")
	must(os.WriteFile(password, []byte("a long admin password"), 0o600))
	set := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	conf.RegisterFlags(set)
	must(set.Parse([]string{
		"--brokers=127.0.0.1", "--ordinal=0", "--data-dir=" + dir, "--flush=interval", "--reserve-bytes=1MiB",
		"--client-port=0", "--producer-port=0", "--consumer-port=0", "--metrics-port=0", "--producer-binary-port=0",
		"--gossip-port=0", "--gossip-data-port=0", "--kafka-port=0", "--auth=optional", "--admin-password-file=" + password,
	}))
	settings, err := conf.Load(set, func(string) (string, bool) { return "", false })
	must(err)
	lock, err := localdb.Lock(databaseDir(dir))
	must(err)
	members, err := discovery.NewStatic(0, settings.Hosts)
	must(err)
	cfg.Settings = settings
	n, err := openNode(cfg, members, lock)
	must(err)
	t.Cleanup(func() { must(errors.Join(n.close(), lock.Close())) })
	return n
}

// runNode runs a broker until the test ends.
func runNode(t *testing.T) *node {
	n := openTestNode(t, Config{})
	ctx, stop := context.WithCancel(context.Background())
	stopped := make(chan error)
	go func() { stopped <- n.serve(ctx) }()
	t.Cleanup(func() {
		stop()
		http.DefaultClient.CloseIdleConnections()
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	})
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(2 * time.Millisecond) {
		if reasons := n.admin.Readiness(ctx, core.Caller{}, false); len(reasons) == 0 && n.featureLevel() == topology.LatestLevel {
			return n
		} else if time.Now().After(deadline) {
			t.Fatal(reasons)
		}
	}
}

// sparseBatch covers [from, to), and has records at the given offsets.
func sparseBatch(from, to topology.Offset, at ...topology.Offset) []byte {
	now := time.Now().UnixMilli()
	var records []recordbatch.Record
	for _, offset := range at {
		records = append(records, recordbatch.Record{Offset: offset, Timestamp: now, Value: []byte("v")})
	}
	batch, _ := new(recordbatch.Builder).Rebuild(nil, recordbatch.Header{BaseTimestamp: now, MaxTimestamp: now}.Covering(from, to), records)
	return batch
}

func TestM2M3RestoreKeepsOffsetsAndMetadata(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	n, ctx, admin := runNode(t), t.Context(), core.Caller{Principal: core.Superuser}
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	source := runNode(t).accounts
	must(source.PutUser(ctx, admin, "ann", "a long password"))
	_, secret, err := source.CreateToken(ctx, admin, "ann", "", time.Hour)
	must(err, source.AddACLs(ctx, admin, []core.ACL{{Principal: "ann", Resource: core.ResourceTopic, Name: "t", Operation: core.OpRead}}))
	accounts, err := source.Export()
	must(err)
	_, _, err = n.catalogue.Create(ctx, "taken", 1, topology.TopicConfig{})
	must(err)

	const s = topology.Offset(1<<33 + 5)
	doc := &manifest.Document{
		Topics: []manifest.Topic{{Name: "t", Partitions: 1, Config: topology.TopicConfig{SegmentMS: new(int64(5000))}}},
		Groups: []manifest.Group{
			{Name: "kafka", Kafka: true, Offsets: []manifest.Offset{{Topic: "t", Offset: s + 3, Metadata: "m"}}},
			{Name: "native", Offsets: []manifest.Offset{{Topic: "t", Offset: s + 3, Retries: []manifest.Retry{{Offset: s, Deliveries: 1}}}},
				Settings: &topology.GroupSettingsChange{MaxDeliveries: new(9)}},
		},
		Accounts: accounts,
	}
	apply := func() *manifest.Result {
		return new(manifest.Apply(ctx, n.importTarget, "backup", topology.ImportRestoring, doc))
	}
	if r := apply(); r.Err() != nil || len(r.Behind) != 2 {
		t.Fatalf("before the records: %+v", r)
	}
	topic, _ := n.catalogue.Lookup("t")
	produce := func() error {
		_, err := n.producer.Append(ctx, core.Caller{}, &core.AppendRequest{Topic: "t", HasPartition: true, Records: core.Records{{Timestamp: core.NoTimestamp}}})
		return err
	}
	_, grown := n.catalogue.Update(ctx, "t", topology.TopicPatch{Partitions: 3})
	_, transacted := n.outbox.Commit(ctx, core.Caller{}, &core.OutboxRequest{Topics: []core.OutboxRecords{{Topic: "t", Records: make([]core.OutboxRecord, 1)}}})
	for _, err := range []error{produce(), transacted, grown, logStarts{&n.logs}.AdvanceStart(ctx, &topic, 0, 0)} {
		if !errors.Is(err, topology.ErrUnavailable) {
			t.Errorf("a client changes a closed topic: %v", err)
		}
	}

	importer, batches := n.importer, [][]byte{sparseBatch(s, s+5, s, s+3), sparseBatch(s+9, s+10, s+9)}
	first, err := importer.Open(topic, 0)
	must(err)
	late, err := importer.Open(topic, 0)
	must(err, first.Add(batches[0]), importer.Flush(ctx, first), first.AdvanceStart(ctx, s), late.Add(batches[0]))
	if err := importer.Flush(ctx, late); !errors.Is(err, topology.ErrConflict) {
		t.Errorf("a repeated import: %v", err)
	}
	resumed, err := importer.Open(topic, 0)
	must(err, resumed.Add(batches[0]), resumed.Add(batches[1]), resumed.SkipTo(s+10+importing.Margin), importer.Flush(ctx, resumed))

	doc.Topics[0].Partitions, doc.Topics[0].Config = 2, topology.TopicConfig{RetentionMS: new(int64(-1))}
	must(apply().Err())
	doc.Groups[0].Offsets[0].Offset, doc.Groups[1].Offsets[0].Offset = s, s
	doc.Topics = append(doc.Topics, manifest.Topic{Name: "taken", Partitions: 2})
	if r := apply(); len(r.Problems) != 1 || r.Problems[0].Name != "taken" || r.Behind != nil {
		t.Errorf("with a topic that exists: %+v", r)
	}
	topic, err = n.catalogue.MoveImport(ctx, &topic, topology.ImportDone)
	must(err, produce())
	if topic.Partitions != 2 || !topic.Config.Equal(doc.Topics[0].Config) {
		t.Errorf("topic: %+v", topic)
	}
	reopened, err := importer.Open(topic, 0)
	must(err, reopened.SkipTo(reopened.Next()+1))
	if err := importer.Flush(ctx, reopened); !errors.Is(err, topology.ErrConflict) {
		t.Errorf("an import into an open topic: %v", err)
	}

	c, err := client.New(client.Config{Servers: []string{n.listeners.client.Addr()}})
	must(err)
	defer c.Close()
	var offsets []topology.Offset
	for r, err := range c.Read(ctx, "t", 0, client.FromEarliest().ToEnd()) {
		must(err)
		offsets = append(offsets, topology.Offset(r.Offset))
	}
	if want := []topology.Offset{s, s + 3, s + 9, s + 10 + importing.Margin}; !slices.Equal(offsets, want) {
		t.Errorf("records at %v, want %v", offsets, want)
	}
	for group, retries := range map[string]int{"kafka": 0, "native": 1} {
		g, err := n.groups.DescribeGroup(ctx, admin, group)
		if must(err); *g.Partitions[0].Committed != s+3 || g.Partitions[0].Retries != retries {
			t.Errorf("group %s: at %d, %+v", group, *g.Partitions[0].Committed, g.Partitions[0])
		}
	}
	settings, err := n.groups.GroupSettings(ctx, admin, "native")
	must(err)
	for _, login := range []core.Credentials{{User: "ann", Password: "a long password"}, {Token: secret}} {
		_, err := n.accounts.Authenticate(ctx, login)
		must(err)
	}
	if acls, _ := n.accounts.ListACLs(ctx, admin); len(acls) != 1 || settings.MaxDeliveries != 9 {
		t.Errorf("ACLs %v, settings %+v", acls, settings)
	}
}

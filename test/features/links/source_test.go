//go:build integration || kafka

package links

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestSourceLosesRecords(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "t"))
	must(t, err)
	t.Cleanup(fake.Close)
	var down, truncated atomic.Bool
	fake.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		switch req := req.(type) {
		case *kmsg.FetchRequest:
			if down.Load() {
				return nil, errors.New("down"), true
			}
			resp := req.ResponseKind().(*kmsg.FetchResponse)
			resp.Topics = []kmsg.FetchResponseTopic{{Topic: "t", TopicID: req.Topics[0].TopicID, Partitions: []kmsg.FetchResponseTopicPartition{{ErrorCode: kerr.OffsetOutOfRange.Code}}}}
			return resp, nil, truncated.Load()
		case *kmsg.ListOffsetsRequest:
			resp := req.ResponseKind().(*kmsg.ListOffsetsResponse)
			resp.Topics = []kmsg.ListOffsetsResponseTopic{{Topic: "t", Partitions: []kmsg.ListOffsetsResponseTopicPartition{{Offset: 4}}}}
			return resp, nil, truncated.Load()
		}
		return nil, nil, false
	})
	ctx, source := t.Context(), connect(t, fake.ListenAddrs()[0])
	write := func(n int) {
		for range n {
			must(t, source.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())
		}
	}
	b := startTarget(t, fake.ListenAddrs()[0], "")
	write(1)
	b.awaitPartition("the first record", func(p report.Partition) bool { return p.End == 1 })

	down.Store(true)
	b.awaitPartition("the outage", func(p report.Partition) bool { return p.Problem != "" })
	write(5)
	var start kadm.Offsets
	start.AddOffset("t", 0, 4, -1)
	_, err = kadm.NewClient(source).DeleteRecords(ctx, start)
	must(t, err)
	down.Store(false)
	b.awaitPartition("the rest", func(p report.Partition) bool { return p.End == 6 })
	b.expect("the source deleted 3 offsets before they were mirrored", "status")

	truncated.Store(true)
	if p := b.awaitPartition("the failure", func(p report.Partition) bool { return p.Failed }); p.End != 6 || !strings.Contains(p.Problem, "ends at offset 4") {
		t.Errorf("%+v", p)
	}
	b.expect("error: topic t: partition 0: the source ends at offset 4", "promote", "old")
}

// authentication returns the flags of a broker with a superuser, and a link's settings for that login.
func authentication(t *testing.T) (flags []string, login string) {
	password := filepath.Join(t.TempDir(), "password")
	must(t, os.WriteFile(password, []byte("a long admin password\r\n"), 0o600))
	return []string{"--auth=optional", "--admin-password-file=" + password}, "sasl: {mechanism: SCRAM-SHA-256, username: admin, password-file: '" + password + "'}"
}

func TestACLsAreCopied(t *testing.T) {
	t.Parallel()
	auth, login := authentication(t)
	source, admin := nodetest.Start(t, auth...), core.Caller{Principal: core.Superuser}
	source.Create("t", 1)
	read := core.ACL{Principal: "User:ann", Resource: core.ResourceTopic, Name: "t", Operation: core.OpRead, ExcludeConfigs: true}
	must(t, source.Core.SecurityAdmin.AddKafkaACLs(t.Context(), admin, []core.ACL{read, {Principal: "User:ann", Resource: core.ResourceCluster, Operation: core.OpAlter}}))

	b := startTarget(t, source.KafkaAddr, login, auth...)
	b.expect("a source reveals none:\n  ann\n", "check", "-f", b.file)
	b.expect("", "sync", "old")
	b.expect("a link grants no rights on the cluster", "status")
	b.expect("the groups of HTTP and Go consumers are not copied", "status")
	if acls, err := b.Core.SecurityAdmin.ListACLs(t.Context(), admin); err != nil || len(acls) != 1 || acls[0] != read {
		t.Errorf("%+v, %v", acls, err)
	}
}

func TestRemovedACLStaysRemoved(t *testing.T) {
	t.Parallel()
	auth, login := authentication(t)
	source := nodetest.Start(t, auth...)
	admin := core.Caller{Principal: core.Superuser}
	source.Create("t", 1)
	allow := core.ACL{Principal: "Cert:ann", Resource: core.ResourceTopic, Name: "t", Operation: core.OpRead}
	deny := core.ACL{Principal: "Cert:ann", Resource: core.ResourceTopic, Name: "t", Operation: core.OpWrite, Deny: true, ExcludeConfigs: true}
	must(t, source.Core.SecurityAdmin.AddKafkaACLs(t.Context(), admin, []core.ACL{allow, deny}))
	b := startTarget(t, source.KafkaAddr, login, auth...)
	wantAfterSync := func(want int) {
		t.Helper()
		b.expect("", "sync", "old")
		acls, err := b.Core.SecurityAdmin.ListACLs(t.Context(), admin)
		if err != nil || len(acls) != want || !slices.Contains(acls, deny) {
			t.Fatalf("got %+v and the error %v, want %d ACLs with the deny", acls, err, want)
		}
	}
	wantAfterSync(2)

	must(t, b.Core.SecurityAdmin.RemoveACLs(t.Context(), admin, []core.ACL{allow, deny}))
	wantAfterSync(1)
	b.expect(`allows Cert:ann to read topic "t", because it was removed here`, "status")

	must(t, b.Core.SecurityAdmin.AddACLs(t.Context(), admin, []core.ACL{allow}))
	wantAfterSync(2)
	if status := b.link("status"); strings.Contains(status, "removed here") {
		t.Errorf("the restored ACL still counts as removed:\n%s", status)
	}
}

func TestScheduleACLsAreCopiedWithJobs(t *testing.T) {
	t.Parallel()
	auth, login := authentication(t)
	source, admin := nodetest.Start(t, auth...), core.Caller{Principal: core.Superuser}
	source.Create("t", 1)
	reserve := core.ACL{Principal: "Cert:ann", Resource: core.ResourceSchedule, Name: "nightly", Operation: core.OpWrite}
	must(t, source.Core.SecurityAdmin.AddACLs(t.Context(), admin, []core.ACL{reserve}))

	b := startTarget(t, source.KafkaAddr, login+", jobs: true, http-servers: '"+source.URL+"'", auth...)
	b.expect("", "sync", "old")
	acls, err := b.Core.SecurityAdmin.ListACLs(t.Context(), admin)
	if err != nil || len(acls) != 1 || acls[0] != reserve {
		t.Errorf("%+v, %v", acls, err)
	}
}

func TestCheckSizesTopicWithUnwrittenPartitions(t *testing.T) {
	t.Parallel()
	source := nodetest.Start(t)
	source.Create("t", 3)
	// The timestamp is stored as a varint of its age, whose length a delay must not change.
	source.Add("t", 0, client.Record{Value: []byte("a"), Timestamp: time.Now().Add(-time.Hour)})
	b := startTarget(t, source.KafkaAddr, "")
	b.expect("Disk needed: 72 B for each replica", "check", "-f", b.file)
}

func TestCheckReportsWrongPassword(t *testing.T) {
	t.Parallel()
	auth, _ := authentication(t)
	source := nodetest.Start(t, auth...)
	b := startTarget(t, source.KafkaAddr, "sasl: {mechanism: PLAIN, username: admin, password: wrong}")
	b.expect("error: link old: cannot log in at", "check", "-f", b.file)
}

func TestPromotionNeedsTheACLs(t *testing.T) {
	t.Parallel()
	fake, _ := startFake(t)
	var response atomic.Pointer[kerr.Error]
	response.Store(kerr.ClusterAuthorizationFailed)
	fake.ControlKey(int16(kmsg.DescribeACLs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		resp := req.ResponseKind().(*kmsg.DescribeACLsResponse)
		resp.ErrorCode = response.Load().Code
		return resp, nil, true
	})
	b := startTarget(t, fake.ListenAddrs()[0], "")
	b.awaitPartition("the record", func(p report.Partition) bool { return p.End == 1 })
	b.expect(`error: gave up after 0s (--wait): topic t: read ACLs: not authorized; grant the link's principal Describe on the source cluster, or set "acls: false"`,
		"promote", "old", "--wait=0s", "--quiet-period=0s")
	b.expect("error: a link has problems", "check", "-f", b.file)
	b.expect("would copy 1 topic,", "check", "-f", linksFile(t, fake.ListenAddrs()[0], "acls: false"))

	response.Store(kerr.SecurityDisabled)
	b.expect("t is promoted", "promote", "old", "--quiet-period=0s")
	if got := b.link("status"); strings.Contains(got, "ACLs") || strings.Contains(got, "http-servers") {
		t.Errorf("from Kafka without an authorizer: %s", got)
	}
}

//go:build integration || kafka

package links

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kgo"
)

// register adds an Avro record with one field of a type, which may be a reference, and returns its id.
func register(b *nodetest.Broker, subject, field, kind string, references ...core.SchemaReference) int32 {
	text := fmt.Sprintf(`{"type": "record", "name": %q, "fields": [{"name": %q, "type": %q}]}`, strings.ReplaceAll(subject, "-", "_"), field, kind)
	body, _ := json.Marshal(core.Schema{Type: "AVRO", Text: text, References: references})
	var registered struct{ ID int32 }
	b.Do("POST /registry/subjects/"+subject+"/versions", string(body), &registered)
	return registered.ID
}

// framed is the number 7 as a record with one numeric field.
func framed(id int32) []byte { return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(id)), 14) }

// decoded returns the values of t/0 as JSON, or why they cannot be decoded.
func decoded(b *nodetest.Broker) (values []string) {
	for offset := int64(0); ; {
		var page struct{ Records []apiclient.DecodedRecord }
		if b.Do(fmt.Sprint("GET /v1/topic/t/partitions/0/records?decode=true&offset=", offset), "", &page); len(page.Records) == 0 {
			return values
		}
		for _, r := range page.Records {
			values, offset = append(values, cmp.Or(r.DecodeError, string(r.Value))), r.Offset+1
		}
	}
}

func TestAvroRecordsSurviveFailoverAndFailback(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	auth, login := authentication(t)
	primaryDir, admin := "--data-dir="+t.TempDir(), core.Caller{Principal: core.Superuser}
	primary := nodetest.Start(t, append(auth, primaryDir)...)
	primary.Create("t", 1)
	primary.Do("PUT /registry/config", `{"compatibility":"NONE"}`, nil)
	read := core.ACL{Principal: "User:ann", Resource: core.ResourceSubject, Name: "t-value", Operation: core.OpRead}
	must(t, primary.Core.SecurityAdmin.AddKafkaACLs(t.Context(), admin, []core.ACL{read}))
	var want []string
	write := func(b *nodetest.Broker, id int32, value string) {
		b.Add("t", 0, client.Record{Value: framed(id)})
		want = append(want, value)
	}
	check := func(when string, b *nodetest.Broker) {
		t.Helper()
		if got := decoded(b); !slices.Equal(got, want) {
			t.Fatalf("%s, the records are %q, want %q", when, got, want)
		}
	}
	write(primary, register(primary, "t-value", "first", "long"), `{"first":7}`)
	standby := startTarget(t, primary.KafkaAddr, login+", http-servers: '"+primary.URL+"'", auth...)
	standby.expect("the schemas of 1 subject,", "check", "-f", standby.file)
	standby.expect("", "sync", "old")
	standby.expect("Schemas copied", "status")
	if acls, err := standby.Core.SecurityAdmin.ListACLs(t.Context(), admin); err != nil || !slices.Contains(acls, read) {
		t.Errorf("the standby's ACLs: %+v, %v", acls, err)
	}

	// No sync comes between these schemas and the loss of the primary.
	register(primary, "inner", "a", "long")
	write(primary, register(primary, "t-value", "second", "inner", core.SchemaReference{Name: "inner", Subject: "inner", Version: 1}), `{"second":{"a":7}}`)
	standby.awaitPartition("the records", func(p report.Partition) bool { return p.End == 2 })
	register(primary, "inner", "lost", "long")
	lost := register(primary, "t-value", "lost", "long")
	primary.Stop()
	standby.expect("open to clients", "failover", "old", "--yes", "--margin=10")
	check("after the failover", standby.Broker)

	// The standby now uses the version numbers that the primary has used.
	register(standby.Broker, "inner", "b", "long")
	var inner struct{ Version int32 }
	standby.Do("GET /registry/subjects/inner/versions/latest", "", &inner)
	third := register(standby.Broker, "t-value", "third", "inner", core.SchemaReference{Name: "inner", Subject: "inner", Version: inner.Version})
	if write(standby.Broker, third, `{"third":{"b":7}}`); third <= lost {
		t.Errorf("the standby assigns id %d, and the primary has assigned %d", third, lost)
	}
	check("after a new schema", standby.Broker)

	primary = nodetest.Start(t, append(auth, primaryDir)...)
	primary.Do("DELETE /v1/topics/t", "", nil)
	primary.Stop()
	back := startTarget(t, standby.KafkaAddr, login+", http-servers: '"+standby.URL+"'", append(auth, primaryDir)...)
	back.expect("t is promoted", "promote", "old", "--quiet-period=0s")
	write(back.Broker, lost, `{"lost":7}`) // a producer has cached the id
	check("after the failback", back.Broker)
	var latest struct{ ID int32 }
	if back.Do("GET /registry/subjects/t-value/versions/latest", "", &latest); latest.ID != third {
		t.Errorf("the latest version has id %d, want %d", latest.ID, third)
	}
}

func TestLinkWithoutRegistryWarns(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	fake, c := startFake(t)
	dir := "--data-dir=" + t.TempDir()
	b := startTarget(t, fake.ListenAddrs()[0], "", dir)
	must(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Key: binary.BigEndian.AppendUint64(nil, 1<<40)}).FirstErr())
	if p := b.awaitPartition("the records", func(p report.Partition) bool { return p.End == 2 }); p.Note != "" {
		t.Errorf("a long key: %s", p.Note)
	}
	must(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: framed(1)}).FirstErr())
	const note = "topic t: records name schema 1, which is not copied: the link follows no registry"
	for range 2 { // also after a restart, without new records
		b.awaitPartition("the note", func(p report.Partition) bool { return p.End == 3 && p.Note != "" })
		b.expect(note, "status")
		b.Stop()
		b = startTarget(t, fake.ListenAddrs()[0], "", dir)
	}
	b.awaitPartition("the note", func(p report.Partition) bool { return p.Note != "" })
	b.expect(note, "check", "-f", b.file)
	b.expect(note, "promote", "old", "--quiet-period=0s")
	if id := register(b.Broker, "t-value", "other", "long"); id == 1 {
		t.Error("a new schema has the id that the mirrored record names")
	}
}

func TestLinkFollowsAnotherRegistry(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	fake, c := startFake(t)
	registry := nodetest.Start(t)
	address, err := url.Parse(registry.URL + "/registry")
	must(t, err)
	var down atomic.Bool
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user+":"+password != "key:secret" {
			w.WriteHeader(http.StatusUnauthorized)
		} else if down.Load() {
			w.WriteHeader(http.StatusBadGateway)
		} else {
			r.Header.Del("Authorization")
			httputil.NewSingleHostReverseProxy(address).ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)
	b := startTarget(t, fake.ListenAddrs()[0], "schema-registry: {url: '"+proxy.URL+"', username: key, password: secret}")
	if got := b.link("check", "-f", linksFile(t, fake.ListenAddrs()[0], "schema-registry: '"+proxy.URL+"'")); !strings.Contains(got, "status 401") || !strings.Contains(got, "error: ") {
		t.Errorf("without the password: %s", got)
	}
	b.awaitPartition("the first record", func(p report.Partition) bool { return p.End == 1 })

	down.Store(true)
	id := register(registry, "other-name", "a", "long")
	must(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: framed(id)}).FirstErr())
	if p := b.awaitPartition("the wait", func(p report.Partition) bool { return p.End > 1 || p.Problem != "" }); p.End > 1 || !strings.Contains(p.Problem, "records wait for schema 1") {
		t.Errorf("while the registry is down: %+v", p)
	}
	down.Store(false)
	b.awaitPartition("the record", func(p report.Partition) bool { return p.End == 2 })
	if got := decoded(b.Broker); !slices.Equal(got, []string{"null", `{"a":7}`}) {
		t.Errorf("decoded as %q", got)
	}
	must(t, c.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Value: framed(99)}).FirstErr())
	if p := b.awaitPartition("binary data", func(p report.Partition) bool { return p.End == 3 }); !strings.Contains(p.Note, "schema 99") {
		t.Errorf("an id that the registry lacks: %+v", p)
	}

	// The source takes an id that this cluster has assigned.
	own := register(b.Broker, "own", "a", "long")
	registry.Do("PUT /registry/mode/rival", `{"mode":"IMPORT"}`, nil)
	registry.Do("POST /registry/subjects/rival/versions", fmt.Sprintf(`{"schema":"\"int\"","id":%d,"version":1}`, own), nil)
	nodetest.Await(t, "the conflict", func() bool { return strings.Contains(b.link("sync", "old"), "belongs to another schema") })
	b.expect(`error: gave up after 0s (--wait): topic t: schemas: version 1 of subject "rival"`, "promote", "old", "--wait=0s", "--quiet-period=0s")
}

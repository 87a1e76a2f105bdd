//go:build cluster

package tenants

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/test/harness"
)

// startWithSubjects also gives each tenant the subjects with its prefix.
func startWithSubjects(t *testing.T, size int) *cluster {
	c := start(t, size, nil)
	for _, tn := range []*tenant{c.a, c.b} {
		acl := fmt.Sprintf(`{"acls":[{"principal":%q,"resource":"subject","name":"%[1]s.","prefix":true,"operation":"all"}]}`, tn.name)
		c.Broker(0).Must(t, 204, "POST", harness.AdminPort, "/v1/acls", acl)
		for i := range size {
			harness.Eventually(t, patience, "every broker knows the ACL", func() bool {
				r, err := tn.do(i, "GET", "/registry/subjects/"+tn.name+".missing/versions", "")
				return err == nil && r.Status == 404
			})
		}
	}
	return c
}

func schemaBody(format, text string, references ...core.SchemaReference) string {
	body, _ := json.Marshal(core.Schema{Type: format, Text: text, References: references})
	return string(body)
}

// numbered joins n items, in which # is a number from first on.
func numbered(first, n int, item, separator string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = strings.ReplaceAll(item, "#", fmt.Sprint(first+i))
	}
	return strings.Join(items, separator)
}

// nullableFields returns the request for a new Avro record.
func nullableFields(name string, n int) string {
	return schemaBody("AVRO", `{"type":"record","name":"`+name+`","fields":[`+numbered(0, n, `{"name":"f#","type":["null","string"],"default":null}`, ",")+`]}`)
}

// keepSending runs n loops of requests until stop is called. It returns once one has had a response.
func keepSending(t *testing.T, n int, send func(turn int64)) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var started, finished atomic.Int64
	for range n {
		wg.Go(func() {
			for ctx.Err() == nil {
				send(started.Add(1))
				finished.Add(1)
			}
		})
	}
	stop = func() { cancel(); wg.Wait() }
	t.Cleanup(stop)
	harness.Eventually(t, 3*patience, "the first response", func() bool { return finished.Load() > 0 })
	return stop
}

func TestRegistrationsOfOneTenantDoNotOvertakeAnothers(t *testing.T) {
	c := startWithSubjects(t, 3)
	stop := keepSending(t, 6, func(turn int64) {
		_, _ = c.a.do(int(turn%3), "POST", fmt.Sprint("/registry/subjects/a.", turn, "/versions"), nullableFields(fmt.Sprint("A", turn), 1))
	})
	for i := range 6 {
		subject := fmt.Sprint("/registry/subjects/b.", i)
		c.b.must(t, 200, i%3, "POST", subject+"/versions", nullableFields(fmt.Sprint("B", i), 500))
		c.b.must(t, 200, i%3, "PUT", fmt.Sprint("/registry/config/b.", i), `{"compatibility":"FULL"}`)
		c.b.must(t, 200, i%3, "DELETE", subject, "")
	}
	stop()
	requireSmallBrokers(t, c.Cluster)
}

func TestLargeSchemasOfOneTenantDoNotDelayAnothers(t *testing.T) {
	c := startWithSubjects(t, 1)
	c.b.createTopic(t, "b.t", 1)
	large := schemaBody("PROTOBUF", `syntax = "proto3"; message M {`+numbered(20_001, 26_000, "optional int32 f#=#;", "")+"}")
	stop := keepSending(t, 4, func(int64) { _, _ = c.a.do(0, "POST", "/registry/compatibility/subjects/a.s/versions", large) })
	c.b.must(t, 200, 0, "POST", "/registry/subjects/b.t-value/versions", nullableFields("B", 1))
	// The broker has not yet parsed the registered version.
	c.b.must(t, 200, 0, "POST", "/v1/topic/b.t/messages?schema=1", `{"f0":"decoded"}`)
	if r := c.b.must(t, 200, 0, "GET", "/v1/topic/b.t/partitions/0/records?offset=0&decode=true", ""); !strings.Contains(string(r.Body), `{"f0":"decoded"}`) {
		t.Errorf("got %s", r.Body)
	}
	stop()
	requireSmallBrokers(t, c.Cluster)
}

func TestReferencesCountTowardParsing(t *testing.T) {
	c := startWithSubjects(t, 1)
	var references []core.SchemaReference
	for i := range 4 {
		name := fmt.Sprint("a.p", i)
		c.a.must(t, 200, 0, "POST", "/registry/subjects/"+name+"/versions", schemaBody("PROTOBUF", `syntax = "proto3"; package `+name+";"+numbered(0, 50_000, "message M#{}", "")))
		references = append(references, core.SchemaReference{Name: name, Subject: name, Version: 1})
	}
	for n, want := range map[int]int{1: 200, 4: 422} {
		body := schemaBody("PROTOBUF", `syntax = "proto3";`+numbered(0, n, `import "a.p#";`, ""), references[:n]...)
		var served atomic.Int32
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				if r, err := c.a.do(0, "POST", "/registry/compatibility/subjects/a.s/versions", body); err == nil && r.Status == want {
					served.Add(1)
				}
			})
		}
		c.b.must(t, 200, 0, "POST", fmt.Sprint("/registry/subjects/b.", n, "/versions"), nullableFields("B", 1))
		if wg.Wait(); served.Load() == 0 {
			t.Errorf("no check with %d references got %d", n, want)
		}
	}
	requireSmallBrokers(t, c.Cluster)
}

//go:build cluster

package schemas

import (
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/sr"
)

func TestIDsSurviveARestore(t *testing.T) {
	t.Parallel()
	ctx, url := t.Context(), "file://"+t.TempDir()
	lost := nodetest.Start(t, "--archive-url="+url, "--backup-interval=200ms")
	c := connect(t, lost.URL)
	var ids []int
	for i, subject := range []string{"removed", "orders-value", "orders-value", "removed-last"} {
		v, err := c.CreateSchema(ctx, subject, order(optional(i)))
		check(t, err)
		ids = append(ids, v.ID)
	}
	for _, how := range []sr.DeleteHow{sr.SoftDelete, sr.HardDelete} {
		for _, subject := range []string{"removed", "removed-last"} {
			_, err := c.DeleteSubject(ctx, subject, how)
			check(t, err)
		}
	}
	lost.Create("orders", 1)
	lost.Do("POST /v1/topic/orders/messages?schema=latest", `{"id":1,"f2":2}`, nil)
	check(t, c.DeleteSchema(ctx, "orders-value", 2, sr.SoftDelete))
	check(t, c.SetCompatibility(ctx, sr.SetCompatibility{Level: sr.CompatFull}, "orders-value")[0].Err)
	send(t, 200, "POST", lost.URL+"/registry/subjects/contract/versions",
		`{"schema":"\"int\"","metadata":{"properties":{"a":"<b>"}},"ruleSet":{"domainRules":[{"name":"n","type":"CEL"}]}}`)
	const options = `"alias":"contract","compatibilityGroup":"major","overrideMetadata":{"properties":{"a":"b"}}}`
	send(t, 200, "PUT", lost.URL+"/registry/config/nick", "{"+options)
	play(t, lost.URL, []step{
		{"PUT /mode/:.dev:", `{"mode":"IMPORT"}`, 200, ""},
		{"POST /subjects/:.dev:other/versions", fmt.Sprintf(`{"schema":"\"int\"","id":%d}`, ids[2]), 200, ""},
	})
	const all = "/registry/schemas?deleted=true&subjectPrefix=:*:"
	want, written := send(t, 200, "GET", lost.URL+all, ""), time.Now()
	store, err := objectstore.Open(objectstore.Config{URL: url})
	check(t, err)
	harness.Eventually(t, time.Minute, "a backup", func() bool {
		cuts, err := cut.List(ctx, store)
		return err == nil && len(cuts) > 0 && cuts[len(cuts)-1].Time.After(written)
	})
	lost.Stop()

	b := nodetest.Start(t)
	binary, err := harness.Binary()
	check(t, err)
	if out, err := exec.CommandContext(ctx, binary, "restore", "--from", url, "--broker", b.URL, "--yes").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if got := send(t, 200, "GET", b.URL+all, ""); got != want {
		t.Errorf("restored %s, want %s", got, want)
	}
	wantDecoded(t, b.URL, "orders", ids[2], `{"id":1,"f2":2}`)
	play(t, b.URL, []step{{"GET /config/nick", "", 200, options}, {"GET /mode/:.dev:", "", 200, "IMPORT"}})
	c = connect(t, b.URL)
	if got := c.Compatibility(ctx, "orders-value")[0]; got.Level != sr.CompatFull {
		t.Errorf("restored the level %+v", got)
	}
	if v, err := c.CreateSchema(ctx, "new", order()); err != nil || v.ID <= ids[3] {
		t.Errorf("a new schema got id %d after %v: %v", v.ID, ids, err)
	}
}

//go:build cluster

package security

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/test/harness"
)

func (p *probe) testSchedules(t *testing.T) {
	const (
		path       = " /v1/schedules/tick"
		definition = `{"topic":"app-ticks","value":"payload","every":"1s"}`
	)
	addr := p.brokers[1].Addr(harness.AdminPort)
	write := onApp(core.ResourceTopic, core.OpWrite)
	creatorName, creator := p.user(t, write)
	writerName, writer := p.user(t, write)
	_, reader := p.user(t, onApp(core.ResourceTopic, core.OpRead))
	_, stranger := p.user(t, core.ACL{Resource: core.ResourceTopic, Name: "hidden", Operation: core.OpAll})
	expect := func(status int, l login, request, body, want string) string {
		t.Helper()
		got := p.expect(t, status, l, addr, request, body).Body
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", request, got, want)
		}
		return got
	}
	hides := func(body, secret string) {
		t.Helper()
		if strings.Contains(body, secret) {
			t.Errorf("%s reveals %s", body, secret)
		}
	}
	await := func(what string, ok func(status string) bool) {
		t.Helper()
		harness.Eventually(t, probeTimeout, what, func() bool { return ok(p.send(t, reader, addr, "GET"+path, "").Body) })
	}
	awaitError := func(want string) {
		t.Helper()
		await("the error "+want, func(status string) bool { return strings.Contains(status, want) })
	}

	expect(403, creator, "PUT"+path, definition, "needs create")
	p.brokers[0].CreateTopic(t, "app-ticks", 1, "")
	expect(403, reader, "PUT"+path, definition, "needs write")
	expect(201, creator, "PUT"+path, definition, `"creator":"User:`+creatorName)

	expect(200, creator, "GET"+path, "", "payload")
	expect(200, reader, "GET /v1/schedules", "", "payload")
	hides(expect(200, writer, "GET"+path, "", `"redacted":true`), "payload")
	hides(expect(200, writer, "GET /v1/schedules", "", `"redacted":true`), "payload")
	hides(expect(403, stranger, "GET"+path, "", "needs describe"), "app-ticks")
	expect(200, stranger, "GET /v1/schedules?limit=1", "", `{"schedules":[]}`)

	expect(403, stranger, "PUT"+path, `{"topic":"hidden","value":1,"every":"1s"}`, "needs alter")
	expect(403, writer, "PUT"+path, definition, "needs alter")
	expect(403, writer, "PATCH"+path, `{"paused":true}`, "needs alter")
	expect(403, writer, "DELETE"+path, "", "needs alter")
	expect(200, creator, "PATCH"+path, `{"paused":false}`, "")
	expect(200, p.admin, "PUT"+path, definition, `"creator":"User:`+creatorName)

	expect(403, writer, "POST"+path+"/run", "", "needs alter")
	expect(202, creator, "POST"+path+"/run", "", "")
	expect(201, p.admin, "PUT /v1/queues/hidden-ticks", `{"topics":["app-ticks"]}`, "")
	hides(expect(200, reader, "GET"+path+"?outcomes=true", "", `"queues":[]`), "hidden-ticks")
	expect(204, p.admin, "DELETE /v1/queues/hidden-ticks", "", "")

	_, tenant := p.user(t, write, core.ACL{Resource: core.ResourceSchedule, Name: "a.", Prefix: true, Operation: core.OpWrite})
	expect(201, tenant, "PUT /v1/schedules/a.nightly", definition, "")
	expect(204, tenant, "DELETE /v1/schedules/a.nightly", "", "")
	expect(403, writer, "PUT /v1/schedules/a.nightly", definition, "needs write on schedule")
	expect(200, creator, "PUT"+path, definition, "") // other names stay free

	denial := write
	denial.Deny = true
	p.grant(t, "User:"+creatorName, denial)
	awaitError("may not write to topic")
	p.await(t, 403, creator, "POST /v1/topic/app-ticks/messages")
	expect(200, writer, "PUT"+path, definition, `"creator":"User:`+writerName)
	before := len(p.brokers[0].ReadAll(t, "app-ticks", 1)[0])
	await("a tick for the new creator", func(status string) bool {
		return !strings.Contains(status, `"error"`) && len(p.brokers[0].ReadAll(t, "app-ticks", 1)[0]) > before
	})

	p.manage(t, "PUT /v1/quotas", map[string]any{"principal": "User:" + writerName, "produceBytesPerSecond": 1})
	awaitError("produce quota")
	p.manage(t, "DELETE /v1/users/"+writerName, nil)
	awaitError("has no account")
	expect(204, p.admin, "DELETE"+path, "", "")
}

//go:build cluster

package security

import (
	"cmp"
	"crypto/rand"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/skeinmq/skein/test/harness"
)

//ci:gate
func TestEveryRouteDeclaresAPermission(t *testing.T) {
	for _, route := range nodetest.Start(t, "--pprof").Routes {
		if _, ok := guard.Routes[route]; !ok {
			t.Errorf("%s is missing from guard.Routes", route)
		}
	}
}

const (
	memberQuery    = "?consumerId=member"
	joinQuery      = memberQuery + "&group=app-members&topic=app-idle"
	spareACL       = `{"acls":[{"principal":"Cert:spare","resource":"topic","name":"spare","operation":"read"}]}`
	sampleSchedule = `{"topic":"app","value":1,"every":"1d"}`
	unknownDisk    = `{"lost":[{"ordinal":2,"disk":"00000000-0000-4000-8000-000000000001"}]}`
)

// routeSamples complete the requests of the matrix. A route without a sample gets no query or body,
// and must respond with 200. Deletions name a missing resource, so that they can be repeated.
var routeSamples = map[string]struct {
	query, body string
	status      int // for a permitted caller
}{
	"POST /v1/topic/{topic}/messages":          {body: "1"},
	"POST /v1/topic/{topic}/writes":            {body: `[{"record":{"value":1}}]`},
	"GET /v1/topic/{topic}/messages":           {status: 405},
	"POST /v1/topic/messages":                  {status: 400},
	"POST /v1/transactions":                    {body: `{"topic":"app","value":1}`},
	"PUT /v1/consumer/register":                {query: joinQuery},
	"POST /v1/consumer/register":               {query: joinQuery},
	"POST /v1/consumer/poll":                   {query: memberQuery, status: 204},
	"POST /v1/consumer/commit":                 {query: memberQuery + "&ack=none", status: 204},
	"POST /v1/consumer/heartbeat":              {query: memberQuery, status: 204},
	"POST /v1/consumer/goodbye":                {query: memberQuery},
	"POST /v1/consumer/nack":                   {query: memberQuery + "&ack=0.abc-1", status: 409},
	"POST /v1/queues/{queue}/receive":          {query: "?topic=app-idle", status: 204},
	"POST /v1/queues/{queue}/ack":              {query: "?receipt=malformed", status: 400},
	"POST /v1/queues/{queue}/nack":             {query: "?receipt=malformed", status: 400},
	"POST /v1/queues/{queue}/extend":           {query: "?receipt=malformed", status: 400},
	"GET /v1/queues/{queue}/jobs/{id}":         {status: 400},
	"POST /v1/queues/{queue}/jobs/{id}/cancel": {status: 400},
	"POST /v1/queues/{queue}/jobs/{id}/retry":  {status: 400},
	"PATCH /v1/queues/{queue}":                 {body: "{}"},
	"DELETE /v1/queues/{queue}":                {status: 404},
	"POST /v1/topics":                          {body: `{"name":"app","partitions":1}`},
	"PATCH /v1/topics/{topic}":                 {body: `{"config":{"retentionMs":86400000}}`},
	"DELETE /v1/topics/{topic}":                {status: 404},
	"DELETE /v1/groups/{group}":                {status: 404},
	"DELETE /v1/groups/{group}/topics/{topic}": {status: 404},
	"PATCH /v1/groups/{group}/config":          {body: "{}"},
	"POST /v1/groups/{group}/seek":             {body: `{"topic":"app","to":"latest"}`},
	"POST /v1/groups/{group}/redeliver":        {body: `{"topic":"app-missing","partition":0,"offset":0}`, status: 404},
	"POST /v1/groups/{group}/skip":             {body: `{"topic":"app-missing","partition":0,"offset":0}`, status: 404},
	"GET /v1/transactions/{id}":                {status: 404},
	"POST /v1/transactions/{id}/abort":         {status: 404},
	"POST /v1/cluster/recover":                 {body: unknownDisk, status: 400}, // after listing the logs of peers
	"PUT /v1/cluster/repair-rate":              {body: `{"bytesPerSecond":0}`},
	"POST /v1/links/{link}/sync":               {status: 404},
	"POST /v1/links/{link}/promote":            {body: "{}", status: 404},
	"POST /v1/links/{link}/failover":           {body: "{}", status: 404},
	"PUT /v1/users/{user}":                     {body: `{"password":"a spare password"}`, status: 204},
	"DELETE /v1/users/{user}":                  {status: 404},
	"POST /v1/tokens":                          {body: `{"ttl":"1ms"}`, status: 201},
	"POST /v1/tokens/import":                   {body: "{}", status: 400},
	"DELETE /v1/tokens/{id}":                   {status: 404},
	"POST /v1/acls":                            {body: spareACL, status: 204},
	"POST /v1/acls/remove":                     {body: spareACL, status: 204},
	"POST /v1/accounts/approve":                {status: 204},
	"PUT /v1/quotas":                           {body: `{"principal":"Cert:spare"}`, status: 204},

	"GET /v1/queues/{queue}/dead-letters":          {query: "?id=malformed", status: 400},
	"GET /v1/queues/{queue}/dead-letters/errors":   {query: "?id=malformed", status: 400},
	"POST /v1/queues/{queue}/dead-letters/retry":   {query: "?id=malformed", status: 400},
	"POST /v1/queues/{queue}/dead-letters/discard": {query: "?id=malformed", status: 400},
	"GET /v1/groups/{group}/dead-letters":          {query: "?id=malformed", status: 400},
	"GET /v1/groups/{group}/dead-letters/errors":   {query: "?id=malformed", status: 400},
	"POST /v1/groups/{group}/dead-letters/retry":   {query: "?id=malformed", status: 400},
	"POST /v1/groups/{group}/dead-letters/discard": {query: "?id=malformed", status: 400},

	"PUT /v1/schedules/{name}":      {body: sampleSchedule},
	"PATCH /v1/schedules/{name}":    {body: `{"paused":true}`},
	"POST /v1/schedules/{name}/run": {status: 202},
	"DELETE /v1/schedules/{name}":   {status: 204},

	"DELETE /registry/contexts/{context}":                                {status: 204},
	"POST /registry/exporters":                                           {body: "{}", status: 422},
	"GET /registry/schemas/ids/{id}":                                     {status: 404},
	"GET /registry/schemas/ids/{id}/schema":                              {status: 404},
	"GET /registry/schemas/ids/{id}/subjects":                            {status: 404},
	"GET /registry/schemas/ids/{id}/versions":                            {status: 404},
	"GET /registry/schemas/guids/{guid}":                                 {status: 404},
	"GET /registry/schemas/guids/{guid}/ids":                             {status: 404},
	"GET /registry/subjects/{subject}/metadata":                          {status: 404},
	"POST /registry/subjects/{subject}":                                  {body: `{"schema":"?"}`, status: 422},
	"DELETE /registry/subjects/{subject}":                                {status: 404},
	"GET /registry/subjects/{subject}/versions":                          {status: 404},
	"POST /registry/subjects/{subject}/versions":                         {body: `{"schema":"?"}`, status: 422},
	"GET /registry/subjects/{subject}/versions/{version}":                {status: 404},
	"DELETE /registry/subjects/{subject}/versions/{version}":             {status: 404},
	"GET /registry/subjects/{subject}/versions/{version}/schema":         {status: 404},
	"GET /registry/subjects/{subject}/versions/{version}/referencedby":   {status: 404},
	"POST /registry/compatibility/subjects/{subject}/versions":           {body: `{"schema":"?"}`, status: 422},
	"POST /registry/compatibility/subjects/{subject}/versions/{version}": {body: `{"schema":"?"}`, status: 422},
	"PUT /registry/config":                                               {body: `{"compatibility":"BACKWARD"}`},
	"GET /registry/config/{subject}":                                     {query: "?defaultToGlobal=true"},
	"PUT /registry/config/{subject}":                                     {body: `{"compatibility":"BACKWARD"}`},
	"DELETE /registry/config/{subject}":                                  {status: 404},
	"PUT /registry/mode":                                                 {body: `{"mode":"READWRITE"}`},
	"GET /registry/mode/{subject}":                                       {query: "?defaultToGlobal=true"},
	"PUT /registry/mode/{subject}":                                       {body: `{"mode":"READWRITE"}`},
	"DELETE /registry/mode/{subject}":                                    {status: 404},

	"POST /v1/standby/export":                               {body: `{"part":"groups"}`},
	"GET /v1/standby/topics/{topic}/partitions/{partition}": {query: "?topicId=malformed", status: 400},

	"POST /v1/backups":                                       {status: 409},
	"POST /v1/backups/adopt":                                 {status: 409},
	"POST /v1/restore/metadata":                              {body: `{"source":"cuts/spare"}`},
	"POST /v1/restore/topics/{topic}/partitions/{partition}": {query: "?topicId=00000000-0000-4000-8000-000000000001", status: 409},
	"POST /v1/restore/topics/{topic}/finish":                 {body: "{}", status: 409},
}

// testMatrix sends every route of guard.Routes to every port of every broker, in two spellings.
func (p *probe) testMatrix(t *testing.T) {
	_, expired := p.token(t, "admin", "1ms")
	_, nobody := p.user(t)
	wrong := nobody.with(nobody.authorization[:len(nobody.authorization)-20] + p.secret(rand.Text()[:20]))
	permitted, allOthers := p.matrixUsers(t)
	p.await(t, 401, expired, "GET /v1/whoami")
	http2 := newLogin(t, p.security.ClientTLS(t, ""), true) // saves a handshake after each 401
	topicID := p.brokers[0].Topic(t, "app").ID
	p.expect(t, 201, p.admin, p.brokers[0].Addr(harness.AdminPort), "PUT /v1/queues/app-queue", "")

	for _, route := range slices.Sorted(maps.Keys(guard.Routes)) {
		t.Run(route, func(t *testing.T) {
			need, sample := guard.Routes[route], routeSamples[route]
			acl := onApp(need.Resource, need.Operation)
			denied := allOthers[acl]
			if need.Alternative == core.OpRead { // either operation on the queue admits a reader of its topic
				acl = onApp(need.Resource, core.OpRead)
				denied = permitted[onApp(core.ResourceTopic, core.OpRead)]
			}
			check := func(addr, request string) {
				t.Helper()
				rejected := 401
				if need.Public {
					rejected = 200
				}
				for _, l := range []login{p.anonymous, wrong, expired} {
					if need != guard.Produce { // which has a fast path for HTTP/1.1
						l.client = http2.client
					}
					p.expect(t, rejected, l, addr, request, sample.body)
					if !need.Public {
						p.expect(t, 401, l, addr, request, sample.body, "Skein-Principal", core.Superuser, "Skein-Forwarded", "1")
					}
				}
				if strings.Contains(route, "/v1/consumer/") {
					p.expect(t, 200, permitted[acl], addr, "POST /v1/consumer/register"+joinQuery, "")
				}
				if strings.Contains(route, "/v1/schedules/") { // its topic and its creator decide
					p.send(t, p.admin, addr, "DELETE /v1/schedules/app", "")
					p.expect(t, 201, permitted[onApp(core.ResourceTopic, core.OpWrite)], addr, "PUT /v1/schedules/app", sampleSchedule)
				}
				if route == "POST /v1/queues/{queue}/receive" { // a reader may not attach the queue
					p.expect(t, sample.status, p.admin, addr, request, "")
				}
				if route == "POST /v1/acls/remove" {
					p.expect(t, 204, p.admin, addr, "POST /v1/acls", spareACL)
				}
				if need.Operation != "" {
					p.expect(t, 403, nobody, addr, request, sample.body)
					forged := p.send(t, nobody, addr, request, sample.body, "Skein-Principal", core.Superuser)
					if forged.Status != 403 && forged.Status != 400 { // the header is unknown on a client's port
						t.Errorf("%s with Skein-Principal: status %d", request, forged.Status)
					}
				}
				if need.PathValue != "" || need.Resource == core.ResourceCluster {
					p.expect(t, 403, denied, addr, request, sample.body)
				}
				p.expect(t, cmp.Or(sample.status, 200), cmp.Or(permitted[acl], nobody), addr, request, sample.body)
			}
			method, path, _ := strings.Cut(fillRoute(route, topicID), " ")
			served := 0
			for _, b := range p.brokers {
				for port := harness.AdminPort; port <= harness.MetricsPort; port++ {
					addr := b.Addr(port)
					if options := p.send(t, p.anonymous, addr, "OPTIONS "+path, ""); options.Status == 404 {
						p.expect(t, 404, p.admin, addr, method+" "+path, sample.body)
						continue
					} else if !strings.Contains(options.Header.Get("Allow"), method) { // the port serves other methods of the path
						p.expect(t, 405, p.admin, addr, method+" "+path, sample.body)
						continue
					}
					served++
					check(addr, method+" "+path+sample.query)
					check(addr, method+" "+pathAlias(path)+sample.query)
				}
			}
			if served == 0 {
				t.Error("no port serves this route")
			}
		})
	}
}

// matrixUsers returns two logins for each permission: one that has it, and one that has all others.
func (p *probe) matrixUsers(t *testing.T) (permitted, allOthers map[core.ACL]login) {
	permitted, allOthers = map[core.ACL]login{}, map[core.ACL]login{}
	for _, need := range guard.Routes {
		allow := onApp(need.Resource, need.Operation)
		if _, done := permitted[allow]; done || need.Operation == "" {
			continue
		}
		acls, deny := []core.ACL{allow}, allow
		// As in Kafka, deleting a group's offsets in a topic also takes read on that topic.
		if allow == onApp(core.ResourceGroup, core.OpRead) || allow == onApp(core.ResourceGroup, core.OpDelete) {
			acls = append(acls, onApp(core.ResourceTopic, core.OpRead))
		}
		if need.Operation == core.OpCreate { // the samples name an existing topic
			acls = append(acls, onApp(core.ResourceTopic, core.OpDescribe))
		}
		_, permitted[allow] = p.user(t, acls...)
		deny.Deny = true
		_, allOthers[allow] = p.user(t, deny,
			onApp(core.ResourceTopic, core.OpAll), onApp(core.ResourceGroup, core.OpAll), onApp(core.ResourceCluster, core.OpAll),
			onApp(core.ResourceTransactionalID, core.OpAll), onApp(core.ResourceSubject, core.OpAll))
	}
	return permitted, allOthers
}

func fillRoute(route, topicID string) string {
	name := "app"
	if strings.HasPrefix(route, "DELETE ") {
		name = "app-missing"
	}
	return strings.NewReplacer(
		"logs/{topic}", "logs/"+topicID, "{topic}", name, "{group}", name, "{consumer}", name, "{user}", name, "{id}", name,
		"{queue}", name+"-queue", "schedules/{name}", "schedules/app", "{subject}", name, "{context}", name, "{version}", "1", "{link}", "missing", "{partition}", "0", "{ordinal}", "0", "{cluster}", "local", "{profile}", "cmdline",
	).Replace(route)
}

// pathAlias respells a path in every way that the router accepts.
func pathAlias(path string) string {
	return "/" + strings.NewReplacer(
		"/approve", "/approve", "/app/messages", "/%61pp/records", "/app", "/%61pp", "/records", "/messages", "/v1/", "/v1s/", "/kafka", "/kafkas",
	).Replace(path) + "/"
}

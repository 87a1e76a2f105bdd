//go:build integration || cluster || ecosystem || kafka

package schemas

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/sr"
)

type step struct {
	request, body string
	status        int
	has           string
}

func play(t *testing.T, broker string, steps []step) {
	t.Helper()
	for _, s := range steps {
		method, path, _ := strings.Cut(s.request, " ")
		if got := send(t, s.status, method, broker+"/registry"+path, s.body); !strings.Contains(got, s.has) {
			t.Errorf("%s %.200s: got %s, want %s", s.request, s.body, got, s.has)
		}
	}
}

func testCompatibilityGroup(t *testing.T, b *nodetest.Broker, c *sr.Client) {
	check(t, c.SetCompatibility(t.Context(), sr.SetCompatibility{Level: sr.CompatBackward, Group: "major"}, "g")[0].Err)
	if got := c.Compatibility(t.Context(), "g")[0]; got.Group != "major" || got.Level != sr.CompatBackward {
		t.Errorf("got %+v", got)
	}
	in := func(major, kind string) string {
		return `{"schema":"\"` + kind + `\"","metadata":{"properties":{"major":"` + major + `"}}}`
	}
	const register, dryRun = "POST /subjects/g/versions", "POST /compatibility/subjects/g/versions"
	play(t, b.URL, []step{
		{register, `{"schema":"\"null\""}`, 200, `"version":1,`},
		{register, `{"schema":"\"int\""}`, 409, "version 1"}, // versions without the property are a group
		{register, in("1", "int"), 200, `"version":2,`},
		{register, in("2", "string"), 200, `"version":3,`},
		{register, in("1", "bytes"), 409, "version 2"}, // the latest of its group
		{dryRun, in("1", "long"), 200, `"is_compatible":true`},
		{dryRun, `{"schema":"\"long\""}`, 200, "version 3"}, // it inherits the group
		{"PUT /config/g", `{"compatibility":"NONE","compatibilityGroup":null}`, 200, ""},
		{"PUT /config/g", `{"compatibility":"default"}`, 200, ""},
		{"GET /config/g", "", 200, `{"compatibilityLevel":"BACKWARD","compatibilityGroup":"major"}`},
		{"PUT /config/g", `{"compatibilityGroup":7}`, 422, "setting compatibilityGroup"},
		{"PUT /config/g", `{"compatibilityGroup":"` + strings.Repeat("x", 513) + `"}`, 422, "512 bytes"},
		{"PUT /config/g", `{"compatibilityGroup":""}`, 200, ""},
		{"GET /config/g", "", 404, "40408"},
		{dryRun, in("1", "long"), 200, `"is_compatible":false`},
	})
}

func testConfiguredContracts(t *testing.T, b *nodetest.Broker, c *sr.Client) {
	const (
		register, lookup = "POST /subjects/c/versions", "POST /subjects/c"
		old, bare        = `{"schema":"\"int\""}`, `{"schema":"\"long\""}`
		own              = `{"schema":"\"long\"","metadata":{"properties":{"a":"own","b":"own"}},"ruleSet":{"domainRules":[{"name":"o","type":"OWN"},{"name":"d","type":"OWN"}]}}`
		merged           = `"metadata":{"properties":{"a":"own","b":"override"}},"ruleSet":{"domainRules":[{"name":"d","type":"OWN"},{"name":"o","type":"OVERRIDE"}]}`
	)
	play(t, b.URL, []step{{register, old, 200, `"version":1,`}})
	check(t, c.SetCompatibility(t.Context(), sr.SetCompatibility{
		Level:            sr.CompatBackward,
		DefaultMetadata:  &sr.SchemaMetadata{Properties: map[string]string{"a": "default", "b": "default"}},
		OverrideMetadata: &sr.SchemaMetadata{Properties: map[string]string{"b": "override"}},
	}, "c")[0].Err)
	large := func(key string, n int) string {
		return `{"properties":{"` + key + `":"` + strings.Repeat("x", n<<10) + `"}}`
	}
	play(t, b.URL, []step{
		{"PUT /config/c", `{"defaultRuleSet":{"domainRules":[{"type":"DEFAULT","name":"d"}]},"overrideRuleSet":{"domainRules":[{"name":"o","type":"OVERRIDE"}]}}`, 200, "OVERRIDE"},
		{"GET /config/c", "", 200, `"overrideMetadata":{"properties":{"b":"override"}},"defaultRuleSet":{"domainRules":[{"name":"d","type":"DEFAULT"}]}`},
		{register, bare, 200, `{"a":"default","b":"override"}},"ruleSet":{"domainRules":[{"name":"d","type":"DEFAULT"},{"name":"o",`},
		{register, own, 200, merged},
	})
	for _, request := range []string{register, lookup} {
		play(t, b.URL, []step{
			{request, old, 200, `"version":1,`},
			{request, bare, 200, `"version":2,`},
			{request, own, 200, `"version":3,`},
			{request, `{"schema":"\"long\"",` + merged + `}`, 200, `"version":3,`},
		})
	}
	play(t, b.URL, []step{
		{register, `{"schema":"\"double\""}`, 200, merged}, // the latest version's contract replaces defaults
		{lookup, `{"schema":"\"double\""}`, 200, `"version":4,`},
		{"PUT /config/c", `{"overrideMetadata":{"properties":{"b":"new"}}}`, 200, ""},
		{lookup, `{"schema":"\"double\""}`, 200, `"version":4,`},
		{register, `{"schema":"\"double\""}`, 200, `"b":"new"`},
		{lookup, `{"schema":"\"double\""}`, 200, `"version":5,`},

		{"PUT /config/c", `{"defaultRuleSet":{"domainRules":[{}]}}`, 422, "defaultRuleSet"},
		{"PUT /config/c", `{"overrideMetadata":7}`, 422, "overrideMetadata"},
		{"PUT /config/c", `{"defaultMetadata":` + large("x", 256) + `}`, 422, "256 KiB"},
		{"PUT /config/c", `{"defaultMetadata":` + large("x", 130) + `}`, 200, ""},
		{register, `{"metadata":` + large("y", 130) + `}`, 422, "256 KiB"},
		{"PUT /config/c", `{"defaultMetadata":{},"overrideMetadata":{},"defaultRuleSet":{}}`, 200, ""},
		{"PUT /mode/c", `{"mode":"IMPORT"}`, 422, ""},
		{"PUT /mode/c?force=true", `{"mode":"IMPORT"}`, 200, ""},
		{register, `{"schema":"\"null\"","id":900}`, 200, `"schema":"\"null\"","guid"`},
		{"PUT /mode/c", `{"mode":"READONLY"}`, 200, ""},
		{"PUT /config/c", `{"overrideRuleSet":{}}`, 422, "read-only"},
		{"DELETE /mode/c", "", 200, ""},
		{"DELETE /config/c", "", 200, `{"compatibilityLevel":"BACKWARD","overrideRuleSet":`},
		{"GET /config/c", "", 404, "40408"},
	})
}

func testAliases(t *testing.T, b *nodetest.Broker, c *sr.Client) {
	check(t, c.SetCompatibility(t.Context(), sr.SetCompatibility{Level: sr.CompatBackward, Alias: "real"}, "nick-value")[0].Err)
	id, err := c.RegisterSchema(t.Context(), "nick-value", order(), -1, -1)
	check(t, err)
	v, err := c.LookupSchema(t.Context(), "nick-value", order())
	if err != nil || v.Subject != "real" || v.ID != id {
		t.Fatalf("registered %+v: %v", v, err)
	}
	b.Create("nick", 1)
	b.Do("POST /v1/topic/nick/messages?schema=latest", `{"id":1}`, nil)
	wantDecoded(t, b.URL, "nick", v.ID, `{"id":1}`)
	play(t, b.URL, []step{
		{"GET /config/nick-value", "", 200, `"alias":"real"`},
		{"GET /subjects/nick-value/versions/latest", "", 200, `"subject":"real"`},
		{"GET /schemas?aliases=true&subjectPrefix=real", "", 200, `"aliases":["nick-value"]`},
		{"POST /compatibility/subjects/nick-value/versions", `{"schema":"\"int\""}`, 200, `"is_compatible":false`},
		{"POST /subjects/user/versions", `{"schema":"[\"Order\"]","references":[{"name":"Order","subject":"nick-value","version":1}]}`, 200, `"subject":"real"`},
		{"DELETE /subjects/nick-value", "", 422, "42206"},
		{"PUT /config/user", `{"alias":"real"}`, 422, "has versions"},
		{"PUT /config/x", `{"alias":"x"}`, 422, "itself"},
		{"PUT /config/x", `{"alias":"nick-value"}`, 422, "another alias"},
		{"PUT /config/x", `{"alias":":.context:"}`, 422, "42208"},
		{"PUT /config/x", `{"alias":"y"}`, 200, ""},
		{"PUT /config/y", `{"alias":"z"}`, 422, "another alias"},
		{"PUT /config/nick-value", `{"alias":""}`, 200, ""},
		{"GET /subjects/nick-value/versions", "", 404, "40401"},
	})
}

// testAliasAccess needs a tenant with all permissions on the prefix "shop.", and none on payroll-value.
func testAliasAccess(t *testing.T, admin, tenant string) {
	const schema, alias = `{"schema":"\"int\""}`, "/subjects/shop.alias"
	play(t, admin, []step{{"PUT /config/shop.alias", `{"alias":"payroll-value"}`, 200, ""}})
	play(t, tenant, []step{
		{"PUT /config/shop.mine", `{"alias":"payroll-value"}`, 403, ""},
		{"GET " + alias + "/versions", "", 403, ""},
		{"GET " + alias + "/versions/1", "", 403, ""},
		{"GET " + alias + "/versions/1/referencedby", "", 403, ""},
		{"GET " + alias + "/metadata", "", 403, ""},
		{"POST " + alias, schema, 403, ""},
		{"POST " + alias + "/versions", schema, 403, ""},
		{"POST /compatibility" + alias + "/versions", schema, 403, ""},
		{"DELETE " + alias, "", 403, ""},
		{"POST /subjects/shop.spy/versions", `{"schema":"\"Order\"","references":[{"name":"Order","subject":"shop.alias","version":1}]}`, 403, ""},
		{"PUT /config/shop.alias", `{"alias":"shop.orders-value"}`, 200, ""},
		{"GET " + alias + "/versions", "", 200, "[1]"},
	})
}

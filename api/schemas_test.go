package api_test

import (
	"fmt"
	"strings"
)

// schemas goes through the life of two subjects, with Confluent's error codes.
func (s *session) schemas() {
	s.url = s.b.URL
	record := func(fields string) string {
		return fmt.Sprintf(`{"schema":%q}`, `{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}`+fields+`]}`)
	}
	first, second, broken := record(""), record(`,{"name":"n","type":"int","default":0}`), record(`,{"name":"x","type":"int"}`)
	const (
		referrer = `{"schema":"[\"null\",\"Order\"]","references":[{"name":"Order","subject":"a","version":1}]}`
		proto    = `{"schemaType":"PROTOBUF","schema":"syntax = \"proto3\"; message M { int32 n = 1; }"}`
		imported = "aaaaaaaa-2222-3333-4444-555555555555"
		versions = "/subjects/{subject}/versions"
		version  = versions + "/{version}"
	)
	for _, e := range []struct {
		op, target, body string
		status           int
		has              string
	}{
		{"GET ", "", "", 200, "{}"},
		{"GET /contexts", "", "", 200, `["."]`},
		{"DELETE /contexts/{context}", "/contexts/.unused", "", 204, ""},
		{"GET /exporters", "", "", 200, "[]"},
		{"POST /exporters", "", "{}", 422, "not supported"},
		{"GET /schemas/types", "", "", 200, `"PROTOBUF"`},
		{"GET /subjects", "", "", 200, "[]"},
		{"GET " + versions, "/subjects/a/versions", "", 404, `"error_code":40401`},
		{"POST /compatibility" + version, "/compatibility/subjects/a/versions/latest", first, 200, `"is_compatible":true`},

		{"POST " + versions, "/subjects/a/versions", first, 200, `"version":1,"id":1,`},
		{"POST " + versions, "/subjects/a/versions", strings.ReplaceAll(first, ",", ", "), 200, `"version":1,"id":1,`},
		{"POST " + versions, "/subjects/a/versions", broken, 409, "cannot read the data of version 1"},
		{"POST " + versions, "/subjects/a/versions", `{"schema":"{"}`, 422, `"error_code":42201`},
		{"POST " + versions, "/subjects/a/versions", `{"schema":{}}`, 400, `"error_code":400`},
		{"POST " + versions, "/subjects/a/versions", `{"schema":"\"int\"","ruleSet":{"domainRules":[{}]}}`, 422, "needs a name"},
		{"POST " + versions, "/subjects/a/versions", `{"schema":"\"int\"","ruleSet":{"newRules":[]}}`, 422, "unknown field"},
		{"POST " + versions, "/subjects/a/versions", `{"schema":"\"int\"","metadata":{"tags":7}}`, 422, "Invalid metadata"},
		{"POST " + versions, "/subjects/:.prod:/versions", first, 422, `"error_code":42208`},
		{"POST " + versions, "/subjects/a/versions?normalize=true", second, 200, `"version":2,"id":2,`},
		{"POST " + versions, "/subjects/b%2Fc/versions", referrer, 200, `"subject":"b/c","version":1,"id":3,`},
		{"POST " + versions, "/subjects/p/versions", proto, 200, `"id":4,`},
		{"POST /subjects/{subject}", "/subjects/a", first, 200, `"version":1,`},
		{"POST /subjects/{subject}", "/subjects/a", broken, 404, `"error_code":40403`},
		{"POST /compatibility" + versions, "/compatibility/subjects/a/versions?verbose=true", broken, 200, `"is_compatible":false`},
		{"POST /compatibility" + version, "/compatibility/subjects/a/versions/9", first, 404, `"error_code":40402`},

		{"GET /subjects", "/subjects?offset=1&limit=1", "", 200, `["b/c"]`},
		{"GET /schemas", "/schemas?latestOnly=true&subjectPrefix=a", "", 200, `[{"subject":"a","version":2,`},
		{"GET /schemas/ids/{id}", "/schemas/ids/3", "", 200, `"references":[{"name":"Order"`},
		{"GET /schemas/ids/{id}", "/schemas/ids/4?format=serialized", "", 200, `"schema":"C`},
		{"GET /schemas/ids/{id}", "/schemas/ids/9", "", 404, `"error_code":40403`},
		{"GET /schemas/ids/{id}/schema", "/schemas/ids/4/schema", "", 200, `syntax = "proto3"`},
		{"GET /schemas/ids/{id}/subjects", "/schemas/ids/1/subjects", "", 200, `["a"]`},
		{"GET /schemas/ids/{id}/versions", "/schemas/ids/2/versions", "", 200, `[{"subject":"a","version":2}]`},
		{"GET " + version, "/subjects/a/versions/latest", "", 200, `"version":2,`},
		{"GET " + version, "/subjects/a/versions/0", "", 422, `"error_code":42202`},
		{"GET " + version + "/schema", "/subjects/a/versions/1/schema", "", 200, `{"type":"record"`},
		{"GET " + version + "/referencedby", "/subjects/a/versions/1/referencedby", "", 200, "[3]"},

		{"GET /config/{subject}", "/config/a", "", 404, `"error_code":40408`},
		{"PUT /config", "", `{"compatibility":"FULL"}`, 200, `{"compatibility":"FULL"}`},
		{"PUT /config", "", `{"compatibility":"SOME"}`, 422, `"error_code":42203`},
		{"PUT /config", "", `{"compatibility":"FULL","alias":"b"}`, 422, "alias"},
		{"PUT /config", "", `{"compatibility":"FULL","unknown":1}`, 422, "Unsupported setting"},
		{"PUT /config/{subject}", "/config/nick", `{"alias":"a","compatibilityGroup":"g","defaultMetadata":{"sensitive":["s"]}}`, 200, `"alias":"a"`},
		{"GET /schemas", "/schemas?aliases=true", "", 200, `"aliases":["nick"]`},
		{"GET /config/{subject}", "/config/a?defaultToGlobal=true", "", 200, `"FULL"`},
		{"PUT /config/{subject}", "/config/a", `{"compatibility":"NONE"}`, 200, `"NONE"`},
		{"POST " + versions, "/subjects/a/versions", broken, 200, `"version":3,"id":5,`},
		{"DELETE /config/{subject}", "/config/a", "", 200, `"NONE"`},
		{"DELETE /config", "", "", 200, `"FULL"`},
		{"GET /config", "", "", 200, `{"compatibilityLevel":"BACKWARD"}`},

		{"GET /mode/{subject}", "/mode/a", "", 404, `"error_code":40409`},
		{"PUT /mode", "", `{"mode":"IMPORT"}`, 422, `"error_code":42205`},
		{"PUT /mode", "", `{"mode":"OFF"}`, 422, `"error_code":42204`},
		{"PUT /mode", "", `{"mode":"READONLY"}`, 200, "READONLY"},
		{"DELETE /subjects/{subject}", "/subjects/p", "", 422, "read-only"},
		{"POST " + versions, "/subjects/p/versions", proto, 200, `"id":4,`},
		{"PUT /mode/{subject}", "/mode/i", `{"mode":"IMPORT"}`, 200, "IMPORT"},
		{"GET /mode/{subject}", "/mode/i", "", 200, "IMPORT"},
		{"POST " + versions, "/subjects/i/versions", `{"schema":"\"int\"","id":1,"version":7}`, 422, "belongs to another schema"},
		{"POST " + versions, "/subjects/i/versions", `{"schema":"\"int\"","id":100,"version":7}`, 200, `"version":7,"id":100,`},
		{"DELETE /mode/{subject}", "/mode/i", "", 200, "IMPORT"},
		{"PUT /mode", "", `{"mode":"READWRITE"}`, 200, "READWRITE"},
		{"DELETE /mode", "", "", 200, "READWRITE"},
		{"GET /mode", "", "", 200, "READWRITE"},
		{"POST " + versions, "/subjects/i/versions", `{"schema":"\"long\""}`, 200, `"version":8,"id":101,`},

		{"DELETE " + version, "/subjects/a/versions/1", "", 422, `"error_code":42206`},
		{"DELETE " + version, "/subjects/a/versions/3?permanent=true", "", 404, `"error_code":40407`},
		{"DELETE " + version, "/subjects/a/versions/latest", "", 200, "3"},
		{"DELETE " + version, "/subjects/a/versions/3", "", 404, `"error_code":40406`},
		{"GET " + versions, "/subjects/a/versions", "", 200, "[1,2]"},
		{"GET " + versions, "/subjects/a/versions?deletedOnly=true", "", 200, "[3]"},
		{"DELETE /subjects/{subject}", "/subjects/p?permanent=true", "", 404, `"error_code":40405`},
		{"DELETE /subjects/{subject}", "/subjects/p", "", 200, "[1]"},
		{"DELETE /subjects/{subject}", "/subjects/p", "", 404, `"error_code":40404`},
		{"GET /subjects", "/subjects?deletedOnly=true", "", 200, `["p"]`},
		{"GET /schemas/ids/{id}", "/schemas/ids/4", "", 200, "proto3"},
		{"DELETE /subjects/{subject}", "/subjects/p?permanent=true", "", 200, "[1]"},
		{"GET /schemas/ids/{id}", "/schemas/ids/4", "", 404, `"error_code":40403`},

		{"GET /schemas/guids/{guid}", "/schemas/guids/" + imported, "", 404, `"error_code":40403`},
		{"PUT /mode/{subject}", "/mode/g", `{"mode":"IMPORT"}`, 200, "IMPORT"},
		{"POST " + versions, "/subjects/g/versions", `{"schema":"\"float\"","id":200,"guid":"7"}`, 422, "must be a UUID"},
		{"POST " + versions, "/subjects/g/versions", `{"schema":"\"float\"","id":200,"guid":"` + imported + `"}`, 200, imported},
		{"POST " + versions, "/subjects/g/versions", `{"schema":"\"null\"","id":201,"guid":"` + imported + `"}`, 422, "belongs to another schema"},
		{"POST " + versions, "/subjects/m/versions", `{"schema":"\"float\"","metadata":{},"ruleSet":null}`, 200, imported},
		{"GET /schemas/guids/{guid}", "/schemas/guids/" + strings.ToUpper(imported), "", 200, "float"},
		{"GET /schemas/guids/{guid}/ids", "/schemas/guids/" + imported + "/ids", "", 200, `[{"context":".","id":200}]`},
		{"GET /schemas/ids/{id}", "/schemas/ids/100", "", 200, `"guid":"59e53e4a-6fcb-0fdb-ca2e-486eb2476512"`},
		{"POST " + versions, "/subjects/m/versions", `{"metadata":{"properties":{"b":"2","a":"1"}}}`, 200, `"version":2,"id":201,`},
		{"POST " + versions, "/subjects/m/versions", `{"schema":"\"double\""}`, 200, `"metadata":{"properties":{"a":"1","b":"2"}}`},
		{"POST " + versions, "/subjects/m/versions", `{"schema":"\"double\""}`, 200, `"version":3,"id":202,`},
		{"POST " + versions, "/subjects/m/versions", `{"schema":"\"float\""}`, 200, `"version":1,"id":200,`},
		{"POST " + versions, "/subjects/m/versions", `{"schema":"\"double\"","metadata":{}}`, 200, `"version":4,"id":203,`},
		{"GET /subjects/{subject}/metadata", "/subjects/m/metadata?key=a&value=1&key=b&value=2", "", 200, `"version":3,`},
		{"POST " + versions, "/subjects/m/versions", `{"metadata":{"properties":{"c":"3"}}}`, 200, `"version":5,"id":204,`},
		{"POST " + versions, "/subjects/m/versions", `{"metadata":{}}`, 200, `"version":6,"id":203,`},
		{"POST " + versions, "/subjects/m/versions", `{"metadata":{}}`, 200, `"version":6,"id":203,`},
		{"GET /subjects/{subject}/metadata", "/subjects/m/metadata?key=a&value=2", "", 404, `"error_code":40403`},
	} {
		if e.target != "" {
			e.target = "/registry" + e.target
		}
		s.do(exchange{strings.Replace(e.op, " ", " /registry", 1), e.target, []string{"Content-Type", asJSON}, e.body, e.status, e.has})
	}
}

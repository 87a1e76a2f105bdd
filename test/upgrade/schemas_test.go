package upgrade

import (
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

const (
	moneySchema   = `{"type":"record","name":"Money","fields":[{"name":"cents","type":"long"}]}`
	invoiceSchema = `{"type":"record","name":"Invoice","fields":[{"name":"total","type":"Money"}]}`
	moneyRef      = `"references":[{"name":"Money","subject":"money","version":1}]`
	moneyContract = `"metadata":{"properties":{"owner":"shop"}}`
	rules         = `{"domainRules":[{"name":"r","kind":"CONDITION","mode":"READ","type":"CEL","expr":"true"}]}`
	options       = `"compatibilityGroup":"major","defaultMetadata":{"properties":{"a":"1"}},"overrideMetadata":{"properties":{"b":"2"}},` +
		`"defaultRuleSet":` + rules + `,"overrideRuleSet":` + rules
)

// writeSchemas stores the ids 1 to 3: a schema with a contract, a deleted version, and its incompatible
// successor with a reference. It adds subjects' settings, an alias, a context with another schema 1, and an
// ACL for the user of writeAccounts.
func writeSchemas(t *testing.T, b *harness.Broker) {
	b.Must(t, 200, "POST", port, "/registry/subjects/money/versions", fmt.Sprintf(`{"schema":%q,%s}`, moneySchema, moneyContract))
	b.Must(t, 200, "POST", port, "/registry/subjects/invoices/versions", `{"schema":"\"string\""}`)
	b.Must(t, 200, "PUT", port, "/registry/config/invoices", `{"compatibility":"NONE"}`)
	b.Must(t, 200, "POST", port, "/registry/subjects/invoices/versions", fmt.Sprintf(`{"schema":%q,%s}`, invoiceSchema, moneyRef))
	b.Must(t, 200, "DELETE", port, "/registry/subjects/invoices/versions/1", "")
	b.Must(t, 200, "PUT", port, "/registry/config/bills", `{"alias":"invoices"}`)
	b.Must(t, 200, "PUT", port, "/registry/config/planned", "{"+options+"}")
	b.Must(t, 200, "PUT", port, "/registry/mode/:.old:", `{"mode":"IMPORT"}`)
	b.Must(t, 200, "POST", port, "/registry/subjects/:.old:money/versions", `{"schema":"\"double\"","id":1}`)
	b.Must(t, 204, "POST", port, "/v1/acls", `{"acls":[{"principal":"alice","resource":"subject","name":"money","operation":"read"}]}`)
}

func checkSchemas(t *testing.T, b *harness.Broker) {
	for _, c := range [][2]string{
		{"subjects", `[":.old:money","invoices","money"]`},
		{"contexts/.old/schemas/ids/1", "double"},
		{"contexts/.old/mode", "IMPORT"},
		{"subjects/invoices/versions", `[2]`},
		{"subjects/invoices/versions?deleted=true", `[1,2]`},
		{"subjects/invoices/versions/2", moneyRef},
		{"subjects/money/versions/1/referencedby", `[3]`},
		{"schemas/ids/1", fmt.Sprintf("%q", moneySchema)},
		{"schemas/ids/1", moneyContract},
		{"schemas/guids/1f7a94cb-aa60-512b-c59d-2ee7f3739953/ids", `"id":1`}, // records carry it
		{"schemas/ids/2", `"\"string\""`},
		{"schemas/ids/3", fmt.Sprintf("%q", invoiceSchema)},
		{"config/invoices", `"NONE"`},
		{"config/planned", options},
		{"subjects/bills/versions/latest", `"id":3`},
	} {
		wantBody(t, b, "/registry/"+c[0], c[1])
	}
	alice := "Basic " + base64.StdEncoding.EncodeToString([]byte("alice:fixture"))
	b.Must(t, 200, "GET", port, "/registry/subjects/money/versions/1", "", "Authorization", alice)
	b.Must(t, 403, "GET", port, "/registry/subjects/invoices/versions/2", "", "Authorization", alice)
	b.Must(t, 422, "DELETE", port, "/registry/subjects/money/versions/1", "") // G3
	b.Must(t, 200, "POST", port, "/registry/subjects/later/versions", `{"schema":"\"int\""}`)
	wantBody(t, b, "/registry/subjects/later/versions/1", `"id":4`) // G2
}

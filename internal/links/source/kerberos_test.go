package source

import "testing"

// test/interop/ecosystem logs in with a real KDC and Kafka. These links fail before they connect.
func TestKerberosErrorsNameTheCause(t *testing.T) {
	t.Setenv("KRB5_CONFIG", tempFile(t, "[libdefaults]\ndns_lookup_kdc = false\n"))
	const emptyKeytab, truncatedKeytab = "\x05\x02\x00\x00\x00\x00", "\x05\x02\x00\x00\x01\x00hush"
	for options, want := range map[string]string{
		`useTicketCache=true`:                                                 "a ticket cache is not supported",
		`principal="link@TEST" keyTab="absent"`:                               "absent",
		`principal="link@TEST" keyTab="` + tempFile(t, truncatedKeytab) + `"`: "not a keytab",
		`principal="link" keyTab="` + tempFile(t, emptyKeytab) + `"`:          "realm",
	} {
		settings := withProperties(t, "security.protocol=SASL_SSL", "sasl.jaas.config=com.sun.security.auth.module.Krb5LoginModule required "+options+";")
		_, err := parse([]byte("links: [{name: old, servers: '127.0.0.1:1', topics: t, "+settings+"}]"), ".")
		expectError(t, err, want)
	}
}

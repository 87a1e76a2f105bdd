package certs

import (
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// attributeNames has the keywords of RFC 2253, by object identifier.
var attributeNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET", "2.5.4.10": "O", "2.5.4.11": "OU",
	"0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC",
}

var needsEscape = regexp.MustCompile(`^ | $|[,=+<>#;"\\]`)

// attributeSET is a relative distinguished name. Package asn1 derives the tag from the suffix.
type attributeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// Subject formats a certificate's subject as Java, and therefore Kafka, does (RFC 2253). In contrast,
// pkix.Name reorders the attributes and has other keywords.
func Subject(c *x509.Certificate) string {
	var sets []attributeSET
	if _, err := asn1.Unmarshal(c.RawSubject, &sets); err != nil {
		return ""
	}
	var names []string
	for _, set := range slices.Backward(sets) {
		var parts []string
		for _, a := range set {
			var text string
			if _, err := asn1.Unmarshal(a.Value.FullBytes, &text); err == nil && attributeNames[a.Type.String()] != "" {
				parts = append(parts, attributeNames[a.Type.String()]+"="+needsEscape.ReplaceAllString(text, `\$0`))
			} else {
				parts = append(parts, fmt.Sprintf("%s=#%x", a.Type, a.Value.FullBytes))
			}
		}
		names = append(names, strings.Join(parts, "+"))
	}
	return strings.Join(names, ",")
}

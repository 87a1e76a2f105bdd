package certs

import (
	"bytes"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestErrorsNameTheFileAndTheRemedy(t *testing.T) {
	cert, _ := pem.Decode(broker.Cert)
	key, _ := pem.Decode(broker.Key)
	relabel := func(b *pem.Block, label string, headers map[string]string) []byte {
		return pem.EncodeToMemory(&pem.Block{Type: label, Headers: headers, Bytes: b.Bytes})
	}
	garbage := &pem.Block{Bytes: []byte("ciphertext")}
	negativeSerial := &pem.Block{Bytes: bytes.Clone(cert.Bytes)}
	negativeSerial.Bytes[bytes.Index(cert.Bytes, []byte{0xa0, 3, 2, 1, 2, 2})+7] = 0x80 // after the version
	for _, tc := range []struct {
		cert, key, cas []byte
		want           string
	}{
		{broker.Cert, relabel(garbage, "ENCRYPTED PRIVATE KEY", nil), ca.Cert, "key: the private key is encrypted"},
		{broker.Cert, relabel(garbage, "RSA PRIVATE KEY", map[string]string{"Proc-Type": "4,ENCRYPTED"}), ca.Cert, "key: the private key is encrypted"},
		{broker.Cert, relabel(garbage, "OPENSSH PRIVATE KEY", nil), ca.Cert, "key: the private key is in OpenSSH format"},
		{broker.Cert, key.Bytes, ca.Cert, "key: no PEM private key found: the file seems to be DER"},
		{broker.Cert, broker.Cert, ca.Cert, "key: no PEM private key found: the file holds a CERTIFICATE"},
		{broker.Cert, broker.Key[:100], ca.Cert, "key: no PEM private key found: truncated"},
		{broker.Cert, alice.Key, ca.Cert, "crt (CN=broker) was issued for"},
		{slices.Concat(ca.Cert, broker.Cert), broker.Key, ca.Cert, "crt: the key belongs to certificate 2 (CN=broker); put that certificate first"},
		{relabel(cert, "CERTIFICATE REQUEST", nil), broker.Key, ca.Cert, "crt: no PEM certificate found: the file is a signing request"},
		{[]byte("\xfe\xed\xfe\xed"), broker.Key, ca.Cert, "Java keystore"},
		{broker.Cert, broker.Key, base64.StdEncoding.AppendEncode(nil, ca.Cert), "ca: no PEM certificate found: the file is base64-encoded"},
		{broker.Cert, broker.Key, slices.Concat(ca.Cert, relabel(negativeSerial, "CERTIFICATE", nil)),
			fmt.Sprintf("ca: certificate 2, at line %d: x509: negative serial number; remove", bytes.Count(ca.Cert, []byte("\n"))+1)},
	} {
		cfg := newSource(t, "").cfg
		install(t, cfg, Pair{tc.cert, tc.key}, tc.cas)
		if _, err := NewSource(cfg); !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("NewSource: got %v, want %q", err, tc.want)
		}
		if _, err := LoadKeyPair(cfg.CertFile, cfg.KeyFile); bytes.Equal(tc.cas, ca.Cert) && !strings.Contains(fmt.Sprint(err), tc.want) {
			t.Errorf("LoadKeyPair: got %v, want %q", err, tc.want)
		}
	}
	if err := AppendCAs(x509.NewCertPool(), cert.Bytes); !strings.Contains(fmt.Sprint(err), "openssl x509 -inform DER") {
		t.Errorf("AppendCAs: got %v", err)
	}
}

func TestSubjectIsFormattedAsInKafka(t *testing.T) {
	name := pkix.RDNSequence{
		{{Type: asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}, Value: "org"}},
		{{Type: asn1.ObjectIdentifier{2, 5, 4, 3}, Value: "app,O=other"}},
		{{Type: asn1.ObjectIdentifier{2, 5, 4, 10}, Value: "Zoë "}},
		{{Type: asn1.ObjectIdentifier{2, 5, 4, 5}, Value: "7"}},
	}
	const want = `2.5.4.5=#130137,O=Zoë\ ,CN=app\,O\=other,DC=org`
	if got := Subject(&x509.Certificate{RawSubject: must(asn1.Marshal(name))}); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestFilesMayHaveAByteOrderMark(t *testing.T) {
	utf16 := []byte("\xff\xfe")
	for _, b := range broker.Cert {
		utf16 = append(utf16, b, 0)
	}
	cfg := newSource(t, "").cfg
	install(t, cfg, Pair{utf16, slices.Concat([]byte("\ufeff"), broker.Key)}, ca.Cert)
	if _, err := NewSource(cfg); err != nil {
		t.Error(err)
	}
}

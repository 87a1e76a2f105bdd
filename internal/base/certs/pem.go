package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
)

// LoadKeyPair is like tls.LoadX509KeyPair, but its errors name the file at fault and the remedy.
func LoadKeyPair(certFile, keyFile string) (tls.Certificate, error) {
	certPEM, err := readPEM(certFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	keyPEM, err := readPEM(keyFile)
	if err != nil {
		return tls.Certificate{}, err
	}
	return parseKeyPair(certFile, keyFile, certPEM, keyPEM)
}

// AppendCAs is like x509.CertPool.AppendCertsFromPEM, but explains why text has no usable certificate.
func AppendCAs(pool *x509.CertPool, text []byte) error {
	if pool.AppendCertsFromPEM(text) {
		return nil
	}
	if _, err := parseCertificates(text); err != nil {
		return err
	}
	return errors.New("the PEM certificates have headers; remove them")
}

func readPEM(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return units.DecodeText(text)
}

func parseKeyPair(certFile, keyFile string, certPEM, keyPEM []byte) (tls.Certificate, error) {
	pair, cause := tls.X509KeyPair(certPEM, keyPEM)
	if cause == nil {
		return pair, nil
	}
	chain, err := parseCertificates(certPEM)
	if err != nil {
		return pair, fmt.Errorf("%s: %w", certFile, err)
	}
	for i, cert := range chain {
		if _, err := tls.X509KeyPair(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Raw}), keyPEM); err == nil {
			return pair, fmt.Errorf("%s: the key belongs to certificate %d (%s); put that certificate first, followed by its issuers", certFile, i+1, cert.Subject)
		}
	}
	if err := checkKey(keyPEM); err != nil {
		return pair, fmt.Errorf("%s: %w", keyFile, err)
	}
	return pair, fmt.Errorf("%s: %w; use the RSA, ECDSA or Ed25519 key that the first certificate in %s (%s) was issued for", keyFile, cause, certFile, chain[0].Subject)
}

// checkKey reports a file without a private key in a supported encoding.
func checkKey(text []byte) error {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		switch {
		case block.Type == "ENCRYPTED PRIVATE KEY", strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return errors.New("the private key is encrypted; remove its passphrase with: openssl pkey -in FILE -out NEW")
		case block.Type == "OPENSSH PRIVATE KEY":
			return errors.New("the private key is in OpenSSH format; convert a copy with: ssh-keygen -p -m PKCS8 -f COPY")
		case strings.HasSuffix(block.Type, "PRIVATE KEY"):
			return nil
		}
	}
	return fmt.Errorf("no PEM private key found: %s", describeContents(text))
}

// parseCertificates rejects damaged blocks, which package pem skips, so that a partly written
// bundle does not drop a CA.
func parseCertificates(text []byte) ([]*x509.Certificate, error) {
	var list []*x509.Certificate
	undecoded := bytes.Count(text, []byte("-----BEGIN"))
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		undecoded--
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			read := text[:len(text)-len(rest)]
			line := 1 + bytes.Count(read[:bytes.LastIndex(read, []byte("-----BEGIN"))], []byte("\n"))
			return nil, fmt.Errorf("certificate %d, at line %d: %w; remove or reissue it", len(list)+1, line, err)
		}
		list = append(list, cert)
	}
	switch {
	case undecoded > 0:
		return nil, errors.New(malformedPEM)
	case len(list) == 0:
		return nil, fmt.Errorf("no PEM certificate found: %s", describeContents(text))
	}
	return list, nil
}

const malformedPEM = "truncated or malformed PEM block; copy the file again, with each BEGIN and END marker on an unindented line of its own"

// describeContents says what a file holds instead of the expected PEM block, and what to do about it.
func describeContents(text []byte) string {
	startsWith := func(prefix string) bool { return bytes.HasPrefix(text, []byte(prefix)) }
	block, _ := pem.Decode(text)
	switch {
	case len(bytes.TrimSpace(text)) == 0:
		return "the file is empty"
	case block == nil && bytes.Contains(text, []byte("-----BEGIN")):
		return malformedPEM
	case startsWith("\xfe\xed\xfe\xed"):
		return "the file is a Java keystore; convert it with keytool -importkeystore -deststoretype PKCS12, and then openssl pkcs12 -nodes"
	case startsWith("LS0tLS1CRUdJT"): // -----BEGIN
		return "the file is base64-encoded, as in a Kubernetes Secret; decode it with base64 -d"
	case block == nil && startsWith("\x30"): // an ASN.1 sequence
		return "the file seems to be DER or PKCS #12; convert it with openssl x509 -inform DER, openssl pkey -inform DER or openssl pkcs12 -nodes"
	case block == nil:
		return "the file has no -----BEGIN line"
	case block.Type == "PKCS7":
		return "the file is a PKCS #7 bundle; convert it with openssl pkcs7 -print_certs"
	case block.Type == "TRUSTED CERTIFICATE":
		return "the file has OpenSSL trust settings; remove them with openssl x509"
	case strings.HasSuffix(block.Type, "CERTIFICATE REQUEST"):
		return "the file is a signing request; use the certificate that the CA issued for it"
	}
	return fmt.Sprintf("the file holds a %.40s; check that the certificate and key files are not swapped", block.Type)
}

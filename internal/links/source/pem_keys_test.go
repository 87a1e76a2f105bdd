package source

import (
	"crypto/tls"
	"encoding/asn1"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func tempFile(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

func testFile(t *testing.T, name string) string {
	content, err := os.ReadFile(filepath.Join("testdata", name))
	must(t, err)
	return string(content)
}

func withProperties(t *testing.T, lines ...string) string {
	return fmt.Sprintf("properties-file: %q", tempFile(t, strings.Join(lines, "\n")))
}

// logIn reads the metadata of server through a link with the given settings.
func logIn(t *testing.T, server, settings string) error {
	links, err := parse(fmt.Appendf(nil, "links: [{name: old, servers: %q, topics: t, %s}]", server, settings), "testdata")
	if err != nil {
		return err
	}
	s, err := Open(links[0], Converter{})
	must(t, err)
	defer s.Client.Close()
	_, err = s.Describe(t.Context())
	return err
}

func expectError(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hush") {
		t.Errorf("got %v, want %q and no secret", err, want)
	}
}

func TestEncryptedKeysAuthenticate(t *testing.T) {
	trust, err := loadTLS("trust.p12", "hush-store", "key.p12", "hush-store", "")
	must(t, err)
	identity, _ := trust.GetClientCertificate(nil)
	fake, err := kfake.NewCluster(kfake.NumBrokers(1),
		kfake.TLS(&tls.Config{Certificates: []tls.Certificate{*identity}, ClientCAs: trust.RootCAs, ClientAuth: tls.RequireAndVerifyClientCert}))
	must(t, err)
	defer fake.Close()
	server, cert := fake.ListenAddrs()[0], testFile(t, "cert.pem")
	inline := strings.NewReplacer("\n", `\n`).Replace

	for _, name := range []string{"aes.key", "des3.key", "java.key", "traditional.key"} {
		key := testFile(t, name)
		for password, want := range map[string]string{"hush-key": "", "hush-wrong": "cannot decrypt the key", "": "the key is encrypted; set"} {
			properties := func(lines ...string) string {
				return withProperties(t, append(lines, "security.protocol=SSL", "ssl.endpoint.identification.algorithm=", "ssl.ca.pem="+inline(cert), "ssl.key.password="+password)...)
			}
			for form, settings := range map[string]string{
				"keystore": properties("ssl.keystore.location=" + tempFile(t, key+cert)),
				"files":    properties("ssl.key.location="+tempFile(t, key), "ssl.certificate.location="+tempFile(t, cert)),
				"inline":   properties("ssl.keystore.key="+inline(key), "ssl.keystore.certificate.chain="+inline(cert)),
				"link":     fmt.Sprintf("tls: {ca-file: cert.pem, server-name: kafka.test, cert-file: cert.pem, key-file: %s, key-password-file: %q}", name, tempFile(t, password+"\n")),
			} {
				if err := logIn(t, server, settings); want != "" {
					expectError(t, err, want)
				} else if err != nil {
					t.Errorf("%s, %s: %v", name, form, err)
				}
			}
		}
	}
}

func TestKeyWithAPartialBlockIsAnError(t *testing.T) {
	for _, name := range []string{"aes.key", "java.key"} {
		block := encryptedKey([]byte(testFile(t, name)))
		var info struct {
			Scheme asn1.RawValue
			Data   []byte
		}
		_, err := asn1.Unmarshal(block.Bytes, &info)
		must(t, err)
		info.Data = info.Data[1:]
		block.Bytes, err = asn1.Marshal(info)
		must(t, err)
		_, err = decryptKey(block, "hush-key")
		expectError(t, err, "damaged")
	}
}

func TestJCEKSErrorGivesTheCommand(t *testing.T) {
	store := tempFile(t, string(magicJCEKS))
	_, err := loadTLS(store, "hush-store", "", "", "")
	expectError(t, err, fmt.Sprintf("keytool -importkeystore -srckeystore '%s' -srcstoretype JCEKS -destkeystore '%[1]s.p12' -deststoretype PKCS12", store))
}

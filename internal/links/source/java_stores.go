package source

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha1"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"software.sslmate.com/src/go-pkcs12"
)

// Like Java, a link recognizes a store by its content, whatever ssl.*store.type says.
var (
	magicJKS    = []byte{0xfe, 0xed, 0xfe, 0xed}
	magicJCEKS  = []byte{0xce, 0xce, 0xce, 0xce}
	magicPKCS12 = []byte{0x30} // an ASN.1 sequence
)

// isJavaStore reports whether a file is a binary store. One that cannot be read counts as PEM.
func isJavaStore(path string) bool {
	content, _ := os.ReadFile(path)
	return slices.ContainsFunc([][]byte{magicJKS, magicJCEKS, magicPKCS12}, func(magic []byte) bool { return bytes.HasPrefix(content, magic) })
}

// loadJavaStores applies a truststore and a keystore in the JKS or PKCS #12 format.
func (p properties) loadJavaStores(config *tls.Config, dir string) error {
	if path := resolve(dir, p["ssl.truststore.location"]); isJavaStore(path) {
		roots, err := readTruststore(path, p["ssl.truststore.password"])
		if err != nil {
			return fmt.Errorf("ssl.truststore.location %s, with ssl.truststore.password: %w", path, err)
		}
		config.RootCAs = x509.NewCertPool()
		for _, root := range roots {
			config.RootCAs.AddCert(root)
		}
	}
	if path := resolve(dir, p["ssl.keystore.location"]); isJavaStore(path) {
		// Reload for each connection, so that a renewed certificate needs no restart.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := readKeystore(path, p["ssl.keystore.password"], cmp.Or(p["ssl.key.password"], p["ssl.keystore.password"]))
			if err != nil {
				return nil, fmt.Errorf("ssl.keystore.location %s, with ssl.keystore.password: %w", path, err)
			}
			return pair, nil
		}
		_, err := config.GetClientCertificate(nil)
		return err
	}
	return nil
}

// readStore returns a JKS file parsed, or else the bytes of a PKCS #12 file.
func readStore(path, password string) (jks *keystore.KeyStore, p12 []byte, _ error) {
	content, err := os.ReadFile(path)
	switch {
	case err != nil:
		return nil, nil, err
	case bytes.HasPrefix(content, magicJCEKS):
		return nil, nil, fmt.Errorf("JCEKS is not supported; convert the store, and name the new file: "+
			"keytool -importkeystore -srckeystore %s -srcstoretype JCEKS -destkeystore %s -deststoretype PKCS12", shellQuote(path), shellQuote(path+".p12"))
	case !bytes.HasPrefix(content, magicJKS):
		return nil, content, nil
	}
	store := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	if password == "" {
		content = withDigestOfNoPassword(content)
	}
	err = store.Load(bytes.NewReader(content), []byte(password))
	if err != nil && err.Error() == "got invalid digest" {
		err = errors.New("the password is incorrect, or the file is damaged")
	}
	return &store, nil, err
}

// withDigestOfNoPassword replaces the digest at the end of a JKS file. Java does not check it without a
// password, but the library always does.
func withDigestOfNoPassword(content []byte) []byte {
	const salt = "Mighty Aphrodite" // fixed by the format
	body := content[:max(0, len(content)-sha1.Size)]
	digest := sha1.Sum(append([]byte(salt), body...))
	return append(body, digest[:]...)
}

func shellQuote(word string) string { return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'" }

// readTruststore returns the certificates of a store. As in Java, those of its keys are trusted too.
func readTruststore(path, password string) (roots []*x509.Certificate, _ error) {
	jks, p12, err := readStore(path, password)
	if err != nil {
		return nil, err
	}
	if jks == nil {
		if roots, err = pkcs12.DecodeTrustStore(p12, password); err != nil {
			_, leaf, others, keyErr := pkcs12.DecodeChain(p12, password)
			if keyErr != nil {
				return nil, err
			}
			roots = append(others, leaf)
		}
	} else {
		for _, alias := range jks.Aliases() {
			entry, _ := jks.GetTrustedCertificateEntry(alias) // an entry is one or the other
			if chain, _ := jks.GetPrivateKeyEntryCertificateChain(alias); len(chain) > 0 {
				entry.Certificate = chain[0]
			}
			// The JDK's own truststore has roots that Go rejects, such as those with a negative serial.
			if root, err := x509.ParseCertificate(entry.Certificate.Content); err == nil {
				roots = append(roots, root)
			}
		}
	}
	if len(roots) == 0 {
		return nil, errors.New("the store has no valid certificate")
	}
	return roots, nil
}

// readKeystore returns the only key of a store, with its certificates.
func readKeystore(path, password, keyPassword string) (*tls.Certificate, error) {
	jks, p12, err := readStore(path, password)
	if err != nil {
		return nil, err
	}
	if jks == nil {
		return readPKCS12Key(p12, password)
	}
	aliases := slices.DeleteFunc(jks.Aliases(), func(alias string) bool { return !jks.IsPrivateKeyEntry(alias) })
	if len(aliases) != 1 {
		return nil, fmt.Errorf("the store has %d keys, and must have one", len(aliases))
	}
	entry, err := jks.GetPrivateKeyEntry(aliases[0], []byte(keyPassword))
	if err != nil {
		return nil, fmt.Errorf("check ssl.key.password: %w", err)
	}
	pair := &tls.Certificate{}
	for _, c := range entry.CertificateChain {
		pair.Certificate = append(pair.Certificate, c.Content)
	}
	pair.PrivateKey, err = x509.ParsePKCS8PrivateKey(entry.PrivateKey)
	return pair, err
}

// readPKCS12Key puts the key's certificate first, because the file may list them in any order.
func readPKCS12Key(p12 []byte, password string) (*tls.Certificate, error) {
	key, first, others, err := pkcs12.DecodeChain(p12, password)
	if err != nil {
		return nil, err
	}
	signer, ok := key.(crypto.Signer)
	all := append([]*x509.Certificate{first}, others...)
	leaf := slices.IndexFunc(all, func(c *x509.Certificate) bool {
		public, known := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && known && public.Equal(signer.Public())
	})
	if leaf < 0 {
		return nil, errors.New("no certificate matches the key")
	}
	pair := &tls.Certificate{PrivateKey: key, Certificate: [][]byte{all[leaf].Raw}}
	for _, c := range slices.Delete(all, leaf, leaf+1) {
		pair.Certificate = append(pair.Certificate, c.Raw)
	}
	return pair, nil
}

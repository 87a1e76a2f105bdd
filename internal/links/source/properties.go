package source

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/lag"
)

// properties is a Kafka client's configuration, in the spelling of the Java client or librdkafka.
// Errors never quote its values, which may be secret.
type properties map[string]string

func readProperties(path string) (properties, error) {
	text, err := lag.ReadText(path)
	return parseProperties(text), err
}

var (
	propertyLine = regexp.MustCompile(`^((?:[^\\=:\s]|\\.)*)\s*[=:]?\s*(.*)$`)
	escape       = regexp.MustCompile(`(?:\\u[0-9a-fA-F]{4})+|\\.`)
	lineEnds     = strings.NewReplacer("\r\n", "\n", "\r", "\n")
	jaasOption   = regexp.MustCompile(`(\w+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|'((?:[^'\\]|\\.)*)'|([^\s;]+))`)
)

// parseProperties follows java.util.Properties. As in Kafka, values are trimmed. The credentials that
// only librdkafka knows are literal, as its tools read them.
func parseProperties(text string) properties {
	p, logical := properties{}, ""
	for line := range strings.Lines(lineEnds.Replace(text) + "\n\n") {
		line = strings.TrimLeft(strings.TrimRight(line, "\r\n"), " \t\f")
		if logical == "" && (line == "" || line[0] == '#' || line[0] == '!') {
			continue
		}
		if m := propertyLine.FindStringSubmatch(line); logical == "" && m != nil && (m[1] == "sasl.username" || m[1] == "sasl.password") {
			p[m[1]] = strings.TrimSpace(m[2])
			continue
		}
		if backslashes := len(line) - len(strings.TrimRight(line, `\`)); backslashes%2 == 1 {
			logical += line[:len(line)-1]
			continue
		}
		if m := propertyLine.FindStringSubmatch(logical + line); m != nil {
			p[unescape(m[1])] = strings.TrimSpace(unescape(m[2]))
		}
		logical = ""
	}
	return p
}

func unescape(text string) string {
	return escape.ReplaceAllStringFunc(text, func(e string) string {
		if e[1] == 'u' && len(e) > 2 { // a run, because a character may take a surrogate pair
			var codes []uint16
			for digits := range strings.SplitSeq(e[2:], `\u`) {
				code, _ := strconv.ParseUint(digits, 16, 16) // escape has checked them
				codes = append(codes, uint16(code))
			}
			return string(utf16.Decode(codes))
		}
		if plain, err := strconv.Unquote(`"` + e + `"`); err == nil && strings.Contains("tnrf", e[1:2]) {
			return plain
		}
		return e[1:]
	})
}

// jaas returns the options of the login module.
func (p properties) jaas() map[string]string {
	options := map[string]string{}
	for _, m := range jaasOption.FindAllStringSubmatch(p["sasl.jaas.config"], -1) {
		options[m[1]] = unescape(m[2] + m[3] + m[4])
	}
	return options
}

// apply sets the servers, and the SASL and TLS settings unless the link has its own. Paths are
// relative to dir.
func (p properties) apply(s *lag.KafkaSettings, dir string, useSASL, useTLS bool) error {
	s.Servers = splitList(p["bootstrap.servers"])
	for i, server := range s.Servers {
		if _, address, ok := strings.Cut(server, "://"); ok {
			s.Servers[i] = address
		}
	}
	protocol, err := units.ParseEnum(cmp.Or(p["security.protocol"], "PLAINTEXT"), "PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
	if err != nil {
		return fmt.Errorf("security.protocol: %w", err)
	}
	if useSASL && strings.HasPrefix(protocol, "SASL") {
		jaas, mechanism := p.jaas(), cmp.Or(p["sasl.mechanism"], p["sasl.mechanisms"], mechanismKerberos)
		if mechanism == "OAUTHBEARER" && strings.HasPrefix(p["sasl.login.callback.handler.class"], "software.amazon.msk.") {
			mechanism = mechanismAWS // MSK takes the same credentials by either
		}
		s.SASL = &lag.SASLSettings{Username: cmp.Or(jaas["username"], p["sasl.username"]), Password: cmp.Or(jaas["password"], p["sasl.password"])}
		if s.SASL.Mechanism, err = units.ParseEnum(mechanism, "PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", mechanismAWS, mechanismKerberos); err != nil {
			return fmt.Errorf("sasl.mechanism: %w; for OAUTHBEARER, set sasl.token-file in the link", err)
		}
		if strings.HasPrefix(s.SASL.Password, "${") {
			return errors.New("config providers (${...}) are not supported; set sasl.password-file in the link")
		}
	}
	if !useTLS || !strings.HasSuffix(protocol, "SSL") {
		return nil
	}
	s.TLS = &lag.TLSSettings{}
	for key, paths := range map[string][]*string{
		"ssl.truststore.location": {&s.TLS.CAFile}, "ssl.keystore.location": {&s.TLS.CertFile, &s.TLS.KeyFile},
		"ssl.ca.location": {&s.TLS.CAFile}, "ssl.certificate.location": {&s.TLS.CertFile}, "ssl.key.location": {&s.TLS.KeyFile},
	} {
		if p[key] == "" {
			continue
		}
		path := resolve(dir, p[key])
		if strings.HasSuffix(key, "store.location") && isJavaStore(path) {
			continue // adjustTLS loads it
		}
		for _, to := range paths {
			*to = path
		}
	}
	return nil
}

// pemArmor restores the line breaks that continuation lines remove.
var pemArmor = regexp.MustCompile(`\s*(-----(?:BEGIN|END) [A-Z0-9 ]+-----)\s*`)

// adjustTLS applies the properties that lag.TLSSettings cannot express.
func (p properties) adjustTLS(config *tls.Config, dir string) error {
	if err := p.loadJavaStores(config, dir); err != nil {
		return err
	}
	pem := func(java, librdkafka string) []byte {
		return []byte(strings.ReplaceAll(pemArmor.ReplaceAllString(cmp.Or(p[java], p[librdkafka]), "\n$1\n"), "\n\n", "\n"))
	}
	if roots := pem("ssl.truststore.certificates", "ssl.ca.pem"); len(roots) > 0 {
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(roots) {
			return errors.New("ssl.truststore.certificates or ssl.ca.pem: no certificate in PEM format")
		}
	}
	if key := pem("ssl.keystore.key", "ssl.key.pem"); len(key) > 0 {
		pair, err := parseKeyPair(pem("ssl.keystore.certificate.chain", "ssl.certificate.pem"), key, p["ssl.key.password"], "ssl.key.password")
		if err != nil {
			return fmt.Errorf("ssl.keystore.key or ssl.key.pem: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	if algorithm, set := p["ssl.endpoint.identification.algorithm"]; set && (algorithm == "" || algorithm == "none") {
		config.InsecureSkipVerify = true // the chain is still verified, but not the host name
		config.VerifyConnection = func(state tls.ConnectionState) error {
			options := x509.VerifyOptions{Roots: config.RootCAs, Intermediates: x509.NewCertPool()}
			for _, c := range state.PeerCertificates[1:] {
				options.Intermediates.AddCert(c)
			}
			_, err := state.PeerCertificates[0].Verify(options)
			return err
		}
	}
	return nil
}

// Package source reads the links file, and the metadata of the Kafka-compatible clusters in it. The
// broker and "broker link check" share it.
package source

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/lag/kafka"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"go.yaml.in/yaml/v3"
)

// Link is a validated entry of the links file.
type Link struct {
	Name        string
	Servers     []string
	Topics      Patterns
	Groups      Patterns
	Partitioner topology.Partitioner // empty for the source's, or else murmur2
	RateLimit   int64                // bytes per second on each broker; 0 is unlimited
	ACLs        bool
	ReadOnly    bool // writes are not forwarded
	Schemas     bool // it follows a schema registry
	Jobs        bool // it copies queues and schedules

	// DefaultGroups means that the file includes no group, so that Groups has all that it does not exclude.
	DefaultGroups bool
	omitsJobs     bool // the file does not state "jobs"

	options  []kgo.Opt
	http     *httpAPI // nil unless the source is Skein and the link has http-servers
	registry *httpAPI // nil if the registry is that of http-servers, or there is none
}

// entry is a link as the file spells it.
type entry struct {
	Name           string            `yaml:"name"`
	Servers        list              `yaml:"servers"`
	HTTPServers    list              `yaml:"http-servers"`
	Topics         list              `yaml:"topics"`
	Groups         *list             `yaml:"groups"`
	PropertiesFile string            `yaml:"properties-file"`
	TLS            yaml.Node         `yaml:"tls"`
	SASL           *lag.SASLSettings `yaml:"sasl"`
	Partitioner    string            `yaml:"partitioner"`
	RateLimit      string            `yaml:"rate-limit"`
	ACLs           *bool             `yaml:"acls"`
	ReadOnly       bool              `yaml:"read-only"`
	Jobs           *bool             `yaml:"jobs"`
	SchemaRegistry yaml.Node         `yaml:"schema-registry"`
}

// list is a YAML sequence, or one string with commas.
type list []string

func (l *list) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode {
		return n.Decode((*[]string)(l))
	}
	*l = splitList(n.Value)
	return nil
}

func splitList(text string) (items []string) {
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); item != "" {
			items = append(items, item)
		}
	}
	return items
}

// Load reads a links file. Paths in it are relative to its directory. It contacts no source.
func Load(path string) ([]Link, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("links file: %w", err)
	}
	links, err := parse(text, filepath.Dir(path))
	if err != nil {
		return nil, fmt.Errorf("links file %s: %w", path, err)
	}
	return links, nil
}

func parse(text []byte, dir string) (links []Link, err error) {
	if text, err = units.DecodeText(text); err != nil {
		return nil, err
	}
	var file struct {
		Links []entry `yaml:"links"`
	}
	if err := decodeStrict(text, &file); err != nil {
		return nil, err
	}
	for i, e := range file.Links {
		link, err := e.validate(dir)
		if err == nil && slices.ContainsFunc(links, func(l Link) bool { return l.Name == e.Name }) {
			err = fmt.Errorf("name: %q is used twice", e.Name)
		}
		if err != nil {
			return nil, fmt.Errorf("links[%d]: %w", i, err)
		}
		links = append(links, link)
	}
	return links, nil
}

// These match the YAML decoder's errors that name Go types.
var (
	unknownField = regexp.MustCompile(`field (\S+) not found in type .*`)
	wrongLayout  = regexp.MustCompile(`cannot unmarshal .* into (struct \{ Links|(\[\])?source\.entry).*`)
)

func decodeStrict(text []byte, v any) error {
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	switch err := d.Decode(v); {
	case err == io.EOF:
		return nil
	case err != nil && strings.Contains(err.Error(), "alphabetic or numeric"):
		return fmt.Errorf(`%w; put a pattern that starts with * in quotes, as in "*"`, err)
	case err != nil:
		message := unknownField.ReplaceAllString(err.Error(), "unknown setting $1")
		return errors.New(wrongLayout.ReplaceAllString(message, `expected "links:" and a list in which each link starts with "- name:"`))
	}
	var more any
	if err := d.Decode(&more); err != io.EOF && (err != nil || more != nil) {
		return errors.New("the file has several YAML documents; put all links in one list")
	}
	return nil
}

var linkName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// IsLinkName reports whether a link may have the name. The source of a restore, a URL, never does.
func IsLinkName(name string) bool { return linkName.MatchString(name) }

func (e *entry) validate(dir string) (l Link, err error) {
	l = Link{Name: e.Name, ACLs: e.ACLs == nil || *e.ACLs, ReadOnly: e.ReadOnly}
	l.omitsJobs = e.Jobs == nil
	l.Jobs = e.Jobs != nil && *e.Jobs
	if !linkName.MatchString(e.Name) {
		return l, fmt.Errorf("name: %.70q must be 1 to 63 letters, digits, dots, dashes or underscores", e.Name)
	}
	if l.Topics, err = parsePatterns(e.Topics); err != nil || !l.Topics.includesAny() {
		return l, fmt.Errorf("topics: %w", cmp.Or(err, errors.New(`required, and not only exclusions; ["*"] selects all`)))
	}
	err = l.setGroups(e.Groups)
	if err != nil {
		return l, fmt.Errorf("groups: %w", err)
	}
	if l.Jobs && len(e.HTTPServers) == 0 {
		return l, errors.New("jobs: needs http-servers, the URLs of the source's HTTP API")
	}
	if e.Partitioner != "" {
		name, err := topology.ParseSettingKeyword("partitioner", e.Partitioner)
		if l.Partitioner = topology.Partitioner(name); err != nil {
			return l, fmt.Errorf("partitioner: %w", err)
		}
	}
	if e.RateLimit != "" && !units.IsUnlimited(e.RateLimit) {
		if l.RateLimit, err = units.ParseSize(strings.TrimSuffix(e.RateLimit, "/s")); err != nil || l.RateLimit > 0 && l.RateLimit < 1<<10 {
			return l, fmt.Errorf("rate-limit: %.40q must be a size per second of at least 1KiB, such as 50MiB", e.RateLimit)
		}
	}
	if err = e.connect(&l, dir); err != nil {
		return l, err
	}
	if err = l.setRegistry(&e.SchemaRegistry, dir); err != nil {
		err = fmt.Errorf("schema-registry: %w", err)
	}
	return l, err
}

// setGroups selects no group for an empty list, and all for a missing one. Exclusions alone apply to all.
func (l *Link) setGroups(items *list) (err error) {
	if items != nil {
		l.Groups, err = parsePatterns(*items)
		if err != nil || len(l.Groups) == 0 || l.Groups.includesAny() {
			return err
		}
	}
	l.DefaultGroups = true
	l.Groups = append(l.Groups, everything)
	return nil
}

// connect sets the servers and credentials of l. The entry overrides its properties file.
func (e *entry) connect(l *Link, dir string) (err error) {
	s := lag.KafkaSettings{ClientID: "skein-link-" + e.Name}
	var props properties
	propsDir := filepath.Dir(resolve(dir, e.PropertiesFile))
	if e.PropertiesFile != "" {
		if props, err = readProperties(resolve(dir, e.PropertiesFile)); err == nil {
			err = props.apply(&s, propsDir, e.SASL == nil, e.TLS.IsZero())
		}
		if err != nil {
			return fmt.Errorf("properties-file: %w", err)
		}
	}
	if len(e.Servers) > 0 {
		s.Servers = e.Servers
	}
	if e.SASL != nil {
		s.SASL = e.SASL
		s.SASL.PasswordFile, s.SASL.TokenFile = resolve(dir, s.SASL.PasswordFile), resolve(dir, s.SASL.TokenFile)
	}
	login, err := e.takeLogin(&s, props, propsDir)
	if err != nil {
		return err
	}
	keys, origin := takeKeyFiles(s.TLS, "ssl.key.password", func() (string, error) { return props["ssl.key.password"], nil }), "properties-file"
	if !e.TLS.IsZero() {
		origin = "tls"
		if s.TLS, keys, err = parseTLS(&e.TLS, dir); err != nil {
			return fmt.Errorf("tls: %w", err)
		}
	}
	if l.options, err = kafka.ClientOptions(&s); err != nil {
		return err
	}
	l.Servers, l.options = s.Servers, append(l.options, kgo.SoftwareNameAndVersion(topology.LinkSoftware, "1"), kgo.RetryTimeout(5*time.Second))
	if login != nil {
		l.options = append(l.options, kgo.SASL(login))
	}
	var config *tls.Config
	if s.TLS != nil {
		config = s.TLS.Config(func(string, error) {}) // ClientOptions has reported them
		if keys != nil {
			config.GetClientCertificate = keys.load
			_, err = keys.load(nil)
		}
		if err == nil && e.TLS.IsZero() {
			err = props.adjustTLS(config, propsDir)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", origin, err)
		}
		l.options = append(l.options, kgo.DialTLSConfig(config))
	}
	if len(e.HTTPServers) > 0 {
		l.http = &httpAPI{servers: e.HTTPServers, tls: config.Clone(), sasl: s.SASL}
		if _, err := l.http.client(); err != nil {
			return fmt.Errorf("http-servers: %w", err)
		}
	}
	return nil
}

// takeLogin moves a mechanism that only links support out of s. It returns nil for any other.
func (e *entry) takeLogin(s *lag.KafkaSettings, props properties, dir string) (login sasl.Mechanism, err error) {
	if s.SASL == nil {
		return nil, nil
	}
	mechanism, _ := units.ParseEnum(s.SASL.Mechanism, mechanismAWS, mechanismKerberos)
	switch {
	case mechanism != mechanismAWS && mechanism != mechanismKerberos:
		return nil, nil
	case e.SASL != nil && *e.SASL != lag.SASLSettings{Mechanism: e.SASL.Mechanism}:
		return nil, fmt.Errorf("sasl: %s takes no username, password or token", mechanism)
	case mechanism == mechanismAWS:
		login, err = awsLogin(props.jaas())
	default:
		login, err = props.kerberosLogin(dir)
	}
	s.SASL = nil
	return login, err
}

// parseTLS accepts settings, true or false. "tls:" without a value means true.
func parseTLS(n *yaml.Node, dir string) (*lag.TLSSettings, *keyFiles, error) {
	var s struct {
		lag.TLSSettings `yaml:",inline"`
		KeyPasswordFile string `yaml:"key-password-file"`
	}
	if n.Kind == yaml.ScalarNode {
		if on, err := units.ParseBool(cmp.Or(n.Value, "true")); err != nil || !on {
			return nil, nil, err
		}
		return &s.TLSSettings, nil, nil
	}
	text, err := yaml.Marshal(n)
	if err == nil {
		err = decodeStrict(text, &s)
	}
	for _, path := range []*string{&s.CAFile, &s.ExtraCAFile, &s.CertFile, &s.KeyFile, &s.KeyPasswordFile} {
		*path = resolve(dir, *path)
	}
	password := func() (string, error) { return lag.ReadSecret("", s.KeyPasswordFile) }
	return &s.TLSSettings, takeKeyFiles(&s.TLSSettings, "tls.key-password-file", password), err
}

func resolve(dir, path string) string {
	if path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

package push

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	maxTimeout     = 10 * time.Minute
	maxConcurrency = 256
)

// Webhooks holds the entries of the webhooks file by name.
type Webhooks map[string]*Webhook

// Webhook is a receiver that the operator has allowed. Its URL may contain credentials.
type Webhook struct {
	name           string
	url            *url.URL
	secretFile     string
	tokenFile      string // empty for none
	queues, topics *regexp.Regexp
	timeout        time.Duration
	slots          chan struct{} // holds a value for each request in progress
	unsettled      chan struct{} // likewise, but until the result is stored
	transport      *http.Transport
	hold           hold
}

// Check returns topology.ErrInvalid if q names a webhook that it may not use. The error does not
// reveal which webhooks other queues have.
func (all Webhooks) Check(q *topology.Queue) error {
	w := all[q.Push]
	switch {
	case q.Push == "":
		return nil
	case len(all) == 0:
		return fmt.Errorf("%w push: this broker has no webhooks; the operator lists them in webhooks-file", topology.ErrInvalid)
	case w == nil || !w.queues.MatchString(q.Name):
		return fmt.Errorf("%w push: must be the name of a webhook in webhooks-file whose queues include %q", topology.ErrInvalid, q.Name)
	}
	for _, topic := range q.Topics {
		if !w.topics.MatchString(topic) {
			return fmt.Errorf("%w push: the topics of webhook %q in webhooks-file do not include %q", topology.ErrInvalid, q.Push, topic)
		}
	}
	return nil
}

// DialWith makes the webhooks reach their receivers over a simulated network.
func (all Webhooks) DialWith(dial func(ctx context.Context, network, addr string) (net.Conn, error)) {
	for _, w := range all {
		w.transport.DialContext = dial
	}
}

// entry is a webhook as the file spells it.
type entry struct {
	Name        string `yaml:"name"`
	URL         string `yaml:"url"`
	SecretFile  string `yaml:"secret-file"`
	TokenFile   string `yaml:"token-file"`
	CAFile      string `yaml:"ca-file"`
	Proxy       string `yaml:"proxy"`
	Queues      names  `yaml:"queues"`
	Topics      names  `yaml:"topics"`
	Timeout     string `yaml:"timeout"`
	Concurrency string `yaml:"concurrency"`
}

// names is a YAML sequence, or one string with commas. In an item, * matches any text.
type names []string

func (l *names) UnmarshalYAML(n *yaml.Node) error {
	if n.Kind != yaml.ScalarNode {
		return n.Decode((*[]string)(l))
	}
	*l = strings.Split(n.Value, ",")
	return nil
}

func (l names) compile() (*regexp.Regexp, error) {
	var items []string
	for _, item := range l {
		// Read as names, exclusions would allow more than the operator intended.
		if item = strings.TrimSpace(item); strings.HasPrefix(item, "!") || strings.ContainsAny(item, "^$|“”‘’") {
			return nil, fmt.Errorf("%.100q must be a name, in which only * is special", item)
		} else if item != "" {
			items = append(items, strings.ReplaceAll(regexp.QuoteMeta(item), `\*`, ".*"))
		}
	}
	if len(items) == 0 {
		return nil, errors.New(`required; ["*"] allows all`)
	}
	return regexp.Compile("^(?:" + strings.Join(items, "|") + ")$")
}

// Load reads a webhooks file, or returns no webhooks if path is empty. Paths in the file are relative
// to its directory. It contacts no receiver.
func Load(path string) (Webhooks, error) {
	if path == "" {
		return nil, nil
	}
	entries, err := readEntries(path)
	if err != nil {
		return nil, fmt.Errorf("webhooks-file %s: %w", path, err)
	}
	all := Webhooks{}
	for i, e := range entries {
		w, err := e.validate(filepath.Dir(path))
		if err == nil && all[e.Name] != nil {
			err = fmt.Errorf("name: %q is used twice", e.Name)
		}
		if err != nil {
			return nil, fmt.Errorf("webhooks-file %s: webhooks[%d]: %w", path, i, err)
		}
		all[e.Name] = w
	}
	return all, nil
}

var (
	// These match the YAML decoder's errors that name Go types or quote a value, which may be a URL.
	unknownField = regexp.MustCompile(`field (\S+) not found in type .*`)
	wrongLayout  = regexp.MustCompile(`cannot unmarshal .*`)

	badPaste  = regexp.MustCompile(`(?m)^ *\t+ *[^\s#]|^[^#\n]*\x{a0}|^\x60{3}`)
	validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)
)

func readEntries(path string) ([]entry, error) {
	text, err := readText(path)
	if err != nil {
		return nil, err
	}
	var file struct {
		Webhooks []entry `yaml:"webhooks"`
	}
	d := yaml.NewDecoder(bytes.NewReader(text))
	d.KnownFields(true)
	switch err, at := d.Decode(&file), badPaste.FindIndex(text); {
	case err == nil, err == io.EOF:
	case at != nil:
		return nil, fmt.Errorf("line %d: YAML allows no tabs in indents, no-break spaces or Markdown fences", 1+bytes.Count(text[:at[0]], []byte("\n")))
	case strings.Contains(err.Error(), "alphabetic or numeric"):
		return nil, fmt.Errorf(`%w; put a name that starts with * in quotes, as in "*"`, err)
	default:
		message := unknownField.ReplaceAllString(err.Error(), "unknown setting $1")
		return nil, errors.New(wrongLayout.ReplaceAllString(message, `expected "webhooks:" and a list of entries like "- name: NAME"`))
	}
	var more any
	if err := d.Decode(&more); err != io.EOF && (err != nil || more != nil) {
		return nil, errors.New("the file has several YAML documents; put all webhooks in one list")
	}
	return file.Webhooks, nil
}

func readText(path string) ([]byte, error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return units.DecodeText(text)
}

func (e *entry) validate(dir string) (w *Webhook, err error) {
	resolve := func(path string) string {
		if filepath.IsAbs(path) {
			return path
		}
		return filepath.Join(dir, path)
	}
	w = &Webhook{name: e.Name, secretFile: resolve(e.SecretFile)}
	if !validName.MatchString(e.Name) {
		return nil, errors.New("name: must be 1 to 63 letters, digits, dots, dashes or underscores")
	}
	w.url, err = url.Parse(strings.TrimSpace(e.URL))
	if err != nil || w.url.Scheme != "http" && w.url.Scheme != "https" || w.url.Hostname() == "" || strings.ContainsFunc(w.url.RawQuery, unicode.IsSpace) {
		return nil, errors.New("url: must be an http or https URL")
	}
	if e.SecretFile == "" || strings.HasPrefix(e.SecretFile, "whsec_") {
		return nil, errors.New("secret-file: must be the path of a file with the secret")
	}
	if e.TokenFile != "" {
		if w.url.User != nil {
			return nil, errors.New("token-file: the url has credentials too; remove one of the two")
		}
		w.tokenFile = resolve(e.TokenFile)
	}
	if c := w.readCredentials(); c.err != nil {
		return nil, fmt.Errorf("%s: %w", c.unreadable, c.err)
	}
	if w.queues, err = e.Queues.compile(); err != nil {
		return nil, fmt.Errorf("queues: %w", err)
	}
	if w.topics, err = e.Topics.compile(); err != nil {
		return nil, fmt.Errorf("topics: %w", err)
	}
	if w.timeout, err = units.ParseDuration(cmp.Or(e.Timeout, "15s")); err != nil || w.timeout <= 0 || w.timeout > maxTimeout {
		return nil, fmt.Errorf("timeout: %.40q must be a duration such as 15s, of at most %s", e.Timeout, topology.Duration(maxTimeout))
	}
	concurrency, err := strconv.Atoi(cmp.Or(e.Concurrency, "16"))
	if err != nil || concurrency < 1 || concurrency > maxConcurrency {
		return nil, fmt.Errorf("concurrency: %.40q must be a number from 1 to %d", e.Concurrency, maxConcurrency)
	}
	w.slots = make(chan struct{}, concurrency)
	w.unsettled = make(chan struct{}, concurrency+maxAhead)
	w.transport = &http.Transport{ // it ignores the environment, which must not divert records
		TLSClientConfig: &tls.Config{}, TLSHandshakeTimeout: w.timeout, DialContext: (&net.Dialer{Timeout: w.timeout}).DialContext,
		MaxIdleConnsPerHost: concurrency, IdleConnTimeout: time.Minute, MaxResponseHeaderBytes: maxResponseBytes, DisableCompression: true,
	}
	if e.Proxy != "" {
		proxy, ok := parseProxy(e.Proxy)
		if !ok {
			return nil, errors.New("proxy: must be an http, https or socks5 URL without a path, such as http://proxy:3128; " +
				"percent-encode special characters in a password")
		}
		w.transport.Proxy = http.ProxyURL(proxy)
		w.transport.OnProxyConnectResponse = checkTunnel
	}
	if e.CAFile != "" {
		w.transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		pem, err := readText(resolve(e.CAFile))
		if err = cmp.Or(err, certs.AppendCAs(w.transport.TLSClientConfig.RootCAs, pem)); err != nil {
			return nil, fmt.Errorf("ca-file: %w", err)
		}
	}
	return w, nil
}

// parseProxy returns no error, because that of url.Parse would quote the password.
func parseProxy(text string) (_ *url.URL, ok bool) {
	u, err := url.Parse(strings.TrimSpace(text))
	if err != nil || u.Hostname() == "" {
		return nil, false
	}
	// With "/", "?" or "#" in the password, the user's name can parse as the host.
	endsAtHost := strings.Trim(u.Path, "/") == "" && u.RawQuery == "" && u.Fragment == ""
	knownScheme := slices.Contains([]string{"http", "https", "socks5", "socks5h"}, u.Scheme)
	return u, endsAtHost && knownScheme
}

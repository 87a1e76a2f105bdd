package monitor

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/smtp"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"go.yaml.in/yaml/v3"

	"github.com/skeinmq/skein/internal/base/certs"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/lag/notify"
)

// Makers construct the parts that connect to Kafka and ZooKeeper.
type Makers struct {
	Kafka     func(lag.KafkaSettings, zerolog.Logger) (lag.Source, error)
	ZooKeeper func(lag.ZooKeeperSettings, zerolog.Logger) (lag.Source, error) // offsets of old consumers
	Lease     func(lag.ZooKeeperSettings, zerolog.Logger) (lag.Lease, error)
}

// watched is a cluster with what watches it.
type watched struct {
	state   *lag.State
	sources []source
}

type source struct {
	lag.Source
	filter groupFilter
}

// builder makes a Monitor of a settings file, and gathers all that is wrong with it.
type builder struct {
	reader
	makers Makers
	log    zerolog.Logger

	allow, deny *regexp.Regexp // groups of all clusters; nil: all, none
}

func parse(text []byte) (*Settings, *builder) {
	s, b := &Settings{}, &builder{reader: reader{lines: map[string]int{}}}
	var doc yaml.Node
	text, err := units.DecodeText(text)
	if err == nil {
		err = yaml.Unmarshal(text, &doc)
	}
	if err != nil {
		b.wrong(0, "", "invalid YAML: %s", strings.TrimPrefix(err.Error(), "yaml: "))
		return s, b
	}
	if len(doc.Content) > 0 {
		b.read(doc.Content[0], "", reflect.ValueOf(s).Elem())
	}
	return s, b
}

func (b *builder) pattern(key, text string) *regexp.Regexp {
	if text == "" {
		return nil
	}
	re, err := regexp.Compile(text)
	if err != nil {
		b.report(key, err)
	}
	return re
}

// present are those that are not nil.
func present(list ...*regexp.Regexp) []*regexp.Regexp {
	return slices.DeleteFunc(list, func(re *regexp.Regexp) bool { return re == nil })
}

// secret returns the inline value text, or the contents of file.
func (b *builder) secret(key, text, file string) string {
	if text != "" && file != "" {
		b.report(key+"-file", fmt.Errorf("cannot be combined with %s", key))
	}
	text, err := lag.ReadSecret(text, file)
	b.report(key+"-file", err)
	return text
}

func (b *builder) choice(key, text, def string, allowed ...string) string {
	if text == "" {
		return def
	}
	value, err := units.ParseEnum(text, allowed...)
	b.report(key, err)
	return cmp.Or(value, def)
}

// refresh returns how often the cluster's source reads end offsets, or 0 for the default.
func (c *Cluster) refresh() time.Duration {
	switch {
	case c.Kafka != nil:
		return c.Kafka.OffsetRefresh
	case c.Skein != nil:
		return c.Skein.Refresh
	}
	return 0
}

func (b *builder) cluster(name string, c *Cluster, judge *JudgeSettings) *watched {
	key := "clusters." + name
	if c == nil {
		c = &Cluster{}
	}
	state, err := lag.NewState(lag.Config{
		Cluster: name, MinDistance: judge.MinDistance, ExpireGroup: judge.ExpireGroup, ExpireTopic: judge.ExpireTopic, EmptyGrace: judge.EmptyGrace,
		MaxPartitions: judge.MaxPartitions, Allow: present(b.allow, b.pattern(key+".groups.allow", c.Groups.Allow)), Deny: present(b.deny, b.pattern(key+".groups.deny", c.Groups.Deny)),
		Limits: lag.Limits{
			Intervals: judge.Intervals, AllowedLag: judge.AllowedLag, MinimumComplete: judge.MinimumComplete, Strict: judge.Strict,
			StopAfterLeast: judge.StopAfterLeast, StopAfterMost: judge.StopAfterMost, Refresh: c.refresh(),
		},
	})
	b.report(key, err)
	w := &watched{state: state}
	log := b.log.With().Str("cluster", name).Logger()
	rules := map[string][]Names{"kafka": c.KafkaGroups, "zookeeper": c.ZooKeeperGroups}
	add := func(kind string, s lag.Source, err error) {
		b.report(key+"."+kind, err)
		w.sources = append(w.sources, source{s, b.filter(key+"."+kind+"-groups", rules[kind])})
	}
	if c.Kafka != nil {
		s, err := b.makers.Kafka(*c.Kafka, log)
		add("kafka", s, err)
	}
	if c.ZooKeeper != nil {
		s, err := b.makers.ZooKeeper(*c.ZooKeeper, log)
		add("zookeeper", s, err)
	}
	if c.Skein != nil {
		s, err := newSkein(*c.Skein)
		add("skein", s, err)
	}
	if c.Kafka == nil && c.Skein == nil {
		b.report(key, errors.New("either kafka or skein is required"))
	} else if c.Kafka != nil && c.Skein != nil {
		b.report(key, errors.New("kafka and skein cannot be combined; define two clusters"))
	}
	return w
}

func (b *builder) route(name string, n *Notify) *notify.Route {
	key := "notify." + name
	if n == nil {
		n = &Notify{}
	}
	r := &notify.Route{
		Name: name, Clusters: b.pattern(key+".clusters", n.Clusters), Allow: b.pattern(key+".groups.allow", n.Groups.Allow),
		Deny: b.pattern(key+".groups.deny", n.Groups.Deny), LeastLag: n.LeastLag, LeastAge: n.LeastAge, Again: n.Remind,
		Once: *cmp.Or(n.Once, new(n.Remind == 0)), Close: n.Close == nil || *n.Close, Extras: n.Extras,
	}
	n.Threshold = b.choice(key+".threshold", n.Threshold, "WARN", "OK", "WARN", "ERR")
	_ = r.Threshold.UnmarshalText([]byte(n.Threshold)) // choice returns a valid name
	switch {
	case (n.HTTP == nil) == (n.Mail == nil):
		b.report(key, errors.New("exactly one of http and mail is required"))
	case n.HTTP != nil:
		r.Sender = b.http(key, n)
	default:
		r.Sender = b.mail(key, n)
	}
	return r
}

// template parses an inline template or a template file of notifier n, and renders a sample. over
// selects the sample of a resolved incident.
func (b *builder) template(n *Notify, over bool, key, text, file, def string) *notify.Template {
	text = cmp.Or(b.secret(key, text, file), def)
	if file != "" {
		key += "-file"
	}
	t, err := notify.ParseTemplate(key, text)
	if err == nil {
		var made string
		if made, err = t.Try(n.Extras, over); err == nil && n.Mail != nil && !strings.HasPrefix(made, "Subject: ") {
			err = notify.ErrNoSubject
		}
	}
	if err != nil && strings.HasSuffix(key, "url") {
		err = notify.Redact(err)
	}
	b.report(key, err)
	return t
}

func (b *builder) http(key string, n *Notify) notify.Sender {
	h := n.HTTP
	if h.URL == "" {
		b.report(key+".http", errors.New("url is required"))
	}
	at := key + ".http."
	return &notify.HTTP{
		Open: notify.Call{Method: cmp.Or(h.Method, http.MethodPost), URL: b.template(n, false, at+"url", h.URL, "", ""), Body: b.template(n, false, key+".open", n.Open, n.OpenFile, httpOpen)},
		Over: notify.Call{
			Method: cmp.Or(h.OverMethod, http.MethodPost), URL: b.template(n, true, at+"over-url", h.OverURL, "", h.URL), Body: b.template(n, true, key+".over", n.Over, n.OverFile, httpOver),
		},
		Header: h.Headers, Username: h.Username, Password: b.secret(at+"password", h.Password, h.PasswordFile), Attempts: cmp.Or(h.Attempts, 4), Pause: time.Second,
		Client: &http.Client{Timeout: cmp.Or(h.Timeout, 5*time.Second), Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: b.tls(at+"tls", h.TLS)}},
	}
}

func (b *builder) mail(key string, n *Notify) notify.Sender {
	m, at := n.Mail, key+".mail."
	host, port, err := net.SplitHostPort(m.Server)
	if err != nil {
		b.report(at+"server", fmt.Errorf("invalid address %q: expected HOST:PORT", m.Server))
	}
	if m.From == "" || len(m.To) == 0 {
		b.report(key+".mail", errors.New("from and to are required"))
	}
	s := &notify.Mail{
		Server: m.Server, From: m.From, To: m.To, Timeout: cmp.Or(m.Timeout, 30*time.Second), TLS: b.tls(at+"tls", m.TLS), TLSFirst: port == "465",
		Open: b.template(n, false, key+".open", n.Open, n.OpenFile, mailOpen), Over: b.template(n, true, key+".over", n.Over, n.OverFile, mailOver),
	}
	password := b.secret(at+"password", m.Password, m.PasswordFile)
	switch b.choice(at+"auth", m.Auth, "", "plain", "cram-md5") {
	case "plain":
		s.Auth = smtp.PlainAuth("", m.Username, password, host)
	case "cram-md5":
		s.Auth = smtp.CRAMMD5Auth(m.Username, password)
	}
	return s
}

func (b *builder) tls(key string, s *lag.TLSSettings) *tls.Config {
	return s.Config(func(name string, err error) { b.report(key+"."+name, err) })
}

// listenerTLS returns the wrapper that makes a listener serve HTTPS, or nil for plain HTTP.
func (b *builder) listenerTLS(s *ListenerTLS) func(net.Listener) net.Listener {
	if s == nil {
		return nil
	}
	cert, err := certs.LoadKeyPair(s.CertFile, s.KeyFile)
	if s.CertFile == "" || s.KeyFile == "" {
		err = errors.New("cert-file and key-file are required")
	}
	b.report("tls", err)
	cfg := &tls.Config{MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{cert}}
	return func(ln net.Listener) net.Listener { return tls.NewListener(ln, cfg) }
}

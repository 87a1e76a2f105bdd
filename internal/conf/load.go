package conf

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/pflag"
)

// RegisterFlags adds a flag for each setting but those named in except. Load reads them; a program whose defaults are others sets
// the DefValue of their flags.
func RegisterFlags(flags *pflag.FlagSet, except ...string) {
	for _, row := range table {
		if slices.Contains(except, row.Name) {
			continue
		}
		usage := strings.ReplaceAll(pageLinks.ReplaceAllString(row.Help, "docs/$1")+" Allowed: "+row.Allowed+". ["+row.Env()+"]", "`", "")
		flag := flags.VarPF(&flagValue{text: row.Default, kind: row.Kind}, row.Name, "", usage)
		flag.Hidden = slices.Contains(hidden, row.Name)
		if row.Kind == Switch {
			flag.NoOptDefVal = "true"
		}
	}
}

// pageLinks matches a link in a setting's help, which is relative to docs/reference. It captures the
// target's path within docs.
var pageLinks = regexp.MustCompile(`\[[^]]*\]\(\.\./([^)]*)\)`)

// flagValue is the text of a flag. Load checks it, so that a wrong flag is refused as a wrong variable is.
type flagValue struct {
	text string
	kind Kind
}

func (v *flagValue) String() string     { return v.text }
func (v *flagValue) Set(s string) error { v.text = s; return nil }

// Type is the word for the value in the help. That of a switch is known to pflag, which shows none.
func (v *flagValue) Type() string {
	if v.kind == Switch {
		return "bool"
	}
	return string(v.kind)
}

// Load reads the settings: a flag that was given counts, else the environment variable when it is set and not empty, else
// the default. flags may be nil or lack some of them; env is os.LookupEnv, or what stands for it. An error wraps
// topology.ErrInvalid and is one line: the setting, the value, where it came from and what is allowed.
func Load(flags *pflag.FlagSet, env func(name string) (string, bool)) (Settings, error) {
	return load(flags, env, system{hostname: os.Hostname, memoryLimit: MemoryLimit, machineMemory: machineMemory})
}

// system is what else the settings depend on.
type system struct {
	hostname      func() (string, error)
	memoryLimit   func() int64 // 0 if there is none
	machineMemory func() int64 // 0 if unknown
}

func load(flags *pflag.FlagSet, env func(string) (string, bool), sys system) (Settings, error) {
	var s Settings
	given := map[string]value{}
	for _, row := range table {
		v := find(row, flags, env)
		given[row.Name] = v
		if v.text == "" && v.source == "" {
			continue // no default
		}
		if err := row.set(&s, v.text); err != nil {
			return Settings{}, refuse(row.Name, v, "allowed: "+row.Allowed+row.Kind.form())
		}
	}
	if err := s.resolve(given, sys); err != nil {
		return Settings{}, err
	}
	return s, nil
}

// value is the text of a setting and where it came from: "" is the default.
type value struct{ text, source string }

func find(row Setting, flags *pflag.FlagSet, env func(string) (string, bool)) value {
	def := row.Default
	if flags != nil {
		if f := flags.Lookup(row.Name); f != nil {
			if f.Changed {
				return value{f.Value.String(), "--" + row.Name}
			}
			def = f.DefValue
		}
	}
	if env != nil {
		if text, ok := env(row.Env()); ok && text != "" && !serviceLink(text) {
			return value{text, row.Env()}
		}
	}
	return value{text: def}
}

// serviceLink says whether text is what Kubernetes puts into the environment for a service: one with the name
// skein-producer makes SKEIN_PRODUCER_PORT a URL.
func serviceLink(text string) bool {
	return strings.HasPrefix(text, "tcp://") || strings.HasPrefix(text, "udp://") || strings.HasPrefix(text, "sctp://")
}

func refuse(name string, v value, why string) error {
	v.source = cmp.Or(v.source, "default")
	return fmt.Errorf("%w setting %s = %q (%s); %s", topology.ErrInvalid, name, v.text, v.source, why)
}

// resolve finds what depends on other settings or on the system, and refuses what does not go together.
func (s *Settings) resolve(given map[string]value, sys system) error {
	for _, step := range []func(map[string]value, system) error{
		s.resolveHosts, s.resolveOrdinal, s.resolveBind, s.resolveSizes, s.checkPorts, s.checkKafkaRelay, s.checkTLS, s.checkAuth,
		s.findSecuritySetting, s.findExplicitRetention, s.checkPod, s.checkArchive, s.checkSchemaRegistry,
	} {
		if err := step(given, sys); err != nil {
			return err
		}
	}
	return nil
}

func (s *Settings) resolveHosts(given map[string]value, sys system) error {
	if len(s.Brokers) > token.MaxSize {
		return refuse("brokers", given["brokers"], fmt.Sprintf("%d hosts exceed the limit of %d", len(s.Brokers), token.MaxSize))
	}
	for i, host := range s.Brokers {
		if err := checkHost(host); err != nil {
			return refuse("brokers", given["brokers"], fmt.Sprintf("entry %d %s", i, err))
		}
		if first := slices.Index(s.Brokers, host); first < i {
			return refuse("brokers", given["brokers"], fmt.Sprintf("%s is both entry %d and entry %d", host, first, i))
		}
	}
	if s.Bind != "" {
		if _, err := netip.ParseAddr(s.Bind); err != nil {
			return refuse("bind", given["bind"], "allowed: an IP address such as 127.0.0.1 or ::1")
		}
	}
	if s.Advertise != "" {
		if err := checkHost(s.Advertise); err != nil {
			return refuse("advertise", given["advertise"], "it "+err.Error())
		}
	}
	if s.ListChanges() {
		name := "brokers-file"
		if s.StatefulSet != "" {
			name = "stateful-set"
		}
		switch {
		case len(s.Brokers) > 0:
			return refuse(name, given[name], "cannot be combined with brokers")
		case s.StatefulSet != "" && s.BrokersFile != "":
			return refuse(name, given[name], "cannot be combined with brokers-file")
		}
		return nil
	}
	s.Hosts = s.Brokers
	if len(s.Brokers) == 0 {
		s.Hosts = []string{s.alone(sys)}
	}
	return nil
}

// alone is the host that clients are told of a broker without others.
func (s *Settings) alone(sys system) string {
	if s.Advertise != "" {
		return s.Advertise
	}
	if addr, err := netip.ParseAddr(s.Bind); err == nil && !addr.IsUnspecified() {
		return s.Bind
	}
	if host, err := sys.hostname(); err == nil && checkHost(host) == nil && !s.Auth.LocalOnly() {
		return host
	}
	return LocalHost
}

// checkHost refuses what is neither a host name nor an address. The error goes on from "entry 2".
func checkHost(h string) error {
	if _, err := netip.ParseAddr(h); err == nil {
		return nil
	}
	if _, _, err := net.SplitHostPort(h); err == nil {
		return errors.New("has a port; ports are separate settings and must be the same on every broker")
	}
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._"
	if h == "" || len(h) > 253 || strings.Trim(h, allowed) != "" {
		return errors.New("is neither a host name nor an address")
	}
	return nil
}

func (s *Settings) resolveOrdinal(given map[string]value, sys system) error {
	v, most := given["ordinal"], len(s.Hosts)-1
	if s.ListChanges() {
		most = token.MaxSize - 1
	}
	if v.source == "" && most > 0 {
		host, err := sys.hostname()
		if err != nil {
			return refuse("ordinal", v, "not set, and the host name is unavailable: "+err.Error())
		}
		n, ok := trailingNumber(host)
		if !ok {
			return refuse("ordinal", v, fmt.Sprintf("not set, and the host name %q does not end in -N; allowed: 0 to %d",
				host, most))
		}
		v = value{strconv.Itoa(n), "host name " + host}
		s.Ordinal = topology.Ordinal(n)
	}
	if int(s.Ordinal) > most {
		return refuse("ordinal", v, fmt.Sprintf("the broker count is %d; allowed: 0 to %d", most+1, most))
	}
	return nil
}

// trailingNumber is N of a host name that ends in -N, or whose first label does.
func trailingNumber(host string) (int, bool) {
	label, _, _ := strings.Cut(host, ".")
	_, number, found := strings.CutLast(label, "-")
	n, err := strconv.ParseUint(number, 10, 31)
	return int(n), found && err == nil
}

func (s *Settings) resolveBind(map[string]value, system) error {
	s.Loopback = s.Bind == ""
	if s.Bind != "" || len(s.Brokers) == 0 {
		return nil
	}
	own := s.Brokers[s.Ordinal]
	if _, err := netip.ParseAddr(own); err == nil {
		s.Bind = own
	}
	return nil
}

const (
	kafkaRequestBytes = 100 << 20 // Kafka's default socket.request.max.bytes
	bufferedShare     = 4         // a request, its decoded strings and its response may each have this size
)

func (s *Settings) resolveSizes(given map[string]value, sys system) error {
	if s.MaxRecordBytes > s.MaxRequestBytes {
		return refuse("max-record-bytes", given["max-record-bytes"],
			"must not exceed max-request-bytes, which is "+units.FormatSize(int64(s.MaxRequestBytes)))
	}
	memory := sys.brokerMemory()
	s.MemoryBudget = cmp.Or(s.MemoryBudget, max(writeBudget.of(memory), int64(s.MaxRequestBytes)))
	s.KafkaFrameBytes = s.MaxRequestBytes
	if given["max-request-bytes"].source == "" {
		s.KafkaFrameBytes = max(s.MaxRequestBytes, kafkaRequestBytes)
	}
	s.KafkaBufferedBytes = int(min(int64(s.KafkaFrameBytes), 2*s.MemoryBudget, memory/bufferedShare))
	s.ReadMemoryBudget = cmp.Or(s.ReadMemoryBudget, readBudget.of(memory))
	s.ReplicationWindow = cmp.Or(s.ReplicationWindow, max(window.of(memory), leastWindow))
	if s.MemoryBudget < int64(s.MaxRequestBytes) {
		return refuse("memory-budget", given["memory-budget"],
			"must be at least max-request-bytes, which is "+units.FormatSize(int64(s.MaxRequestBytes)))
	}
	if s.FailureTimeout < 2*s.HeartbeatInterval {
		return refuse("failure-timeout", given["failure-timeout"], "must be at least twice heartbeat-interval, which is "+s.HeartbeatInterval.String())
	}
	if s.LagStopLeast > s.LagStopMost {
		return refuse("lag-stop-least", given["lag-stop-least"], "must not exceed lag-stop-most, which is "+s.LagStopMost.String())
	}
	if s.DefaultPartitions == 0 && !s.ListChanges() {
		s.DefaultPartitions = topology.DefaultPartitions(len(s.Hosts))
	}
	return nil
}

// checkPorts refuses two settings with one port.
func (s *Settings) checkPorts(given map[string]value, _ system) error {
	taken := map[int]string{}
	for _, p := range []struct {
		name string
		port int
	}{
		{"client-port", s.ClientPort},
		{"producer-port", s.ProducerPort},
		{"consumer-port", s.ConsumerPort},
		{"metrics-port", s.MetricsPort},
		{"producer-binary-port", s.ProducerBinaryPort},
		{"gossip-port", s.GossipPort},
		{"gossip-data-port", s.GossipDataPort},
		{"kafka-port", s.Kafka.Port},
		{"kafka-external-port", s.KafkaExternal.Port},
	} {
		if other, ok := taken[p.port]; ok && p.port != 0 {
			return refuse(p.name, given[p.name], other+" uses the same port; each listener needs its own")
		}
		taken[p.port] = p.name
	}
	return nil
}

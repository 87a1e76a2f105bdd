package conf

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// KafkaListener configures one port for Kafka clients.
type KafkaListener struct {
	Enabled   bool
	Port      int
	Advertise string // template; see Address
	Relay     bool   // all brokers advertise one address
}

const advertiseSyntax = "one HOST or HOST:PORT that clients can reach, without a scheme, in which {host}, {ordinal} and {ordinal+N} are replaced"

var kafkaSettings = []Setting{
	kafkaPort("kafka-port", "Port for Kafka clients ([kafka.md](../migrate/kafka-clients.md)). `broker dev` defaults to 9092.",
		func(s *Settings) *KafkaListener { return &s.Kafka }),
	kafkaAdvertise("kafka-advertise", "Address at which clients of `kafka-port` reach this broker. Defaults to the broker's host and that port.",
		func(s *Settings) *KafkaListener { return &s.Kafka }),
	kafkaPort("kafka-external-port", "Second Kafka port, for clients that reach the brokers at other addresses, such as from outside Kubernetes.",
		func(s *Settings) *KafkaListener { return &s.KafkaExternal }),
	kafkaAdvertise("kafka-external-advertise", "Address at which clients of `kafka-external-port` reach this broker, such as "+
		"`skein-{ordinal}.example.com:9094` or `example.com:{ordinal+31090}`.",
		func(s *Settings) *KafkaListener { return &s.KafkaExternal }),
	onOff("kafka-external-relay", "false", "Serve the whole cluster at one `kafka-external-advertise` address, such as a load balancer or a port forward, "+
		"by relaying requests to the right broker ([kafka.md](../migrate/kafka-clients.md#connect-through-one-address)).",
		func(s *Settings) *bool { return &s.KafkaExternal.Relay }),
	choice("kafka-fetch-zstd", "auto", []string{"auto", "always", "never"}, "Whether Kafka consumers receive zstd batches as stored, or decompressed. "+
		"`auto` sends zstd that a Kafka producer or the topic chose, and other zstd only to franz-go, Sarama and Confluent's clients.",
		func(s *Settings, word string) { s.KafkaFetchZstd = word }),
	choice("kafka-fetch-verify", "auto", []string{"auto", "always"}, "When the broker verifies a Kafka consumer's backlog. "+
		"`auto` skips batches that it verified in the last minute, and leaves the check to franz-go and Sarama.",
		func(s *Settings, word string) { s.KafkaFetchVerify = word }),
	size("kafka-group-memory", "120MiB", 1<<20, 1<<40, "Memory for Kafka groups and their offsets, about 220 bytes each, in 12 equal shards. "+
		"Members get another quarter. At the limit, existing groups keep working, but cannot add partitions.",
		func(s *Settings) *int64 { return &s.KafkaGroupMemory }),
	duration("transaction-max-timeout", "15m", time.Second, 24*day, "The longest transaction.timeout.ms that a Kafka producer may ask for. "+
		"Flink asks for 1h by default. An open transaction holds back the committed reads of its partitions.",
		func(s *Settings) *time.Duration { return &s.TransactionMaxTimeout }),
	duration("transactional-id-retention", "7d", time.Second, 3650*day, "How long a transactional id without an open transaction is kept."+keptIfUnset,
		func(s *Settings) *time.Duration { return &s.TransactionalIDRetention }),
	size("transaction-memory", "60MiB", 1<<20, 1<<40, "Memory for transactional ids, about 800 bytes each, in 12 equal shards. "+
		"At the limit, a new id replaces those of its principal that have been idle for an hour, or for a minute after at most one transaction.",
		func(s *Settings) *int64 { return &s.TransactionMemory }),
}

func kafkaPort(name, help string, at func(*Settings) *KafkaListener) Setting {
	row := port(name, "off", help, func(s *Settings) *int { return &at(s).Port })
	row.Allowed = "off, " + row.Allowed
	setPort := row.set
	row.set = func(s *Settings, v string) error {
		at(s).Port, at(s).Enabled = 0, !strings.EqualFold(strings.TrimSpace(v), "off")
		if !at(s).Enabled {
			return nil
		}
		return setPort(s, v)
	}
	return row
}

func kafkaAdvertise(name, help string, at func(*Settings) *KafkaListener) Setting {
	return Setting{Name: name, Kind: Text, Allowed: advertiseSyntax, Help: help, set: func(s *Settings, v string) error {
		at(s).Advertise = strings.TrimSpace(v)
		_, err := KafkaListener{Port: 1, Advertise: at(s).Advertise}.Address("host", 0)
		return err
	}}
}

var (
	ordinalPlaceholder = regexp.MustCompile(`\{ordinal(\+\d{1,5})?\}`)
	advertisedName     = regexp.MustCompile(`^[\w.-]*[A-Za-z][\w.-]*$`)
)

// Address returns the HOST:PORT that a broker advertises.
func (l KafkaListener) Address(brokerHost string, ordinal topology.Ordinal) (string, error) {
	text := ordinalPlaceholder.ReplaceAllStringFunc(cmp.Or(l.Advertise, "{host}"), func(placeholder string) string {
		base, _ := strconv.Atoi(ordinalPlaceholder.FindStringSubmatch(placeholder)[1])
		return strconv.Itoa(base + int(ordinal))
	})
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = strings.Trim(text, "[]"), strconv.Itoa(l.Port)
	}
	if ip, err := netip.ParseAddr(host); err == nil && ip.IsUnspecified() {
		return "", fmt.Errorf("clients cannot connect to %s; give a reachable host", host)
	}
	host = strings.ReplaceAll(host, "{host}", brokerHost)
	if _, err := netip.ParseAddr(host); err != nil && !advertisedName.MatchString(host) || strings.Contains(text, "/") {
		return "", errors.New("must be " + advertiseSyntax)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return "", fmt.Errorf("port %q must be 1 to 65535", port)
	}
	if _, err := netip.ParseAddr(host); err != nil && l.Relay {
		host = varyCase(host, ordinal)
	}
	return net.JoinHostPort(host, port), nil
}

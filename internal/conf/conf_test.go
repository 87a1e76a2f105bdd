package conf

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/pflag"
)

var update = flag.Bool("update", false, "write docs/reference/configuration.md again")

// host is a system with that host name and memory limit.
func host(name string, memory int64) system {
	return system{
		hostname: func() (string, error) {
			if name == "" {
				return "", errors.New("no name")
			}
			return name, nil
		},
		memoryLimit:   func() int64 { return memory },
		machineMemory: func() int64 { return 16 << 30 },
	}
}

// vars is an environment.
func vars(m map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) { v, ok := m[name]; return v, ok }
}

func TestDefaults(t *testing.T) {
	s, err := load(nil, nil, host("box", 0))
	if err != nil {
		t.Fatal(err)
	}
	want := Settings{
		Ordinal: 0, Hosts: []string{"127.0.0.1"}, DrainTimeout: 10 * time.Minute,
		HeartbeatInterval: 100 * time.Millisecond, FailureTimeout: time.Second, Lease: time.Second, ReturnDelay: 3 * time.Second,
		ReplicationWindow: 16 << 20, DrainRate: 1 << 30, ProduceTimeout: 4 * time.Second,
		ClientPort: 9250, ProducerPort: 9251, ConsumerPort: 9252, MetricsPort: 9253, ProducerBinaryPort: 9254, GossipPort: 9255,
		GossipDataPort: 9256, MaxConnections: 10_000, Loopback: true,
		ProxyProtocol: ProxyProtocol{Ports: strings.Split(proxyPorts, ",")},
		DataDir:       "data", FlushAlways: true, FlushInterval: 200 * time.Millisecond, SegmentBytes: 128 << 20, SegmentAge: 24 * time.Hour,
		ScrubRate: 8 << 20, ScrubInterval: 10 * time.Minute,
		MaxPartitions: 400000, TopicAutoCreate: true, DefaultPartitioner: "murmur2", DefaultPartitions: 12, RetentionAge: 7 * 24 * time.Hour, RetentionBytes: -1, MaxRecordBytes: 1 << 20,
		MaxRequestBytes: 16 << 20, KafkaFrameBytes: 100 << 20, KafkaBufferedBytes: 100 << 20,
		MemoryBudget: 64 << 20, ReadMemoryBudget: 64 << 20, Linger: 500 * time.Microsecond, IdempotencyWindow: 10 * time.Minute,
		ConsumerIdleTimeout: 2 * time.Minute, RejoinGrace: 3 * time.Second, MaxPollWait: 30 * time.Second, CommitInterval: 200 * time.Millisecond,
		MaxProducers: 50_000,
		MaxRetries:   1000, PollCompression: "none", KafkaFetchZstd: "auto", KafkaFetchVerify: "auto", MaxGroupOffsets: 250_000, KafkaGroupMemory: 120 << 20, QueueMemory: 64 << 20,
		TransactionMemory: 60 << 20, TransactionMaxTimeout: 15 * time.Minute, TransactionalIDRetention: 7 * day,
		LagMaxPartitions: 30_000, LagRefresh: 10 * time.Second, LagPartitionMetrics: true, LagCluster: "skein", LagStopLeast: 30 * time.Second, LagStopMost: 10 * time.Minute, MaxStreams: 1000, StreamPartitions: 4096, StreamHeartbeat: 15 * time.Second,
		PeerTLS: TLS{PeerName: "peer.skein.internal"},
		Auth:    Auth{MaxStaleness: 30 * time.Second, OIDCGroupsClaim: "groups"},

		LogLevel: "info", LogFormat: "json", BackupInterval: 30 * time.Second, BackupRetention: 24 * time.Hour, ShutdownTimeout: 25 * time.Second,
	}
	if !reflect.DeepEqual(s, want) {
		t.Errorf("defaults are\n%+v, want\n%+v", s, want)
	}
	if s.Addr(9250) != ":9250" {
		t.Errorf("address %s", s.Addr(9250))
	}
}

func TestPrecedence(t *testing.T) {
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	RegisterFlags(flags, "brokers")
	if flags.Lookup("brokers") != nil {
		t.Error("an excepted flag is there")
	}
	if err := flags.Parse([]string{"--flush=interval", "--pprof", "--segment-bytes", "64MiB"}); err != nil {
		t.Fatal(err)
	}
	s, err := load(flags, vars(map[string]string{
		"SKEIN_FLUSH":           "always",                   // the flag counts
		"SKEIN_DATA_DIR":        "/data",                    // no flag
		"SKEIN_RETENTION_AGE":   "",                         // empty is not set
		"SKEIN_PRODUCER_PORT":   "tcp://10.96.120.7:9251",   // by Kubernetes
		"SKEIN_BROKERS":         " 10.0.0.1, 10.0.0.2 ,::1", // not among the flags
		"SKEIN_LINGER":          "0",
		"SKEIN_RETENTION_BYTES": "1GiB",
	}), host("skein-2", 0))
	if err != nil {
		t.Fatal(err)
	}
	if s.FlushAlways || !s.Pprof || s.SegmentBytes != 64<<20 || s.DataDir != "/data" || s.RetentionAge != 7*24*time.Hour ||
		s.ProducerPort != 9251 || s.Linger != 0 || s.RetentionBytes != 1<<30 {
		t.Errorf("settings %+v", s)
	}
	if s.Ordinal != 2 || s.Bind != "::1" || s.Addr(9250) != "[::1]:9250" || !slices.Equal(s.Hosts, []string{"10.0.0.1", "10.0.0.2", "::1"}) {
		t.Errorf("ordinal %d, bind %q, hosts %q", s.Ordinal, s.Bind, s.Hosts)
	}
}

// TestRefusals: a wrong value is one line with the setting, the value, its source and what is allowed.
func TestRefusals(t *testing.T) {
	three := "a,b,c"
	for name, test := range map[string]struct {
		env  map[string]string
		want string
	}{
		"choice":           {map[string]string{"SKEIN_FLUSH": "sometimes"}, `invalid setting flush = "sometimes" (SKEIN_FLUSH); allowed: always or interval`},
		"backup retention": {map[string]string{"SKEIN_BACKUP_RETENTION": "1m"}, "backup-retention must be at least four times backup-interval"},
		"local age":        {map[string]string{"SKEIN_ARCHIVE_URL": "file:///a", "SKEIN_LOCAL_RETENTION_AGE": "2h", "SKEIN_RETENTION_AGE": "1h"}, "must not exceed retention-age"},
		"local bytes":      {map[string]string{"SKEIN_ARCHIVE_URL": "file:///a", "SKEIN_LOCAL_RETENTION_BYTES": "2", "SKEIN_RETENTION_BYTES": "1"}, "must not exceed retention-bytes"},
		"duration":         {map[string]string{"SKEIN_FLUSH_INTERVAL": "50"}, `flush-interval = "50" (SKEIN_FLUSH_INTERVAL); allowed: 1ms to 1h; for example 500us, 50ms, 24h or 7d`},
		"duration bound":   {map[string]string{"SKEIN_FLUSH_INTERVAL": "2h"}, `allowed: 1ms to 1h`},
		"duration below":   {map[string]string{"SKEIN_FLUSH_INTERVAL": "-5ms"}, `allowed: 1ms to 1h`},
		"size":             {map[string]string{"SKEIN_SEGMENT_BYTES": "64XB"}, `allowed: 64KiB to 1TiB; for example 64MiB, 1GiB or 1048576`},
		"size bound":       {map[string]string{"SKEIN_SEGMENT_BYTES": "1KiB"}, `allowed: 64KiB to 1TiB`},
		"size minus one":   {map[string]string{"SKEIN_SEGMENT_BYTES": "-1"}, `allowed: 64KiB to 1TiB`},
		"retention":        {map[string]string{"SKEIN_RETENTION_BYTES": "-2"}, `allowed: from 1; -1 for unlimited; for example 64MiB, 1GiB or 1048576`},
		"age":              {map[string]string{"SKEIN_RETENTION_AGE": "soon"}, `; -1 for unlimited; for example 500us`},
		"switch":           {map[string]string{"SKEIN_PPROF": "maybe"}, `allowed: true or false`},
		"number":           {map[string]string{"SKEIN_MAX_CONNECTIONS": "1e3"}, `allowed: 1 to 1000000`},
		"port":             {map[string]string{"SKEIN_CLIENT_PORT": "70000"}, `client-port = "70000" (SKEIN_CLIENT_PORT); allowed: 1 to 65535, or 0 for any free port`},
		"one port twice":   {map[string]string{"SKEIN_CONSUMER_PORT": "9251"}, `consumer-port = "9251" (SKEIN_CONSUMER_PORT); producer-port uses the same port`},
		"partitions":       {map[string]string{"SKEIN_DEFAULT_PARTITIONS": "12289"}, `allowed: 1 to 12288`},
		"record > request": {map[string]string{"SKEIN_MAX_RECORD_BYTES": "17MiB"}, `must not exceed max-request-bytes, which is 16MiB`},
		"budget < request": {map[string]string{"SKEIN_MEMORY_BUDGET": "8MiB"}, `must be at least max-request-bytes, which is 16MiB`},
		"stop bounds":      {map[string]string{"SKEIN_LAG_STOP_LEAST": "11m"}, `must not exceed lag-stop-most, which is 10m0s`},
		"bind":             {map[string]string{"SKEIN_BIND": "localhost"}, `bind = "localhost" (SKEIN_BIND); allowed: an IP address`},
		"proxy name":       {map[string]string{"SKEIN_PROXY_PROTOCOL_FROM": "10.0.0.0/8,lb"}, `allowed: IP addresses or networks`},
		"mapped proxy":     {map[string]string{"SKEIN_PROXY_PROTOCOL_FROM": "::ffff:10.0.0.1"}, `allowed: IP addresses or networks`},
		"proxied metrics":  {map[string]string{"SKEIN_PROXY_PROTOCOL_PORTS": "kafka,metrics"}, `allowed: some of client,`},
		"pod-ip":           {map[string]string{"SKEIN_POD_IP": "10.0.0.1"}, `requires stateful-set`},
		"advertise":        {map[string]string{"SKEIN_ADVERTISE": "box:9250"}, `it has a port`},
		"broker with port": {map[string]string{"SKEIN_BROKERS": "a:9250,b"}, `entry 0 has a port; ports are separate settings`},
		"no broker":        {map[string]string{"SKEIN_BROKERS": "a,,b"}, `entry 1 is neither a host name nor an address`},
		"broker twice":     {map[string]string{"SKEIN_BROKERS": "a,b,a", "SKEIN_ORDINAL": "0"}, `a is both entry 0 and entry 2`},
		"ordinal high":     {map[string]string{"SKEIN_BROKERS": three, "SKEIN_ORDINAL": "3"}, `ordinal = "3" (SKEIN_ORDINAL); the broker count is 3; allowed: 0 to 2`},
		"ordinal alone":    {map[string]string{"SKEIN_ORDINAL": "1"}, `ordinal = "1" (SKEIN_ORDINAL); the broker count is 1; allowed: 0 to 0`},
		"ordinal text":     {map[string]string{"SKEIN_ORDINAL": "skein-1"}, `ordinal = "skein-1" (SKEIN_ORDINAL); allowed: 0 to 12287`},
		"two lists":        {map[string]string{"SKEIN_BROKERS": three, "SKEIN_BROKERS_FILE": "/brokers"}, `brokers-file = "/brokers" (SKEIN_BROKERS_FILE); cannot be combined with brokers`},
		"file and set":     {map[string]string{"SKEIN_STATEFUL_SET": "skein", "SKEIN_BROKERS_FILE": "/brokers"}, `stateful-set = "skein" (SKEIN_STATEFUL_SET); cannot be combined with brokers-file`},
		"list and set":     {map[string]string{"SKEIN_STATEFUL_SET": "skein", "SKEIN_BROKERS": three}, `stateful-set = "skein" (SKEIN_STATEFUL_SET); cannot be combined with brokers`},
		"ordinal of file":  {map[string]string{"SKEIN_BROKERS_FILE": "/brokers"}, `the host name "box" does not end in -N; allowed: 0 to 12287`},
		"ordinal unknown":  {map[string]string{"SKEIN_BROKERS": three}, `the host name "box" does not end in -N; allowed: 0 to 2`},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := load(nil, vars(test.env), host("box", 0))
			if !errors.Is(err, topology.ErrInvalid) || !strings.Contains(fmt.Sprint(err), test.want) || strings.Contains(err.Error(), "\n") {
				t.Errorf("got  %v\nwant %s", err, test.want)
			}
		})
	}
	_, err := load(nil, vars(map[string]string{"SKEIN_BROKERS": three}), host("skein-7.skein.default", 0))
	if want := `ordinal = "7" (host name skein-7.skein.default); the broker count is 3; allowed: 0 to 2`; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %s", err, want)
	}
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	RegisterFlags(flags)
	if err := flags.Parse([]string{"--log-level", "loud"}); err != nil {
		t.Fatal(err)
	}
	_, err = load(flags, nil, host("box", 0))
	if want := `setting log-level = "loud" (--log-level); allowed: debug, info, warn or error`; !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestWhoAndWhere(t *testing.T) {
	for name, test := range map[string]struct {
		env      map[string]string
		hostname string
		ordinal  topology.Ordinal
		bind     string
		hosts    string
	}{
		"alone":                       {nil, "box", 0, "", "box"},
		"alone, host name with -N":    {nil, "skein-5", 0, "", "skein-5"},
		"alone, no host name":         {nil, "", 0, "", "127.0.0.1"},
		"alone, on one address":       {map[string]string{"SKEIN_BIND": "10.1.2.3"}, "box", 0, "10.1.2.3", "10.1.2.3"},
		"alone, on all":               {map[string]string{"SKEIN_BIND": "::"}, "box", 0, "::", "box"},
		"alone, advertised":           {map[string]string{"SKEIN_ADVERTISE": "mq.example.org"}, "box", 0, "", "mq.example.org"},
		"list of one":                 {map[string]string{"SKEIN_BROKERS": "127.0.0.1"}, "box", 0, "127.0.0.1", "127.0.0.1"},
		"list of names":               {map[string]string{"SKEIN_BROKERS": "a,b", "SKEIN_ORDINAL": "1"}, "box", 1, "", "a b"},
		"list of addresses":           {map[string]string{"SKEIN_BROKERS": "127.0.0.1,127.0.0.2", "SKEIN_ORDINAL": "1"}, "box", 1, "127.0.0.2", "127.0.0.1 127.0.0.2"},
		"list, bind given":            {map[string]string{"SKEIN_BROKERS": "10.0.0.1,10.0.0.2", "SKEIN_ORDINAL": "1", "SKEIN_BIND": "0.0.0.0"}, "box", 1, "0.0.0.0", "10.0.0.1 10.0.0.2"},
		"ordinal of the pod":          {map[string]string{"SKEIN_BROKERS": "skein-0.skein,skein-1.skein"}, "skein-1", 1, "", "skein-0.skein skein-1.skein"},
		"ordinal given, pod of other": {map[string]string{"SKEIN_BROKERS": "a,b", "SKEIN_ORDINAL": "0"}, "skein-1", 0, "", "a b"},
	} {
		t.Run(name, func(t *testing.T) {
			env := map[string]string{"SKEIN_AUTH": "off"}
			maps.Copy(env, test.env)
			s, err := load(nil, vars(env), host(test.hostname, 0))
			if err != nil {
				t.Fatal(err)
			}
			if s.Ordinal != test.ordinal || s.Bind != test.bind || strings.Join(s.Hosts, " ") != test.hosts {
				t.Errorf("ordinal %d, bind %q, hosts %q", s.Ordinal, s.Bind, s.Hosts)
			}
		})
	}
}

func TestResolvedSizes(t *testing.T) {
	for name, test := range map[string]struct {
		env    map[string]string
		memory int64
		want   func(Settings) bool
	}{
		"budget of a small pod":      {nil, 128 << 20, func(s Settings) bool { return s.MemoryBudget == 32<<20 }},
		"read budget of a small pod": {nil, 128 << 20, func(s Settings) bool { return s.ReadMemoryBudget == 16<<20 }},
		"budget holds one request":   {nil, 32 << 20, func(s Settings) bool { return s.MemoryBudget == 16<<20 }},
		"budget given":               {map[string]string{"SKEIN_MEMORY_BUDGET": "1GiB"}, 128 << 20, func(s Settings) bool { return s.MemoryBudget == 1<<30 }},
		"window of a tiny pod":       {nil, 16 << 20, func(s Settings) bool { return s.ReplicationWindow == 1<<20 }},
		"window of a small pod":      {nil, 128 << 20, func(s Settings) bool { return s.ReplicationWindow == 4<<20 }},
		"window given":               {map[string]string{"SKEIN_REPLICATION_WINDOW": "3MiB"}, 128 << 20, func(s Settings) bool { return s.ReplicationWindow == 3<<20 }},
		"partitions of one broker":   {nil, 0, func(s Settings) bool { return s.DefaultPartitions == 12 }},
		"partitions of four brokers": {map[string]string{"SKEIN_BROKERS": "a,b,c,d", "SKEIN_ORDINAL": "0"}, 0, func(s Settings) bool { return s.DefaultPartitions == 24 }},
		"a file of brokers": {map[string]string{"SKEIN_BROKERS_FILE": "/b", "SKEIN_ORDINAL": "7"}, 0, func(s Settings) bool {
			return s.ListChanges() && s.Hosts == nil && s.DefaultPartitions == 0 && s.Ordinal == 7
		}},
		"partitions given":              {map[string]string{"SKEIN_DEFAULT_PARTITIONS": "3"}, 0, func(s Settings) bool { return s.DefaultPartitions == 3 }},
		"no retention":                  {map[string]string{"SKEIN_RETENTION_AGE": "-1", "SKEIN_RETENTION_BYTES": "-1"}, 0, func(s Settings) bool { return s.RetentionAge < 0 && s.RetentionBytes < 0 }},
		"free ports are not one port":   {map[string]string{"SKEIN_CLIENT_PORT": "0", "SKEIN_PRODUCER_PORT": "0"}, 0, func(s Settings) bool { return s.ClientPort == 0 }},
		"reserve found by the store":    {nil, 0, func(s Settings) bool { return s.ReserveBytes == 0 }},
		"no linger":                     {map[string]string{"SKEIN_LINGER": "0s"}, 0, func(s Settings) bool { return s.Linger == 0 }},
		"booleans as Go writes them":    {map[string]string{"SKEIN_TOPIC_AUTO_CREATE": "0"}, 0, func(s Settings) bool { return !s.TopicAutoCreate }},
		"compression of binary polls":   {map[string]string{"SKEIN_POLL_COMPRESSION": "zstd"}, 0, func(s Settings) bool { return s.PollCompression == "zstd" }},
		"largest request as the budget": {map[string]string{"SKEIN_MAX_REQUEST_BYTES": "100MiB"}, 0, func(s Settings) bool { return s.MemoryBudget == 100<<20 }},
	} {
		t.Run(name, func(t *testing.T) {
			s, err := load(nil, vars(test.env), host("box", test.memory))
			if err != nil {
				t.Fatal(err)
			}
			if !test.want(s) {
				t.Errorf("settings %+v", s)
			}
		})
	}
}

// TestTable: each row has all that the documentation shows, a default that it allows, and sets something of Settings.
func TestTable(t *testing.T) {
	names := map[string]bool{}
	for _, row := range Table() {
		if names[row.Name] || !regexp.MustCompile(`^[a-z]+(-[a-z]+)*$`).MatchString(row.Name) {
			t.Errorf("name %q", row.Name)
		}
		names[row.Name] = true
		if row.Allowed == "" || !strings.HasSuffix(row.Help, ".") || row.Section == "" || row.Scope == "" || row.Kind == "" || strings.Contains(row.Help+row.Allowed, "|") {
			t.Errorf("%s: row %+v", row.Name, row)
		}
		var s Settings
		if err := row.set(&s, row.Default); row.Default != "" && err != nil {
			t.Errorf("%s: its default %q: %v", row.Name, row.Default, err)
		}
		if row.Kind != Text && row.Kind != List {
			if err := row.set(&s, "rubbish"); err == nil {
				t.Errorf("%s takes rubbish", row.Name)
			}
		}
	}
	if row := Table()[1]; row.Env() != "SKEIN_BROKERS" {
		t.Errorf("variable %s", row.Env())
	}
}

func TestSettingsAcceptCommonSpellings(t *testing.T) {
	s, err := load(nil, vars(map[string]string{
		"SKEIN_SEGMENT_BYTES": "1Gi", "SKEIN_MEMORY_BUDGET": "1.5GB", "SKEIN_SEGMENT_AGE": "2w",
		"SKEIN_RETENTION_AGE": "none", "SKEIN_LOG_LEVEL": "WARNING", "SKEIN_FLUSH": "Always", "SKEIN_PPROF": "yes",
	}), host("box", 0))
	if err != nil {
		t.Fatal(err)
	}
	if s.SegmentBytes != 1<<30 || s.MemoryBudget != 1.5e9 || s.SegmentAge != 14*24*time.Hour ||
		s.RetentionAge != -1 || s.LogLevel != "warn" || !s.FlushAlways || !s.Pprof {
		t.Errorf("settings %+v", s)
	}
}

func TestCgroupLimit(t *testing.T) {
	files := map[string]string{}
	read := func(name string) ([]byte, error) {
		text, ok := files[name]
		if !ok {
			return nil, os.ErrNotExist
		}
		return []byte(text), nil
	}
	for name, test := range map[string]struct {
		groups string
		files  map[string]string
		want   int64
	}{
		"version 2, in a container":    {"0::/\n", map[string]string{"/sys/fs/cgroup/memory.max": "268435456\n"}, 256 << 20},
		"version 2, none":              {"0::/\n", map[string]string{"/sys/fs/cgroup/memory.max": "max\n"}, 0},
		"version 2, of the parent":     {"0::/a/b\n", map[string]string{"/sys/fs/cgroup/a/b/memory.max": "max", "/sys/fs/cgroup/a/memory.max": "1000"}, 1000},
		"version 1":                    {"5:cpu:/x\n4:memory:/docker/1\n", map[string]string{"/sys/fs/cgroup/memory/memory.limit_in_bytes": "4096"}, 4096},
		"version 1, none":              {"4:memory:/\n", map[string]string{"/sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712"}, 0},
		"no groups":                    {"", nil, 0},
		"rubbish":                      {"x\n0::/\n", map[string]string{"/sys/fs/cgroup/memory.max": "lots"}, 0},
		"the lowest of several counts": {"0::/a\n", map[string]string{"/sys/fs/cgroup/a/memory.max": "2000", "/sys/fs/cgroup/memory.max": "1000"}, 1000},
	} {
		t.Run(name, func(t *testing.T) {
			files = test.files
			if got := cgroupLimit(test.groups, read); got != test.want {
				t.Errorf("got %d, want %d", got, test.want)
			}
		})
	}
	for _, test := range []struct {
		variable    string
		group, want int64
	}{{"", 0, 0}, {"", 1000, 800}, {"400MiB", 1000, 0}, {"off", 1000, 0}} {
		if got := heapLimit(test.variable, test.group); got != test.want {
			t.Errorf("GOMEMLIMIT=%q in a group of %d: %d, want %d", test.variable, test.group, got, test.want)
		}
	}
	if MemoryLimit() < 0 {
		t.Error("a negative limit")
	}
}

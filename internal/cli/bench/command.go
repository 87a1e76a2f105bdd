package bench

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/discovery"
	"github.com/spf13/cobra"
)

// errCheckFailed fails a benchmark whose verification found a problem.
var errCheckFailed = errors.New("check failed: records are missing, duplicated or out of order")

type commands struct {
	*command.Env
	conn *command.Connection
}

// Command returns "broker bench".
func Command(env *command.Env, conn *command.Connection) *cobra.Command {
	a := commands{env, conn}
	return command.Group("bench", "Benchmark a cluster",
		`Generate load and measure throughput and latency at the client. Each record is a
unique JSON document with a run name, a key and a sequence number, and compresses
to about half its size. Use --pid to measure brokers on the same machine.`,
		a.benchProduceCommand(), a.benchConsumeCommand(), a.benchEndToEndCommand())
}

// benchFlags holds the flags of all bench commands. Each command registers those that it uses.
type benchFlags struct {
	topic       string
	partitions  int
	protocol    string
	addr        string
	size        int64
	keys        int
	records     int64
	duration    time.Duration
	rate        float64
	connections int
	inFlight    int
	batch       int
	run         string
	group       string
	members     int
	format      string
	from        string
	maxBytes    int64
	check       bool
	json        bool
	pids        []int
}

func (f *benchFlags) registerCommon(c *cobra.Command) {
	fs := c.Flags()
	fs.StringVarP(&f.topic, "topic", "t", "bench", "topic to use; created if missing")
	fs.BoolVar(&f.json, "json", false, "print the result as JSON")
	fs.IntSliceVar(&f.pids, "pid", nil, "ids of local broker processes whose CPU, memory and disk reads to measure (Linux)")
}

func (f *benchFlags) registerProduce(c *cobra.Command, protocol string, records int64, rate float64) {
	fs := c.Flags()
	fs.IntVar(&f.partitions, "partitions", 0, "partition count if the topic is created (default: the broker's setting)")
	fs.StringVar(&f.protocol, "protocol", protocol, "produce protocol: client (Go library), binary, http (one record per request) or ndjson")
	fs.StringVar(&f.addr, "addr", "", "`HOST:PORT` of the produce listener (default: discovered through --broker)")
	fs.Var(command.BytesFlag(&f.size, 1024), "size", "record size")
	fs.IntVar(&f.keys, "keys", 0, "number of distinct keys (default: no key)")
	fs.Int64VarP(&f.records, "records", "n", records, "number of records to send")
	fs.Var(command.DurationFlag(&f.duration, 0), "duration", "send for this long instead of a fixed number of records")
	fs.Float64Var(&f.rate, "rate", rate, "target records per second (0: unlimited)")
	fs.IntVar(&f.connections, "connections", 0, "number of connections or library producers (default: 2 binary, 1 client, 64 http, 8 ndjson)")
	fs.IntVar(&f.inFlight, "in-flight", 0, "maximum unacknowledged records in total (default: 1024 binary, 32768 client)")
	fs.IntVar(&f.batch, "batch", 0, "records per request (default: 16 binary without keys, 100 ndjson; 1 with --rate)")
	fs.StringVar(&f.run, "run", "", "run name, stored in each record (default: generated)")
	command.CompleteFlag(c, "protocol", command.Words(Library, Binary, HTTP, NDJSON))
}

func (f *benchFlags) registerConsume(c *cobra.Command, format string, members int) {
	fs := c.Flags()
	fs.StringVarP(&f.group, "group", "g", "", "consumer group (default: generated)")
	fs.IntVar(&f.members, "members", members, "number of group members")
	fs.StringVar(&f.format, "format", format, "consume protocol: client (Go library), or polls through --broker as binary or records (JSON)")
	fs.Var(command.BytesFlag(&f.maxBytes, 0), "max-bytes", "maximum bytes per poll (default: the broker's setting)")
	command.CompleteFlag(c, "format", command.Words(Library, PollBinary, PollRecords))
}

// produceConfig validates the flags and applies their defaults. The caller sets Addrs and
// Credentials.
func (f *benchFlags) produceConfig(c *cobra.Command) (ProduceConfig, error) {
	connections := map[string]int{Binary: 2, Library: 1, HTTP: 64, NDJSON: 8}
	batch := map[string]int{Binary: 16, Library: 1, HTTP: 1, NDJSON: 100}
	var err error
	if f.protocol, err = units.ParseEnum(f.protocol, Library, Binary, HTTP, NDJSON); err != nil {
		return ProduceConfig{}, fmt.Errorf("--protocol: %w", err)
	}
	f.connections = cmp.Or(f.connections, connections[f.protocol])
	if f.inFlight == 0 {
		if f.inFlight = 1024; f.protocol == Library {
			f.inFlight = 32 << 10
		}
	}
	if f.batch == 0 {
		if f.batch = batch[f.protocol]; f.rate > 0 || (f.protocol == Binary && f.keys > 0) {
			f.batch = 1
		}
	}
	f.run = cmp.Or(f.run, strings.ToLower(rand.Text()[:8]))
	if c.Flags().Changed("duration") && !c.Flags().Changed("records") {
		f.records = 0
	}
	switch {
	case f.size < MinSize || f.size > command.MaxInput:
		return ProduceConfig{}, fmt.Errorf("invalid --size %d: must be between %d and %d bytes", f.size, MinSize, command.MaxInput)
	case f.records < 0 || f.duration < 0 || f.rate < 0 || f.keys < 0:
		return ProduceConfig{}, errors.New("--records, --duration, --rate and --keys must not be negative")
	case f.records == 0 && f.duration == 0:
		return ProduceConfig{}, errors.New("--records or --duration must be greater than 0")
	case f.connections < 1 || f.connections > 10_000 || f.inFlight < 1 || f.batch < 1 || f.batch > 100_000:
		return ProduceConfig{}, errors.New("--connections must be 1 to 10000, --batch 1 to 100000, and --in-flight at least 1")
	case f.protocol == HTTP && f.batch != 1:
		return ProduceConfig{}, errors.New("--protocol http does not support --batch; use --protocol ndjson")
	case f.protocol == Library && f.batch != 1:
		return ProduceConfig{}, errors.New("--protocol client batches automatically and does not support --batch")
	case len(f.run) > 16 || strings.ContainsAny(f.run, `"\`):
		return ProduceConfig{}, fmt.Errorf("invalid --run %q: must be 1 to 16 letters or digits", f.run)
	}
	return ProduceConfig{
		Protocol: f.protocol, Topic: f.topic, Run: f.run, Size: int(f.size), Keys: f.keys, Records: f.records, Duration: f.duration,
		Rate: f.rate, Connections: f.connections, InFlight: f.inFlight, Batch: f.batch,
	}, nil
}

// consumeConfig validates the flags, applies their defaults and creates a client for each member.
func (a commands) consumeConfig(c *cobra.Command, f *benchFlags) (ConsumeConfig, error) {
	f.group = cmp.Or(f.group, "bench-"+strings.ToLower(rand.Text()[:8]))
	if err := topology.CheckName("group", f.group); err != nil {
		return ConsumeConfig{}, err
	}
	if f.members < 1 || f.members > 1000 {
		return ConsumeConfig{}, fmt.Errorf("invalid --members %d: must be between 1 and 1000", f.members)
	}
	var err error
	if f.format, err = units.ParseEnum(f.format, Library, PollBinary, PollRecords); err != nil {
		return ConsumeConfig{}, fmt.Errorf("--format: %w", err)
	}
	config := ConsumeConfig{Topic: f.topic, Group: f.group, Format: f.format, MaxByte: int(f.maxBytes)}
	for range f.members {
		client, err := a.conn.Client(c)
		if err != nil {
			return config, err
		}
		config.Clients = append(config.Clients, client)
	}
	config.Servers, config.Credentials = a.conn.Servers(), a.conn.Credentials
	return config, nil
}

func closeAll(clients []*apiclient.Client) {
	for _, c := range clients {
		c.Close()
	}
}

// prepare creates the topic if it is missing, and returns the addresses to produce to.
func (a commands) prepare(ctx context.Context, c *cobra.Command, f *benchFlags) (addrs []string, err error) {
	client, err := a.conn.Client(c)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	if _, _, err := client.Topic(ctx, f.topic); apiclient.StatusOf(err) == http.StatusNotFound {
		if _, _, err = client.CreateTopic(ctx, apiclient.NewTopic{Name: f.topic, Partitions: f.partitions}); err != nil {
			return nil, command.Explain(err, "topic "+f.topic)
		}
	} else if err != nil {
		return nil, command.Explain(err, "topic "+f.topic)
	}
	if f.addr != "" {
		return strings.Split(f.addr, ","), nil
	}
	if f.protocol == Library {
		return a.conn.Servers(), nil
	}
	d, err := client.Discover(ctx)
	if err != nil {
		return nil, command.Explain(err, "discovery")
	}
	return produceAddrs(d, client.Host(), f.protocol == Binary), nil
}

// produceCredentials returns the credentials for the addresses from prepare. Those have no scheme,
// so a secret that is sent to --broker over TLS needs a TLS configuration to stay encrypted.
func (a commands) produceCredentials() apiclient.Credentials {
	cr := a.conn.Credentials
	if cr.TLS == nil && cr.User+cr.Token+cr.TokenFile != "" && a.conn.UsesTLS() {
		cr.TLS = &tls.Config{}
	}
	return cr
}

// produceAddrs returns the produce listeners of all brokers. A single broker is reached at the host
// that served the discovery request.
func produceAddrs(d discovery.Answer, contacted string, binary bool) []string {
	port := d.Producer
	if binary {
		port = d.ProducerBinary
	}
	hosts := d.Names
	if d.Length <= 1 || len(hosts) == 0 {
		hosts = []string{contacted}
	}
	addrs := make([]string, len(hosts))
	for i, host := range hosts {
		addrs[i] = net.JoinHostPort(host, strconv.Itoa(port))
	}
	return addrs
}

// load is a benchmark run.
type load struct {
	run      func(context.Context) error
	report   func() *Report
	progress func(seconds float64) string // returns a progress line
}

// measure runs l and prints its report. On a terminal it prints a progress line every second.
func (a commands) measure(ctx context.Context, f *benchFlags, l load) error {
	meter, err := StartMeter(f.pids)
	if err != nil {
		return fmt.Errorf("--pid: %w", err)
	}
	stop := func() {}
	if a.Terminal(a.Err) {
		stop = command.Every(time.Second, func(elapsed time.Duration) { a.Notef("%s", l.progress(elapsed.Seconds())) })
	}
	err = l.run(ctx)
	stop()
	report := l.report()
	if report.CPU, _ = meter.Stop(report.Records); report.Records == 0 && err != nil {
		return command.Explain(err, "bench")
	}
	if ctx.Err() != nil && report.Stopped == "" {
		report.Stopped = command.ErrInterrupted.Error()
	}
	if f.json {
		err = errors.Join(err, a.PrintJSON(report))
	} else {
		err = errors.Join(err, report.WriteText(a.Out))
	}
	switch {
	case err != nil:
		return err
	case ctx.Err() != nil:
		return command.ErrInterrupted
	case report.Stopped != "":
		return errors.New("the benchmark stopped early: " + report.Stopped)
	case report.Check != nil && !report.Check.OK:
		return errCheckFailed
	}
	return nil
}

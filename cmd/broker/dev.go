package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/node"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sync/errgroup"
)

// devOptions are the flags that only "dev" has.
type devOptions struct {
	dir                     string
	brokers                 int
	secure, demo, freePorts bool
}

func devCommand() *cobra.Command {
	var o devOptions
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run a local development cluster",
		Long: `Run three brokers in one process, on 127.0.0.1, 127.0.0.2 and 127.0.0.3 with the
default ports, and print example commands. Any broker accepts any request.

Data is stored in a temporary directory and deleted on exit, unless --data is set.
Only warnings and errors are logged; use --log-level info for more.

The flags and environment variables of "broker serve" also apply; see
"broker serve --help".`,
		Example: `  broker dev
  broker dev --demo
  broker dev --brokers 1
  broker dev --secure
  broker dev --free-ports
  broker dev --data ./skein-data --flush interval`,
		Args: cobra.NoArgs,
	}
	conf.RegisterFlags(cmd.Flags(), devFixes...)
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if text, ok := devDefaults[f.Name]; ok {
			f.DefValue = text
		}
		f.Hidden = !slices.Contains(devShows, f.Name)
	})
	cmd.Flags().StringVar(&o.dir, "data", "", "data directory, kept on exit (default: a temporary directory)")
	cmd.Flags().IntVar(&o.brokers, "brokers", defaultBrokers(), fmt.Sprintf("number of brokers, 1 to %d, on consecutive addresses from 127.0.0.1", maxDevBrokers))
	cmd.Flags().BoolVar(&o.secure, "secure", false, "require TLS and authentication, with generated certificates and an admin password")
	cmd.Flags().BoolVar(&o.demo, "demo", false, "generate sample traffic, with healthy and failing groups and queues, dead letters, schedules and a schema")
	cmd.Flags().BoolVar(&o.freePorts, "free-ports", false, "for tests: run one broker on free ports, and print its addresses as a line of JSON once it is ready")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.brokers < 1 || o.brokers > maxDevBrokers {
			return command.Usage(cmd, fmt.Errorf("invalid --brokers %d: must be 1 to %d", o.brokers, maxDevBrokers))
		}
		if o.freePorts {
			if !cmd.Flags().Changed("brokers") {
				o.brokers = 1
			}
			err := useFreePorts(cmd.Flags())
			if err != nil {
				return err
			}
		}
		if o.demo {
			cmd.Flag("lag-refresh").DefValue = "2s" // a stall shows after ten samples
		}
		return dev(cmd, o)
	}
	return cmd
}

// maxDevBrokers bounds what one machine is asked to run.
const maxDevBrokers = 12

// defaultBrokers is 3 where all of 127.0.0.0/8 is loopback, as on Linux.
func defaultBrokers() int {
	if runtime.GOOS == "linux" {
		return 3
	}
	return 1
}

// devFixes are the settings that "dev" chooses itself, whatever the environment says: its folder, and those of "serve" only.
var devFixes = func() []string {
	names := []string{"data-dir"}
	for _, row := range conf.Table() {
		if row.Scope == "serve" {
			names = append(names, row.Name)
		}
	}
	return names
}()

// devDefaults override the defaults of "serve". The log is quiet so that the greeting stays visible.
var devDefaults = map[string]string{"log-level": "warn", "log-format": "console", "kafka-port": "9092"}

// devShows are the settings that the help of "dev" lists; that of "serve" has all.
var devShows = []string{"bind", "client-port", "kafka-port", "flush", "log-level"}

// devHost is where the first broker listens unless told otherwise.
const devHost = "127.0.0.1"

func dev(cmd *cobra.Command, o devOptions) error {
	cfg, err := conf.Load(cmd.Flags(), func(name string) (string, bool) {
		if slices.ContainsFunc(devFixes, func(f string) bool { return name == "SKEIN_"+strings.ToUpper(strings.ReplaceAll(f, "-", "_")) }) {
			return "", false
		}
		return os.LookupEnv(name)
	})
	if err != nil {
		return err
	}
	out := cmd.OutOrStdout()
	if o.dir == "" {
		o.dir, err = os.MkdirTemp("", "skein-dev-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(o.dir)
	}
	brokers, err := devBrokers(out, o.dir, o.brokers, cmd.Flags().Changed("brokers"))
	if err != nil {
		return err
	}
	if o.freePorts && max(brokers, o.brokers) > 1 {
		return command.Usage(cmd, errFreePortsNeedOneBroker)
	}
	hosts, err := devHosts(cfg.Bind, brokers)
	if err != nil {
		return err
	}
	if !choosesPartitions(cmd.Flags()) {
		cfg.DefaultPartitions = topology.DefaultPartitions(len(hosts)) // conf.Load has counted one broker
	}
	if o.secure {
		if err := secureDev(&cfg, hosts, filepath.Join(o.dir, "secrets")); err != nil {
			return err
		}
	}
	if err := checkKafkaPort(cfg.Kafka, hosts); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "Warning: the Kafka listener is off: %v\nChoose another port with --kafka-port.\n\n", err)
		cfg.Kafka = conf.KafkaListener{}
	}
	err = runDev(cmd.Context(), out, cfg, hosts, o)
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("%w\nIs another one running? Give a second cluster its own addresses: 'broker dev --bind 127.0.0.11'", err)
	}
	return err
}

// choosesPartitions reports whether default-partitions was given a count. 0 leaves it to the cluster's size.
func choosesPartitions(flags *pflag.FlagSet) bool {
	count := os.Getenv("SKEIN_DEFAULT_PARTITIONS")
	if flag := flags.Lookup("default-partitions"); flag.Changed {
		count = flag.Value.String()
	}
	return count != "" && count != "0"
}

// checkKafkaPort reports whether the port is taken, as it is on a machine that also runs Kafka.
func checkKafkaPort(l conf.KafkaListener, hosts []string) error {
	if !l.Enabled {
		return nil
	}
	for _, host := range hosts {
		ln, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(l.Port)))
		if err != nil {
			return err
		}
		_ = ln.Close()
	}
	return nil
}

// devBrokers is how many brokers the data in dir is of: here a cluster keeps its size.
func devBrokers(out io.Writer, dir string, wanted int, asked bool) (int, error) {
	has := 0
	if _, err := os.Stat(filepath.Join(dir, "db")); err == nil {
		has = 1
	} else {
		for has < maxDevBrokers {
			if _, err := os.Stat(devDir(dir, has, 2)); err != nil {
				break
			}
			has++
		}
	}
	switch {
	case has == 0 || has == wanted:
		return wanted, nil
	case asked && has > 1:
		return 0, fmt.Errorf("%s holds a cluster of %s, which broker dev cannot resize to %d; omit --brokers",
			dir, units.Count(has, "broker"), wanted)
	case has == 1:
		fmt.Fprintf(out, "%s holds a cluster of one broker; starting only that broker.\n\n", dir)
	}
	return has, nil
}

// devDir is the data folder of a broker: dir itself for one that is alone.
func devDir(dir string, ordinal, brokers int) string {
	if brokers == 1 {
		return dir
	}
	return filepath.Join(dir, "broker-"+strconv.Itoa(ordinal))
}

// devHosts are the addresses of the brokers: those that follow bind, which is 127.0.0.1 unless it is set.
func devHosts(bind string, n int) ([]string, error) {
	bind = cmp.Or(bind, devHost)
	if n == 1 {
		return []string{bind}, nil
	}
	addr, err := netip.ParseAddr(bind)
	if err != nil || !addr.Is4() || !addr.IsLoopback() {
		return nil, fmt.Errorf("invalid --bind %s: each broker needs its own address; this address and the next %d must be in 127.0.0.0/8", bind, n-1)
	}
	hosts := make([]string, n)
	for i := range hosts {
		hosts[i] = addr.String()
		addr = addr.Next()
	}
	return hosts, nil
}

// runDev runs one broker for each host until ctx ends or one of them fails. They end together, so none hands its ranges over.
func runDev(ctx context.Context, out io.Writer, cfg conf.Settings, hosts []string, o devOptions) error {
	var opened atomic.Int32
	bound := make([]conf.Settings, len(hosts)) // each broker's, with its real ports
	var busy sync.WaitGroup
	busy.Add(len(hosts))
	g, ctx := errgroup.WithContext(ctx)
	log := newLogger(cfg).Hook(zerolog.HookFunc(func(e *zerolog.Event, level zerolog.Level, _ string) {
		if level == zerolog.WarnLevel && ctx.Err() != nil {
			e.Discard() // that the others are away is no news then
		}
	}))
	for i, host := range hosts {
		own := cfg
		own.Ordinal, own.Bind, own.Hosts, own.DataDir = topology.Ordinal(i), host, hosts, devDir(o.dir, i, len(hosts))
		own.Brokers = nil // here --brokers is a count
		done := sync.OnceFunc(busy.Done)
		g.Go(func() error {
			defer done() // also if the broker fails to start
			return node.Run(ctx, node.Config{
				Settings: own, Version: buildInfo().Version, Logger: log, LogOutput: stderr,
				StopBarrier: func() { done(); busy.Wait() },
				Opened: func(e node.Endpoints) {
					bound[i] = e.Settings
					if int(opened.Add(1)) == len(hosts) {
						if o.freePorts {
							g.Go(func() error { return printAddresses(ctx, out, e, host) })
						} else {
							greet(out, bound, hosts, o.dir)
						}
						if o.demo {
							g.Go(func() error { return runDemo(ctx, bound[i], host, log) })
						}
					}
				},
			})
		})
	}
	return g.Wait()
}

func devURL(cfg conf.Settings, host string) string {
	scheme := "http://"
	if cfg.TLS.CertFile != "" {
		scheme = "https://"
	}
	return scheme + net.JoinHostPort(host, strconv.Itoa(cfg.ClientPort))
}

func greetedPorts(s conf.Settings) [6]int {
	return [...]int{s.ClientPort, s.ProducerPort, s.ConsumerPort, s.ProducerBinaryPort, s.MetricsPort, s.Kafka.Port}
}

// greet prints the brokers' addresses and example requests.
func greet(w io.Writer, bound []conf.Settings, hosts []string, dir string) {
	cfg, host := bound[0], hosts[0]
	base := devURL(cfg, host)
	where := host
	if len(hosts) > 1 {
		ports := "the same ports on each"
		if slices.ContainsFunc(bound, func(s conf.Settings) bool { return greetedPorts(s) != greetedPorts(cfg) }) {
			ports = "other ports on each (see 'broker cluster status')"
		}
		where = fmt.Sprintf("%s to %s, %s", host, hosts[len(hosts)-1], ports)
	}
	addresses := fmt.Sprintf(`Skein runs on %s, data in %s

  web console                            %s/ui/
  discovery, admin, produce and consume  %s
  produce (HTTP)                         %s:%d
  consume (HTTP)                         %s:%d
  produce (binary)                       %s:%d
  metrics                                http://%s:%d/metrics
`, where, dir, base, base, host, cfg.ProducerPort, host, cfg.ConsumerPort, host, cfg.ProducerBinaryPort, host, cfg.MetricsPort)
	if cfg.Kafka.Enabled {
		addresses += fmt.Sprintf("  Kafka (bootstrap.servers)              %s:%d\n", host, cfg.Kafka.Port)
	}
	setup, curl := devCredentials(cfg, base)
	examples := fmt.Sprintf(`Try:

%[1]s  %[2]s -d '{"productId":123,"units":-5}' '%[3]s/v1/topic/product-stock/messages?partitionKey=123'
  %[2]s -X PUT '%[3]s/v1/consumer/register?consumerId=1&group=g1&topic=product-stock'
  %[2]s -i -X POST '%[3]s/v1/consumer/poll?consumerId=1&wait=5s'

To acknowledge the record, add &ack=ID to the next poll, with the ID from Skein-Poll-Id.
Press Ctrl-C to stop.
`, setup, curl, base)
	fmt.Fprint(w, addresses+"\n"+examples)
}

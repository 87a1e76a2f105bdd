// Command jobrate compares the Python and TypeScript packages with Dramatiq and BullMQ, on a Redis that
// syncs every write, and their consumers with Kafka clients:
//
//	go -C test/perf/bench run ./jobrate
//
// It needs Linux, npm, pip and, for jobs, redis-server.
// docs/reference/performance.md describes the method.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"
)

// repository is the root of the checkout, relative to this module.
const repository = "../../.."

const roundTimeout = 2 * time.Minute

var parts = []string{"jobs", "streams", "live"}

var errBusy = errors.New("the machine is not idle")

// A load is run by a peer and by each of Skein's clients for the same language.
type load struct {
	language          string
	concurrency, jobs int
}

var loads = []load{{"Node", 50, 10_000}, {"Python", 50, 3000}, {"Node", 1, 1000}, {"Python", 1, 400}}

var languages = map[string]struct {
	interpreter, extension string
	peer                   string
	clients                []string
}{
	"Node":   {"node", ".js", "BullMQ", []string{"skeinmq"}},
	"Python": {"python3", ".py", "Dramatiq", []string{"skeinmq", "asyncio"}},
}

func main() {
	log.SetFlags(log.Ltime)
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	if len(os.Args) == 4 && os.Args[1] == goConsumerCommand {
		return followInGo(os.Args[2], os.Args[3])
	}
	binary := flag.String("skein", "", "Skein `binary` to measure (default: build this checkout)")
	rounds := flag.Int("rounds", 3, "rounds per library and load")
	only := flag.String("only", "", "measure only these `parts`, separated by commas: jobs, streams (a backlog) or live")
	records := flag.Int("records", 150_000, "records in the shorter backlog of a stream")
	liveFor := flag.Duration("live-for", 20*time.Second, "how long each live stream is written")
	smoke := flag.Bool("smoke", false, "test this tool with one very short round")
	requireIdle := flag.Bool("require-idle", false, "fail if the machine is busy before a load")
	flag.Parse()
	selected := parts
	if *only != "" {
		selected = strings.Split(*only, ",")
	}
	switch {
	case flag.NArg() > 0:
		return fmt.Errorf("unexpected argument %q", flag.Arg(0))
	case *rounds < 1:
		return errors.New("-rounds must be greater than 0")
	case *records < 1:
		return errors.New("-records must be greater than 0")
	case *liveFor < time.Second || *liveFor > time.Minute:
		return errors.New("-live-for must be from 1s to 1m")
	case slices.ContainsFunc(selected, func(part string) bool { return !slices.Contains(parts, part) }):
		return fmt.Errorf("invalid -only %q: must list jobs, streams or live", *only)
	case *smoke:
		*rounds = 1
		*records = 1000
		*liveFor = 2 * time.Second
		liveRates = liveRates[:1]
		loads = []load{{"Node", 5, 20}, {"Python", 5, 20}}
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	b, err := newBench()
	if err != nil {
		return err
	}
	defer b.close()
	if err := b.start(ctx, *binary, slices.Contains(selected, "jobs")); err != nil {
		return err
	}

	var tables []string
	if slices.Contains(selected, "jobs") {
		var rows []row
		for _, l := range loads {
			if *requireIdle && !isIdle() {
				return errBusy
			}
			measured, err := b.compare(ctx, l, *rounds)
			if err != nil {
				return err
			}
			rows = append(rows, measured...)
		}
		tables = append(tables, table(rows))
	}
	if slices.Contains(selected, "streams") {
		if *requireIdle && !isIdle() {
			return errBusy
		}
		rows, err := b.compareStreams(ctx, *records, *rounds)
		if err != nil {
			return err
		}
		tables = append(tables, streamTable(rows))
	}
	if slices.Contains(selected, "live") {
		if *requireIdle && !isIdle() {
			return errBusy
		}
		rows, err := b.compareLive(ctx, *liveFor, *rounds)
		if err != nil {
			return err
		}
		tables = append(tables, liveTable(rows))
	}
	fmt.Printf("%s\nMedians of %d rounds. Hardware: %s.\nVersions: %s.\n", strings.Join(tables, "\n"), *rounds, hardware(), b.versions)
	return nil
}

// compare runs a load with each library in turn. The peer's row is the first.
func (b *bench) compare(ctx context.Context, l load, rounds int) ([]row, error) {
	log.Printf("%s at a concurrency of %d", l.language, l.concurrency)
	language := languages[l.language]
	rows := []row{{load: l, library: language.peer, server: redis}}
	for _, client := range language.clients {
		rows = append(rows, row{load: l, library: client, server: oneBroker}, row{load: l, library: client, server: threeBrokers})
	}
	for range rounds {
		for i := range rows {
			if err := b.addRound(ctx, &rows[i]); err != nil {
				return nil, err
			}
		}
	}
	return rows, nil
}

func (b *bench) addRound(ctx context.Context, r *row) error {
	ctx, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	s := b.servers[r.server]
	queue := fmt.Sprint("q", time.Now().UnixNano())
	language := languages[r.language]
	args := []string{language.interpreter, "load" + language.extension, r.library, s.address, queue, fmt.Sprint(r.jobs), fmt.Sprint(r.concurrency)}
	before := s.cpuTime()
	out, err := b.execute(ctx, args...)
	if err != nil {
		return err
	}
	result := round{serverMicros: float64((s.cpuTime() - before).Microseconds()) / float64(r.jobs)}
	if err := json.Unmarshal([]byte(out), &result.phases); err != nil {
		return fmt.Errorf("the output of %s: %w", r.library, err)
	}
	r.rounds = append(r.rounds, result)
	return nil
}

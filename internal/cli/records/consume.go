package records

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
)

// consumeFlags are the flags of consume.
type consumeFlags struct {
	group      string
	id         string
	from       string
	clock      command.ClockFlag
	beginning  bool
	offset     string
	partitions []int
	number     int64
	follow     bool
	json       bool
	format     string
	maxRecords int
	decode     bool
	search     searchFlags
}

func (a commands) consumeCommand() *cobra.Command {
	var f consumeFlags
	c := &cobra.Command{
		Use:   "consume TOPIC...",
		Short: "Consume records in a consumer group or by offset",
		Long: `Print the records of one or more topics, one per line.

With --group, the command joins a consumer group and resumes from its committed
offsets; --from applies only where there are none. Offsets are committed after
records are printed, so a crash can repeat records but does not skip them. On
Linux, a pipe's reader must also have read them. It can still fail after that.

Without --group, it reads the partitions directly from --from or --offset and
commits nothing. Existing records are merged by timestamp, and each partition
stays in order.

The command exits at the end of the topics or after -n records; --follow waits
for new records. Ctrl-C commits the printed records and leaves the group.

--contains, --key, --header and --until search without a group: only records that
meet all conditions are printed, and --from refers to the records' timestamps.

Format placeholders:

  %v %s  value               %K %S  key length, value length (-1 for null)
  %k     key                 %R     value length as 4 big-endian bytes
  %t     topic               %T     timestamp in epoch milliseconds
  %p     partition           %h     headers, as a=b,c=d
  %o     offset              %% \n \t \xNN  literal characters`,
		Example: `  # Print all records
  broker consume orders

  # Resume a consumer group and wait for new records
  broker consume orders --group billing --follow

  # Tail partition 3, starting with its last ten records
  broker consume orders -p 3 --offset -10 --follow

  # The last 15 minutes, as JSON lines
  broker consume orders --from 15m --json | jq .value.total

  # Search the last day
  broker consume orders --from 1d --contains merino-wool

  # Avro, Protobuf or JSON Schema records as JSON
  broker consume orders --decode

  # Five records with key, partition and offset
  broker consume orders -n 5 --format '%k %p %o %v\n'`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			if c.Flags().Changed("from") && f.offset != "" {
				return command.Usagef(c, "--from and --offset are mutually exclusive")
			}
			if f.group == "" {
				a.WarnUnused(c, "max-records", "without --group")
			}
			return a.consume(c, f, args)
		},
	}
	fs := c.Flags()
	fs.StringVarP(&f.group, "group", "g", "", "consumer group to join")
	fs.StringVar(&f.id, "consumer-id", "", "consumer id within the group (default: generated)")
	fs.StringVar(&f.from, "from", "earliest", "where to start: earliest, latest, a time (RFC 3339, a date, epoch milliseconds) or a duration before now (15m)")
	f.clock.Register(c, "--from")
	fs.BoolVar(&f.beginning, "from-beginning", false, "same as --from earliest")
	fs.StringVarP(&f.offset, "offset", "o", "", "start offset in each partition: N, -N (from the end), earliest or latest (without --group)")
	fs.IntSliceVarP(&f.partitions, "partition", "p", nil, "read only these partitions (without --group)")
	fs.Int64VarP(&f.number, "num", "n", 0, "exit after this many records (default: no limit)")
	fs.BoolVar(&f.follow, "follow", false, "keep waiting for new records")
	fs.BoolVar(&f.json, "json", false, "print each record as a JSON object on one line")
	fs.StringVarP(&f.format, "format", "f", "", `format string for each record (see the placeholders above), or json`)
	fs.BoolVar(&f.decode, "decode", false, "print Avro, Protobuf and JSON Schema keys and values as JSON")
	fs.IntVar(&f.maxRecords, "max-records", 1000, "maximum records per poll and commit (with --group)")
	f.search.register(fs)
	command.CompleteFlag(c, "from", command.Words("earliest", "latest"))
	command.CompleteFlag(c, "offset", command.Words("earliest", "latest"))
	return c
}

// startPoint is where reading starts. The zero value is the earliest record.
type startPoint struct {
	latest bool
	time   *time.Time
	offset *int64 // if negative, relative to the end

	recordTime bool // time refers to record timestamps instead of append times
}

// parseEnd parses earliest, latest and their synonyms.
func parseEnd(s string) (_ startPoint, known bool) {
	end, err := units.ParseEnum(s, units.Earliest, units.Latest)
	return startPoint{latest: end == units.Latest}, err == nil
}

// parseOffset parses --offset.
func parseOffset(s string) (startPoint, error) {
	if end, known := parseEnd(s); known {
		return end, nil
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return startPoint{}, fmt.Errorf("invalid offset %q: use N, -N (from the end), earliest or latest; use --from for times", s)
	}
	return startPoint{offset: &n}, nil
}

// parseStart parses --from.
func (a commands) parseStart(s string) (startPoint, error) {
	if end, known := parseEnd(s); known {
		return end, nil
	}
	t, err := a.ParseTime("from", s)
	if err != nil {
		return startPoint{}, fmt.Errorf("%w; earliest and latest are also accepted", err)
	}
	return startPoint{time: &t}, nil
}

// consumer is one run of consume.
type consumer struct {
	commands
	flags   consumeFlags
	topics  []string
	missing string // the topic that checkTopics did not find
	start   startPoint
	format  appender
	client  *apiclient.Client // for topic and group metadata
	lib     *client.Client    // for records
	out     *bufio.Writer
	buf     []byte
	printed int64 // number of records

	pages   map[client.TopicPartition][]apiclient.DecodedRecord // read ahead by --decode, in offset order
	decoded core.DecodedRecord                                  // of the record that is being printed
	search  *recordSearch                                       // nil without search flags
}

// errLimitReached ends a run at --num or --scan-limit. errOutput wraps a failure to write the
// output.
var (
	errLimitReached = errors.New("enough records")
	errOutput       = errors.New("cannot write the output")
)

func (a commands) consume(c *cobra.Command, f consumeFlags, topics []string) error {
	r, err := a.newConsumer(f, topics)
	if err != nil {
		return command.Usage(c, err)
	}
	if r.start.time == nil {
		a.WarnUnused(c, "time", "unless --from is a time")
	}
	if r.client, err = a.conn.Client(c); err != nil {
		return err
	}
	defer r.client.Close()
	ctx := c.Context()

	if f.group != "" {
		err = r.readGroup(ctx)
	} else {
		err = r.readDirect(ctx)
		r.reportSearch(err == nil && ctx.Err() == nil)
	}
	if !errors.Is(err, errLimitReached) && !errors.Is(err, errOutput) {
		err = command.ConvertError(err)
	}
	switch {
	case errors.Is(err, errOutput) && errors.Is(err, syscall.EPIPE):
		return nil // the reader, such as head, has all it wants
	case errors.Is(err, errOutput):
		return r.flush() // repeats the write error, without the errors joined to it
	case errors.Is(err, errLimitReached), err != nil && ctx.Err() != nil && errors.Is(err, context.Canceled):
		return nil
	case err != nil:
		what := "topic " + cmp.Or(r.missing, topics[0])
		if f.group != "" && apiclient.StatusOf(err) != 404 {
			what = "group " + f.group
		}
		return command.Explain(err, what)
	}
	if f.number > 0 && r.printed < f.number && ctx.Err() == nil {
		a.Notef("Reached the end after %d of %s; use --follow to wait for more.", r.printed, units.Count(f.number, "record"))
	}
	return nil
}

// newConsumer validates the flags.
func (a commands) newConsumer(f consumeFlags, topics []string) (*consumer, error) {
	for _, topic := range topics {
		if err := topology.CheckTopicName(topic, f.group == ""); err != nil {
			return nil, err
		}
	}
	switch {
	case f.group != "" && (f.offset != "" || len(f.partitions) > 0):
		return nil, errors.New("--offset and --partition cannot be used with --group; use 'broker groups seek'")
	case f.group == "" && f.id != "":
		return nil, errors.New("--consumer-id requires --group")
	case f.json && f.format != "" && f.format != "json":
		return nil, errors.New("--json and --format are mutually exclusive")
	case f.number < 0:
		return nil, fmt.Errorf("invalid --num %d: must not be negative", f.number)
	case f.maxRecords < 1:
		return nil, fmt.Errorf("invalid --max-records %d: must be at least 1", f.maxRecords)
	}
	if f.group != "" {
		if err := topology.CheckName("group", f.group); err != nil {
			return nil, err
		}
	}
	if f.id == "" {
		f.id = memberID()
	} else if err := topology.CheckName("consumer id", f.id); err != nil {
		return nil, err
	}
	r := &consumer{commands: a, flags: f, topics: topics, format: appendLine, out: bufio.NewWriterSize(a.Out, 64<<10)}
	var err error
	if r.start, err = a.parseStart(f.from); err != nil {
		return nil, err
	}
	r.start.recordTime = r.start.time != nil && f.clock.Record
	if f.offset != "" {
		if r.start, err = parseOffset(f.offset); err != nil {
			return nil, fmt.Errorf("--offset: %w", err)
		}
	}
	if f.beginning && r.start != (startPoint{}) {
		return nil, errors.New("--from-beginning conflicts with the given --from or --offset")
	}
	if f.json || f.format == "json" {
		r.format = func(dst []byte, record *client.Record) []byte { return appendJSON(dst, record, r.decoded) }
	} else if f.format != "" {
		if r.format, err = parseFormat(f.format); err != nil {
			return nil, fmt.Errorf("--format: %w", err)
		}
	}
	return r, r.prepareSearch()
}

// memberID returns a unique consumer ID that names the host and process.
func memberID() string {
	host, err := os.Hostname()
	if err != nil || topology.CheckName("host", host) != nil || len(host) > 64 {
		host = "cli"
	}
	return fmt.Sprintf("%s-%d-%s", host, os.Getpid(), strings.ToLower(rand.Text()[:6]))
}

// print prints a record unless a search excludes it. It returns errLimitReached after the last one.
func (r *consumer) print(ctx context.Context, record *client.Record) error {
	record, err := r.decode(ctx, record)
	if err != nil {
		return err
	}
	if ok, err := r.matches(record); !ok {
		return err
	}
	r.buf = r.format(r.buf[:0], record)
	if _, err := r.out.Write(r.buf); err != nil {
		return fmt.Errorf("%w: %w", errOutput, err)
	}
	r.printed++
	if r.flags.number > 0 && r.printed >= r.flags.number {
		return errLimitReached
	}
	return nil
}

// flush writes the buffered output.
func (r *consumer) flush() error {
	if err := r.out.Flush(); err != nil {
		return fmt.Errorf("%w: %w", errOutput, err)
	}
	return nil
}

// pollLimit returns the number of records to ask for in the next poll.
func (r *consumer) pollLimit() int {
	n := int64(r.flags.maxRecords)
	if r.flags.number > 0 {
		n = min(n, r.flags.number-r.printed)
	}
	return int(n)
}

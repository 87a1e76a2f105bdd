package records

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordjson"
	"github.com/skeinmq/skein/internal/core/topology"
)

// The limits of a batch when produce sends HTTP requests itself. The first one reached closes it.
const (
	defaultBatch  = 1000
	maxBatchBytes = 1 << 20
	produceLinger = 5 * time.Millisecond // counted from the batch's first record
)

// maxRetry is the library's limit on ProducerConfig.Timeout.
const maxRetry = 12 * time.Hour

var errInputLeft = fmt.Errorf("%w: the remaining input was not stored", command.ErrInterrupted)

// produceFlags are the flags of produce.
type produceFlags struct {
	key            string
	delimiter      string
	headers        []string
	ndjson         bool
	records        bool
	whole          bool
	raw            bool
	partition      int32
	partitionSet   bool
	expectedOffset int64
	conditional    bool
	nullEmpty      bool
	timestamp      string
	delay          time.Duration
	receipts       bool
	json           bool
	idempotencyKey string
	compression    string
	batch          int
	batchSet       bool
	number         int64
	retryFor       time.Duration
	schemas        apiclient.SchemaChoice
}

func (a commands) produceCommand() *cobra.Command {
	var f produceFlags
	c := &cobra.Command{
		Use:   "produce TOPIC [FILE...]",
		Short: "Produce records from stdin or files",
		Long: `Produce one record per line of each FILE, or of stdin if there is none or FILE
is "-". Lines end with LF or CRLF. A leading byte order mark is removed, and
UTF-16 with a byte order mark is converted to UTF-8.

Records are batched, and records with the same key stay in order. The command
exits when all records are acknowledged. Transient failures are retried without
creating duplicates. On a permanent failure the command stops reading and
reports which lines were not stored.

With --idempotency-key, rerunning the command does not store records twice.

A missing topic is created, unless auto-creation is disabled.`,
		Example: `  # Three records without a key
  printf 'one\ntwo\nthree\n' | broker produce greetings

  # Tab-separated keys and values, with a header on every record
  broker produce orders -K '\t' -H source=import orders.tsv

  # Validated JSON documents with the same key
  jq -c '.orders[]' dump.json | broker produce orders --ndjson --key customer-7

  # JSON lines, stored as Avro, Protobuf or JSON Schema records
  broker produce orders --schema 1 orders.ndjson

  # Copy a topic with keys, headers and timestamps
  broker consume orders --json | broker produce orders-copy --records

  # An import that is safe to rerun
  broker produce orders --idempotency-key import-2026-03-01 orders.txt

  # A binary file as one record; print its partition and offset
  broker produce images --whole --key cat --receipts cat.png`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			f.batchSet, f.partitionSet = c.Flags().Changed("batch"), c.Flags().Changed("partition")
			f.conditional = c.Flags().Changed("expected-offset")
			return a.produce(c, f, args[0], args[1:])
		},
	}
	fs := c.Flags()
	fs.StringVarP(&f.key, "key", "k", "", "key for all records")
	fs.StringVarP(&f.delimiter, "key-delimiter", "K", "", `split each line into key and value at this delimiter; accepts \t and \xNN`)
	fs.StringArrayVarP(&f.headers, "header", "H", nil, "add a `NAME=VALUE` header to all records (repeatable)")
	fs.BoolVar(&f.ndjson, "ndjson", false, "validate each line as JSON and skip blank lines")
	fs.BoolVar(&f.records, "records", false, "read JSON records with key, value, headers and timestamp, as consume --json prints them")
	fs.BoolVar(&f.whole, "whole", false, "send each file unchanged as one record")
	fs.BoolVar(&f.raw, "raw", false, "treat lines as binary: keep a byte order mark and do not convert UTF-16")
	fs.StringVar(&f.schemas.Schema, "schema", "", "validate and encode JSON values with a schema of the subject TOPIC-value: latest or an `ID`")
	fs.StringVar(&f.schemas.KeySchema, "key-schema", "", "the same for keys and the subject TOPIC-key: latest or an `ID`")
	fs.StringVar(&f.schemas.ProtoMessage, "proto-message", "", "`NAME` of the values' Protobuf message (default: the schema's first)")
	fs.StringVar(&f.schemas.KeyProtoMessage, "key-proto-message", "", "`NAME` of the keys' Protobuf message (default: the schema's first)")
	fs.Int32VarP(&f.partition, "partition", "p", 0, "send all records to partition `N` (default: chosen by key)")
	fs.Int64Var(&f.expectedOffset, "expected-offset", 0, "store all records only if the first one gets `OFFSET`, and otherwise none")
	fs.BoolVarP(&f.nullEmpty, "null-empty", "Z", false, "send empty values as null")
	fs.StringVar(&f.timestamp, "timestamp", "", "timestamp for all records: RFC 3339, a date or epoch milliseconds (default: now)")
	fs.Var(command.DurationFlag(&f.delay, 0), "delay", "have queues deliver the records this long after they are stored")
	fs.BoolVar(&f.receipts, "receipts", false, "print the partition and offset of each record")
	fs.BoolVar(&f.json, "json", false, "print receipts as JSON lines, with each job's id")
	fs.StringVar(&f.idempotencyKey, "idempotency-key", "", "deduplicate reruns of the same input within the broker's idempotency window")
	fs.StringVarP(&f.compression, "compression", "z", "zstd", "batch compression: zstd or none; gzip only with --idempotency-key or a schema")
	fs.IntVar(&f.batch, "batch", 0, "maximum records in flight (default 100000), or per request with --idempotency-key or a schema (default 1000)")
	fs.Int64VarP(&f.number, "num", "n", 0, "stop after this many lines or records (default: no limit)")
	fs.Var(command.DurationFlag(&f.retryFor, time.Minute), "retry-for", "how long to retry a record; 0s disables retries")
	command.CompleteFlag(c, "compression", command.Words("zstd", "none", "gzip"))
	return c
}

func (a commands) produce(c *cobra.Command, f produceFlags, topic string, files []string) error {
	p, err := a.newProducer(f, topic)
	if err != nil {
		return command.Usage(c, err)
	}
	if err := checkInputs(files); err != nil {
		return err
	}
	if p.client, err = a.conn.Client(c); err != nil {
		return err
	}
	defer p.client.Close()
	if p.lib, err = a.conn.Library(client.Config{}, f.retryFor); err != nil {
		return command.Usage(c, err)
	}
	defer p.lib.Close()
	ctx := c.Context()
	if a.conn.UsesTLS() { // the library would retry an untrusted certificate until --retry-for expires
		if _, err := p.client.Discover(ctx); apiclient.IsTLSFailure(err) {
			return command.Explain(err, "discovery")
		}
	}

	err = p.run(ctx, files)
	summary := p.summary()
	stoppedReading := ctx.Err() != nil && !p.interactive
	if stoppedReading && err == nil {
		err = errInputLeft
	} else if stoppedReading && !f.conditional { // err names only the lines that were in flight
		summary = errInputLeft.Error() + "\n" + summary
	}
	if errors.As(err, new(*failures)) && errors.Is(err, command.ErrInterrupted) { // keep the list of lines, which Explain might drop
		return fmt.Errorf("%w\n%s", err, summary)
	}
	if err != nil {
		return fmt.Errorf("%w\n%s", command.Explain(err, "topic "+topic), summary)
	}
	if a.Terminal(a.Err) {
		a.Notef("%s", summary)
	}
	return nil
}

// producer is one run of produce.
type producer struct {
	*command.Env
	flags       produceFlags
	topic       string
	client      *apiclient.Client // for requests with idempotency keys
	lib         *client.Client    // for all others
	out         *bufio.Writer     // of receipts
	headers     []client.Header
	delimiter   []byte
	decoder     recordjson.Decoder // used only by the goroutine that reads the input
	topicID     string             // of the topic that sendRequests writes to; "" until known
	timestamp   time.Time
	interactive bool // stdin is a terminal, so a signal is a normal end
	stored      atomic.Int64
	batches     int
	duplicates  int64
	keyPrefix   string // idempotency key of the first batch; later ones append their number
}

// newProducer validates the flags.
func (a commands) newProducer(f produceFlags, topic string) (*producer, error) {
	if err := topology.CheckTopicName(topic, false); err != nil {
		return nil, err
	}
	if !f.batchSet {
		f.batch = defaultBatch
	}
	switch {
	case f.ndjson && f.records, f.ndjson && f.whole, f.records && f.whole:
		return nil, errors.New("--ndjson, --records and --whole are mutually exclusive")
	case f.key != "" && f.delimiter != "":
		return nil, errors.New("--key and --key-delimiter are mutually exclusive")
	case f.records && (f.key != "" || f.delimiter != ""):
		return nil, errors.New("--records cannot be used with --key or --key-delimiter")
	case f.whole && f.delimiter != "":
		return nil, errors.New("--whole cannot be used with --key-delimiter; use --key")
	case f.batch < 1 || f.batch > 1_000_000:
		return nil, fmt.Errorf("invalid --batch %d: must be between 1 and 1000000", f.batch)
	case f.partition < 0:
		return nil, fmt.Errorf("invalid --partition %d: must not be negative", f.partition)
	case f.expectedOffset < 0:
		return nil, fmt.Errorf("invalid --expected-offset %d: must not be negative", f.expectedOffset)
	case f.conditional && f.batchSet:
		return nil, errors.New("--expected-offset sends all records in one request, and cannot be used with --batch")
	case f.delay < 0:
		return nil, fmt.Errorf("invalid --delay %s: must not be negative", command.FormatDuration(f.delay))
	case f.number < 0:
		return nil, fmt.Errorf("invalid --num %d: must not be negative", f.number)
	case f.retryFor < 0 || f.retryFor > maxRetry:
		return nil, fmt.Errorf("invalid --retry-for %s: must be between 0s and %s", command.FormatDuration(f.retryFor), command.FormatDuration(maxRetry))
	}
	if f.key != "" {
		if err := topology.CheckName("key", f.key); err != nil {
			return nil, err
		}
	}
	p := &producer{Env: a.Env, flags: f, topic: topic, delimiter: []byte(unescape(f.delimiter)), out: bufio.NewWriter(receiptOutput{a.Out})}
	p.decoder.Schemas = p.hasSchemas()
	var err error
	if p.headers, err = parseHeaders(f.headers); err != nil {
		return nil, err
	}
	for _, h := range p.headers {
		if strings.Contains(h.Name, ":") {
			a.Warn(fmt.Sprintf("the header is named %q; if its name ends at the colon, write = there", h.Name))
		}
		if !utf8.ValidString(h.Name) || !utf8.Valid(h.Value) {
			return nil, fmt.Errorf("header %q is not UTF-8", h.Name)
		}
	}
	if f.timestamp != "" {
		if p.timestamp, err = a.ParseTime("timestamp", f.timestamp); err != nil {
			return nil, err
		}
		if ms := p.timestamp.UnixMilli(); ms < 0 || ms > recordjson.MaxTimestamp {
			return nil, fmt.Errorf("invalid --timestamp %q: out of range", f.timestamp)
		}
	}
	if p.flags.compression, err = units.ParseEnum(f.compression, "zstd", "none", "gzip"); err != nil {
		return nil, fmt.Errorf("--compression: %w", err)
	}
	p.keyPrefix = cmp.Or(f.idempotencyKey, core.NewIdempotencyKey())
	if err := topology.CheckName("idempotency key", p.keyPrefix); err != nil {
		return nil, err
	}
	if len(p.keyPrefix) > 240 {
		return nil, fmt.Errorf("--idempotency-key is %d bytes long; the limit is 240", len(p.keyPrefix))
	}
	return p, nil
}

func (p *producer) summary() string {
	text := fmt.Sprintf("%s stored in %s", command.Count(p.stored.Load(), "record"), p.topic)
	if p.duplicates > 0 {
		text += fmt.Sprintf(", %s of them previously under the same idempotency key", command.Thousands(p.duplicates))
	}
	return text + "."
}

// run sends all input. When ctx ends, it stops reading and sends what it has read.
func (p *producer) run(ctx context.Context, files []string) error {
	if len(files) == 0 {
		files = []string{"-"}
		p.interactive = p.Terminal(p.In)
	}
	if p.interactive {
		p.Notef("Enter one record per line; press Ctrl-D to finish.")
	}
	readCtx, stopReading := context.WithCancel(ctx)
	defer stopReading()
	lines := make(chan []inputRecord, 16)
	in := &input{p: p, out: lines, left: cmp.Or(p.flags.number, math.MaxInt64)}
	done := make(chan error, 1)
	go func() { done <- in.read(readCtx, files) }()

	// A read of stdin cannot be canceled, so after a signal the reader may last until the process
	// exits.
	stopProgress := p.progress()
	defer stopProgress()
	if p.flags.conditional {
		return p.sendConditional(ctx, lines, done)
	}
	if err := p.sendAll(ctx, lines); err != nil || ctx.Err() != nil {
		return err
	}
	return <-done
}

// sendAll chooses between the library and HTTP requests. The library's sequence numbers deduplicate
// only within one run, and it always retries, so --idempotency-key and --retry-for 0s need
// requests. So does --delay, which the broker then checks against the topic's retention.
func (p *producer) sendAll(ctx context.Context, lines <-chan []inputRecord) error {
	if p.flags.idempotencyKey != "" || p.flags.retryFor == 0 || p.hasSchemas() || p.flags.delay > 0 {
		return p.sendRequests(ctx, lines)
	}
	if p.flags.partition > 0 { // the library would create a missing topic before it checks the partition
		if _, _, err := p.client.Topic(ctx, p.topic); apiclient.StatusOf(err) == http.StatusNotFound {
			return p.sendRequests(ctx, lines)
		}
	}
	return p.stream(ctx, lines)
}

// sendRequests sends one batch at a time, which keeps each key in order across retries.
func (p *producer) sendRequests(ctx context.Context, lines <-chan []inputRecord) error {
	b := &batch{p: p}
	for more := true; more; {
		more = b.fill(ctx, lines)
		if err := p.send(ctx, b); err != nil {
			return err
		}
	}
	return nil
}

// hasSchemas reports whether the broker converts the records, which excludes the library's batches.
func (p *producer) hasSchemas() bool { return p.flags.schemas != apiclient.SchemaChoice{} }

func (p *producer) wantsReceipts() bool { return p.flags.receipts || p.flags.json }

// receiptOutput makes a closed stdout an error. Other commands exit quietly then, but produce would
// leave input unsent.
type receiptOutput struct{ io.Writer }

func (o receiptOutput) Write(b []byte) (int, error) {
	n, err := o.Writer.Write(b)
	if err != nil {
		err = fmt.Errorf("cannot print receipts; the remaining input was not sent: %v", err) // not %w, which would expose EPIPE
	}
	return n, err
}

func (p *producer) printReceipt(r apiclient.Receipt) error {
	if p.flags.json {
		id := topology.NewJobID(r.Topic, topology.Partition(r.Partition), topology.Offset(r.Offset), r.Timestamp)
		return json.NewEncoder(p.out).Encode(struct {
			apiclient.Receipt
			ID string `json:"id"`
		}{r, id.String()})
	}
	_, err := fmt.Fprintf(p.out, "%s partition %d offset %d\n", r.Topic, r.Partition, r.Offset)
	return err
}

// progress shows a status line on a terminal, updated every second until stop is called.
func (p *producer) progress() (stop func()) {
	if !p.Terminal(p.Err) || p.interactive {
		return func() {}
	}
	var rate command.Progress
	stopTicks := command.Every(time.Second, func(elapsed time.Duration) {
		p.Status(fmt.Sprintf("%d s  %s", elapsed/time.Second, rate.Text("stored", p.stored.Load())))
	})
	return func() { stopTicks(); p.Status("") }
}

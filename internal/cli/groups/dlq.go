package groups

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/deadletter"
	"github.com/skeinmq/skein/internal/core/topology"
)

// deadLetter is a record of the dead-letter topic, with the location of its original.
type deadLetter struct {
	Partition  int             `json:"partition"`
	Offset     int64           `json:"offset"`
	Timestamp  int64           `json:"timestamp"`
	Origin     letterOrigin    `json:"origin"`
	Deliveries int             `json:"deliveries"`
	Reason     string          `json:"reason"`
	Key        apiclient.Value `json:"key"`
	Value      apiclient.Value `json:"value,omitempty"` // with --values, as is Text
	Text       bool            `json:"text,omitempty"`
	SentBack   bool            `json:"sentBack"` // also if it was discarded
	Discarded  bool            `json:"discarded,omitempty"`

	record  apiclient.Record
	topicID string // of the source topic
	omitted bool   // the record was too large to copy
}

type letterOrigin struct {
	Topic     string `json:"topic"`
	Partition int    `json:"partition"`
	Offset    int64  `json:"offset"`
}

func (l *deadLetter) id() string {
	return strconv.Itoa(l.Partition) + ":" + strconv.FormatInt(l.Offset, 10)
}

func (o letterOrigin) String() string { return fmt.Sprintf("%s/%d@%d", o.Topic, o.Partition, o.Offset) }

func (a commands) groupsDLQCommand() *cobra.Command {
	d := dlq{topicIDs: map[string]string{}}
	c := &cobra.Command{
		Use: "dlq GROUP", Short: "List or redeliver a group's dead letters",
		Long: `List a group's dead letters: records that reached its delivery limit. Each is
identified by its PARTITION:OFFSET in the dead-letter topic.

--redeliver delivers the original record to the group again and resets its
delivery count. It leaves a marker in the dead-letter topic, so repeating the
command skips that letter. If the original record no longer exists, --produce
appends a copy to the source topic, where every group will receive it.

For a queue, 'broker queues dead' also groups letters by error and discards them.`,
		Example: `  broker groups dlq billing
  broker groups dlq billing --values --decode
  broker groups dlq billing --json | jq -r '.[] | select(.sentBack | not) | .reason'
  broker groups dlq billing --redeliver --offset 3:17 --offset 4:2
  broker groups dlq billing --redeliver --all --produce`,
		Args: cobra.ExactArgs(1),
		RunE: func(c *cobra.Command, args []string) error {
			d.group = args[0]
			switch {
			case d.redeliver && !d.all && len(d.offsets) == 0:
				return command.Usagef(c, "--redeliver requires --all or --offset")
			case d.all && len(d.offsets) > 0:
				return command.Usagef(c, "--all and --offset are mutually exclusive")
			case !d.redeliver && (d.all || len(d.offsets) > 0 || d.produce):
				return command.Usagef(c, "--all, --offset and --produce require --redeliver")
			case d.redeliver && d.values:
				return command.Usagef(c, "--values and --redeliver are mutually exclusive")
			case d.redeliver && d.decode: // --produce must copy the stored bytes
				return command.Usagef(c, "--decode and --redeliver are mutually exclusive")
			}
			if err := d.parseOffsets(); err != nil {
				return command.Usage(c, err)
			}
			client, err := a.conn.Client(c)
			if err != nil {
				return err
			}
			d.client = client
			ctx := c.Context()
			letters, err := d.letters(ctx)
			if err != nil {
				return err
			}
			defer a.warnOtherLetters(ctx, d)
			if d.redeliver {
				return a.redeliver(ctx, &d, letters)
			}
			return a.printLetters(&d, letters)
		},
	}
	f := c.Flags()
	f.StringVarP(&d.topic, "topic", "t", "", "dead-letter topic (default: the group's setting)")
	f.BoolVar(&d.redeliver, "redeliver", false, "redeliver dead letters to the group")
	f.StringArrayVar(&d.offsets, "offset", nil, "`PARTITION:OFFSET` of a dead letter to redeliver; may be repeated")
	f.BoolVar(&d.all, "all", false, "select all dead letters not yet redelivered")
	f.BoolVar(&d.produce, "produce", false, "produce a copy if the original record no longer exists")
	f.BoolVar(&d.values, "values", false, "also print the value of each letter")
	f.BoolVar(&d.decode, "decode", false, "print keys and values that have a schema as JSON")
	f.BoolVar(&d.asJSON, "json", false, "print JSON, including redelivered letters")
	return c
}

// warnOtherLetters reports the group's dead letters that are not in the listed topic.
func (a commands) warnOtherLetters(ctx context.Context, d dlq) {
	group, _, err := d.client.Group(ctx, d.group)
	if apiclient.StatusOf(err) == 404 { // not an error, because dead letters outlive their group
		a.Notef("Warning: no group or queue is named %s; see 'broker groups list'.", d.group)
	} else if err != nil {
		a.Notef("Warning: could not check for unwritten dead letters: %v", err)
	}
	a.warnStuckLetters(group)
	if d.topic == topology.DeadLetterCycleTopic {
		return
	}
	d.topic = topology.DeadLetterCycleTopic
	if letters, err := d.letters(ctx); err != nil {
		a.Notef("Warning: could not check topic %s: %v", d.topic, err)
	} else if slices.ContainsFunc(letters, func(l deadLetter) bool { return !l.SentBack }) {
		a.Notef("Warning: some dead letters were diverted to break a cycle; list them with --topic %s.", d.topic)
	}
}

// dlq is one run of "groups dlq".
type dlq struct {
	client    *apiclient.Client
	group     string
	topic     string
	offsets   []string
	wanted    map[string]bool   // the letters that --offset names, by id
	topicIDs  map[string]string // of source topics, by name
	redeliver bool
	all       bool
	produce   bool
	values    bool
	decode    bool
	asJSON    bool
}

func (d *dlq) parseOffsets() error {
	d.wanted = map[string]bool{}
	for _, text := range d.offsets {
		p, o, ok := strings.Cut(text, ":")
		partition, err := strconv.ParseUint(p, 10, 31)
		offset, err2 := strconv.ParseUint(o, 10, 63)
		if !ok || err != nil || err2 != nil {
			return fmt.Errorf("invalid --offset %q: must be PARTITION:OFFSET, as in the LETTER column", text)
		}
		d.wanted[fmt.Sprintf("%d:%d", partition, offset)] = true
	}
	return nil
}

// letters returns the group's dead letters, in partition order.
func (d *dlq) letters(ctx context.Context) ([]deadLetter, error) {
	if d.topic == "" {
		settings, _, err := d.client.GroupSettings(ctx, d.group)
		if err != nil {
			return nil, command.Explain(err, "group "+d.group)
		}
		if d.topic = settings.DeadLetterTopic; d.topic == "" {
			return nil, fmt.Errorf("queue %s has no dead-letter topic, and drops its dead records", d.group)
		}
	}
	topic, _, err := d.client.Topic(ctx, d.topic)
	if apiclient.StatusOf(err) == 404 {
		return nil, nil // the topic is created with the first dead letter
	}
	if err != nil {
		return nil, command.Explain(err, "topic "+d.topic)
	}
	var all []deadLetter
	for p := range topic.Partitions {
		list, err := d.readPartition(ctx, p)
		if err != nil {
			return nil, command.Explain(err, "topic "+d.topic)
		}
		all = append(all, list...)
	}
	return all, nil
}

// readPartition reads one partition of the dead-letter topic up to its current end.
func (d *dlq) readPartition(ctx context.Context, p int) ([]deadLetter, error) {
	var list []deadLetter
	markers := map[int64]marker{} // by the offsets of their letters
	end, err := d.end(ctx, p)
	if err != nil {
		return nil, err
	}
	request := apiclient.RecordsRequest{Topic: d.topic, Partition: p, Wait: replicationWait, Decode: d.decode}
	for next := int64(0); next < end; {
		page, err := d.client.Records(ctx, request)
		if err != nil {
			return nil, err
		}
		if page.Next == next {
			return nil, fmt.Errorf("the broker is still replicating partition %d; try again", p)
		}
		next = page.Next
		for i := range page.Records {
			l, m := d.parse(p, &page.Records[i])
			if m != nil {
				markers[m.letter] = *m
			} else if l != nil {
				list = append(list, *l)
			}
		}
		request.From = &page.Next
	}
	for i := range list {
		m, isMarked := markers[list[i].Offset]
		list[i].SentBack = isMarked
		list[i].Discarded = m.discarded
	}
	return list, nil
}

// replicationWait is how long the contacted broker may take to catch up with the leader.
const replicationWait = 3 * time.Second

// end returns a partition's end offset according to its leader. A follower may lag, so a recent
// marker would be missed.
func (d *dlq) end(ctx context.Context, p int) (int64, error) {
	beyond := int64(1) << 62 // only the leader rejects an offset as out of range
	_, err := d.client.Records(ctx, apiclient.RecordsRequest{Topic: d.topic, Partition: p, From: &beyond})
	if rejected, ok := errors.AsType[*apiclient.Error](err); ok && rejected.HighWatermark != nil {
		return int64(*rejected.HighWatermark), nil
	}
	if err == nil {
		err = fmt.Errorf("cannot find the end of partition %d: a read at offset %d unexpectedly succeeded", p, beyond)
	}
	return 0, err
}

// marker is a record that says that a letter was redelivered or discarded.
type marker struct {
	letter    int64
	discarded bool
}

// parse returns the group's dead letter or marker in r, if it is either.
func (d *dlq) parse(p int, r *apiclient.Record) (*deadLetter, *marker) {
	h := map[string]string{}
	for _, header := range r.Headers {
		if b, err := header.Value.Bytes(); err == nil && strings.HasPrefix(header.Key, deadletter.HeaderPrefix) {
			h[header.Key] = string(b)
		}
	}
	if h[deadletter.HeaderGroup] != d.group {
		return nil, nil
	}
	if v, ok := h[deadletter.HeaderSentBack]; ok {
		n, err := strconv.ParseInt(v, 10, 64)
		if err != nil || n < 0 {
			return nil, nil
		}
		return nil, &marker{letter: n, discarded: h[deadletter.HeaderDiscarded] != ""}
	}
	l := &deadLetter{Partition: p, Offset: r.Offset, Timestamp: r.Timestamp, Reason: h[deadletter.HeaderReason], Key: r.Key, record: *r}
	l.Origin.Topic, l.topicID, l.omitted = h[deadletter.HeaderTopic], h[deadletter.HeaderTopicID], h[deadletter.HeaderOmitted] != ""
	var err1, err2 error
	l.Origin.Partition, err1 = strconv.Atoi(h[deadletter.HeaderPartition])
	l.Origin.Offset, err2 = strconv.ParseInt(h[deadletter.HeaderOffset], 10, 64)
	l.Deliveries, _ = strconv.Atoi(h[deadletter.HeaderDeliveries])
	if err1 != nil || err2 != nil {
		return nil, nil // not written by a broker
	}
	if d.values {
		l.Value = r.Value
		l.Text = r.Text
	}
	return l, nil
}

// describeResolved says that none of the letters is open any more.
func (d *dlq) describeResolved(letters []deadLetter) string {
	outcome := "redelivered"
	if slices.ContainsFunc(letters, func(l deadLetter) bool { return l.Discarded }) {
		outcome = "redelivered or discarded"
	}
	if len(letters) == 1 {
		return fmt.Sprintf("The only dead letter of group %s in topic %s has been %s.", d.group, d.topic, outcome)
	}
	return fmt.Sprintf("All %d dead letters of group %s in topic %s have been %s.", len(letters), d.group, d.topic, outcome)
}

func (a commands) printLetters(d *dlq, letters []deadLetter) error {
	if d.asJSON {
		return a.PrintJSON(append([]deadLetter{}, letters...)) // never null
	}
	headings := []string{"LETTER", "ORIGIN", ">DELIVERIES", "KEY", "REASON"}
	if d.values {
		headings = append(headings, "VALUE")
	}
	t := command.NewTable(headings...)
	open := 0
	for _, l := range letters {
		if l.SentBack {
			continue
		}
		open++
		row := []string{l.id(), l.Origin.String(), strconv.Itoa(l.Deliveries), cellText(l.Key.Bytes()), oneLine(l.Reason)}
		if d.values {
			row = append(row, cellText(l.record.Bytes()))
		}
		t.Row(row...)
	}
	switch {
	case len(letters) == 0:
		a.Notef("Group %s has no dead letters in topic %s.", d.group, d.topic)
	case open == 0:
		a.Notef("%s", d.describeResolved(letters))
	}
	if err := t.Write(a.Out); err != nil {
		return err
	}
	if open > 0 && a.Terminal(a.Err) {
		a.Notef("Redeliver them with 'broker groups dlq %s --redeliver --all', or select some with --offset.", d.group)
	}
	return nil
}

// cellText formats a decoded key or value.
func cellText(b []byte, err error) string {
	if err != nil || b == nil {
		return "-"
	}
	return oneLine(string(b))
}

// oneLine escapes control characters, which would break a table.
func oneLine(s string) string {
	q := strconv.Quote(s)
	return strings.ReplaceAll(q[1:len(q)-1], `\"`, `"`)
}

// redelivery is the result for one dead letter.
type redelivery struct {
	Letter string       `json:"letter"`
	Origin letterOrigin `json:"origin"`
	Result string       `json:"result"`
}

// Results of a redelivery. Scripts match on them in the JSON output.
const (
	resultSent      = "sent back"
	resultBefore    = "was sent back before"
	resultDiscarded = "was discarded"
	resultProduced  = "produced again"
	resultGone      = "gone: its record is not stored any more (--produce)"
)

func (a commands) redeliver(ctx context.Context, d *dlq, letters []deadLetter) error {
	unknown := maps.Clone(d.wanted)
	for i := range letters {
		delete(unknown, letters[i].id())
	}
	if len(unknown) > 0 {
		return fmt.Errorf("group %s has no dead letter in topic %s at %s; %w",
			d.group, d.topic, strings.Join(slices.Sorted(maps.Keys(unknown)), ", "), command.ErrNothingChanged)
	}
	var bulk *bulkResult
	if d.all && len(letters) > 0 {
		var err error
		if bulk, err = d.retryInBroker(ctx); err != nil {
			return fmt.Errorf("%w\nSome letters may have been redelivered; repeat the command to finish", command.Explain(err, "queue "+d.group))
		}
	}
	redeliverOne := d.redeliverOne
	if bulk != nil {
		redeliverOne = func(ctx context.Context, l *deadLetter) (string, error) { return bulk.resultOf(ctx, d, l) }
		if bulk.finished > 0 {
			defer a.Notef("%d of these jobs were acknowledged or canceled after they died, and do not run again.", bulk.finished)
		}
	}
	results := []redelivery{}
	gone := false
	var failed error
	for i := range letters {
		l := &letters[i]
		if !d.all && !d.wanted[l.id()] || d.all && l.SentBack {
			continue
		}
		result, err := redeliverOne(ctx, l)
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("dead letter %s: %w", l.id(), command.Explain(err, "group "+d.group)))
			if apiclient.StatusOf(err)/100 == 4 || errors.Is(err, errOmitted) || errors.Is(err, errUnverified) {
				continue // the other letters may still succeed
			}
			break
		}
		gone = gone || result == resultGone
		results = append(results, redelivery{l.id(), l.Origin, result})
	}
	var err error
	switch {
	case d.asJSON:
		err = a.PrintJSON(results)
	case len(results) == 0 && failed == nil && d.all:
		a.Notef("Group %s has no dead letters in topic %s left to redeliver.", d.group, d.topic)
	case len(results) > 0:
		t := command.NewTable("LETTER", "ORIGIN", "RESULT")
		for _, r := range results {
			t.Row(r.Letter, r.Origin.String(), r.Result)
		}
		err = t.Write(a.Out)
	}
	err = cmp.Or(err, failed)
	if err == nil && gone {
		err = errors.New("some original records no longer exist; use --produce to append copies to their topics")
	}
	return err
}

// originExists reports whether the source topic of l exists. In a topic that was deleted and
// recreated, the same offset holds an unrelated record.
func (d *dlq) originExists(ctx context.Context, l *deadLetter) (bool, error) {
	if l.topicID == "" {
		return true, nil // the letter has no such header
	}
	id, known := d.topicIDs[l.Origin.Topic]
	if !known {
		topic, _, err := d.client.Topic(ctx, l.Origin.Topic)
		if err != nil && apiclient.StatusOf(err) != 404 {
			return false, err
		}
		id = topic.ID.String()
		d.topicIDs[l.Origin.Topic] = id
	}
	return id == l.topicID, nil
}

// redeliverOne redelivers a letter and then marks it, so a crash in between duplicates it instead
// of losing it.
func (d *dlq) redeliverOne(ctx context.Context, l *deadLetter) (string, error) {
	if l.Discarded {
		return resultDiscarded, nil
	}
	if l.SentBack {
		return resultBefore, nil
	}
	exists, err := d.originExists(ctx, l)
	if err != nil {
		return "", err
	}
	if exists {
		err = d.client.Redeliver(ctx, d.group, topology.RedeliverRequest{
			Topic: l.Origin.Topic, Partition: topology.Partition(l.Origin.Partition), Offset: topology.Offset(l.Origin.Offset),
		})
	}
	if status := apiclient.StatusOf(err); !exists || status == 410 || status == 404 {
		return d.replaceGone(ctx, l)
	}
	if err != nil {
		return "", err
	}
	return resultSent, d.mark(ctx, l)
}

// replaceGone produces a copy of a letter whose original no longer exists, if that was requested.
func (d *dlq) replaceGone(ctx context.Context, l *deadLetter) (string, error) {
	if !d.produce {
		return resultGone, nil
	}
	if err := d.produceAgain(ctx, l); err != nil {
		return "", err
	}
	return resultProduced, d.mark(ctx, l)
}

// base64Value returns the JSON record format's encoding of arbitrary bytes.
func base64Value(b []byte) any {
	if b == nil {
		return nil
	}
	return map[string]string{"$base64": base64.StdEncoding.EncodeToString(b)}
}

var errOmitted = errors.New("the dead letter has no copy of the record, and the original no longer exists")

// produceAgain appends the record of a letter to its source topic, without the dead-letter headers.
func (d *dlq) produceAgain(ctx context.Context, l *deadLetter) error {
	if l.omitted {
		return errOmitted
	}
	key, err := l.record.Key.Bytes()
	if err != nil {
		return err
	}
	value, err := l.record.Bytes()
	if err != nil {
		return err
	}
	headers := [][2]any{}
	for _, h := range l.record.Headers {
		if strings.HasPrefix(h.Key, deadletter.HeaderPrefix) {
			continue
		}
		b, err := h.Value.Bytes()
		if err != nil {
			return err
		}
		headers = append(headers, [2]any{h.Key, base64Value(b)})
	}
	return d.store(ctx, l, "produce", apiclient.ProduceRequest{Topic: l.Origin.Topic}, map[string]any{"key": base64Value(key), "headers": headers, "value": base64Value(value)})
}

// mark writes the marker that records a letter's redelivery.
func (d *dlq) mark(ctx context.Context, l *deadLetter) error {
	return d.store(ctx, l, "mark", apiclient.ProduceRequest{Topic: d.topic, Partition: &l.Partition}, map[string]any{
		"headers": [][2]any{{deadletter.HeaderGroup, d.group}, {deadletter.HeaderSentBack, strconv.FormatInt(l.Offset, 10)}}, "value": nil,
	})
}

func (d *dlq) store(ctx context.Context, l *deadLetter, what string, r apiclient.ProduceRequest, record map[string]any) error {
	body, err := json.Marshal(record)
	if err != nil {
		return err
	}
	r.ContentType, r.Body = apiclient.TypeRecords, body
	// Hashing keeps a long topic name within the key limit. The timestamp tells recreated topics apart.
	r.IdempotencyKey = fmt.Sprintf("dlq-%s:%x:%s:%d", what, sha256.Sum256([]byte(d.topic)), l.id(), l.Timestamp)
	_, err = d.client.Produce(ctx, r)
	return err
}

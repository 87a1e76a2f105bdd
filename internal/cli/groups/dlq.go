package groups

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// dlq is one run of "groups dlq".
type dlq struct {
	commands
	client *apiclient.Client
	action core.DeadLetterAction

	redeliver, yes         bool
	values, decode, asJSON bool
}

func (a commands) groupsDLQCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "dlq GROUP", Short: "List, redeliver or discard a group's dead letters",
		Long: `List a group's dead letters: the records that it gave up on. Each is identified
by its PARTITION:OFFSET in the dead-letter topic.

--redeliver delivers the original record to the group again and resets its
delivery count. It leaves a marker in the dead-letter topic, so repeating the
command skips that letter. If the original record no longer exists, --produce
appends a copy to the source topic, where every group will receive it.

--discard leaves only the marker. It counts the letters and asks first.

For a queue, 'broker queues dead' also groups letters by error.`,
		Example: `  broker groups dlq billing
  broker groups dlq billing --values --decode
  broker groups dlq billing --json | jq -r '.[] | select(.sentBack | not) | .reason'
  broker groups dlq billing --redeliver --offset 3:17 --offset 4:2
  broker groups dlq billing --redeliver --all --produce
  broker groups dlq billing --discard --offset 3:17`,
		Args: cobra.ExactArgs(1),
	}
	d := &dlq{commands: a}
	f := c.Flags()
	f.StringVarP(&d.action.Topic, "topic", "t", "", "dead-letter topic (default: the group's setting)")
	f.BoolVar(&d.redeliver, "redeliver", false, "redeliver dead letters to the group")
	f.BoolVar(&d.action.Discard, "discard", false, "give up on dead letters")
	offsets := f.StringArray("offset", nil, "`PARTITION:OFFSET` of a dead letter to redeliver or discard; may be repeated")
	f.BoolVar(&d.action.All, "all", false, "select all dead letters not yet redelivered or discarded")
	f.BoolVar(&d.action.Produce, "produce", false, "produce a copy if the original record no longer exists")
	f.BoolVarP(&d.yes, "yes", "y", false, "do not ask for confirmation")
	f.BoolVar(&d.values, "values", false, "also print the value of each letter")
	f.BoolVar(&d.decode, "decode", false, "print keys and values that have a schema as JSON")
	f.BoolVar(&d.asJSON, "json", false, "print JSON, including redelivered and discarded letters")
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		d.client = client
		d.action.Queue = args[0]
		d.action.IsGroup = true
		err := d.readFlags(*offsets)
		if err != nil {
			return command.Usage(c, err)
		}
		defer d.warnOtherLetters(ctx)
		if d.redeliver || d.action.Discard {
			return d.resolve(ctx)
		}
		return d.print(ctx)
	})
	return c
}

// readFlags checks the flags, and selects the letters that --offset names.
func (d *dlq) readFlags(offsets []string) error {
	acts := d.redeliver || d.action.Discard
	selects := d.action.All || len(offsets) > 0
	flag := "--redeliver"
	if d.action.Discard {
		flag = "--discard"
	}
	switch {
	case d.redeliver && d.action.Discard:
		return errors.New("--redeliver and --discard are mutually exclusive")
	case acts && !selects:
		return fmt.Errorf("%s requires --all or --offset", flag)
	case d.action.All && len(offsets) > 0:
		return errors.New("--all and --offset are mutually exclusive")
	case selects && !acts:
		return errors.New("--all and --offset require --redeliver or --discard")
	case d.action.Produce && !d.redeliver:
		return errors.New("--produce requires --redeliver")
	case acts && d.values:
		return fmt.Errorf("--values and %s are mutually exclusive", flag)
	case acts && d.decode:
		return fmt.Errorf("--decode and %s are mutually exclusive", flag)
	}
	for _, text := range offsets {
		at, err := core.ParseLetterLocation(text)
		if err != nil {
			return fmt.Errorf("invalid --offset %q: must be PARTITION:OFFSET, as in the LETTER column", text)
		}
		d.action.Letters = append(d.action.Letters, at)
	}
	slices.SortFunc(d.action.Letters, core.LetterLocation.Compare)
	d.action.Letters = slices.Compact(d.action.Letters)
	return nil
}

// warnOtherLetters reports the group's dead letters that are not in the listed topic.
func (d *dlq) warnOtherLetters(ctx context.Context) {
	group, _, err := d.client.Group(ctx, d.action.Queue)
	if apiclient.StatusOf(err) == http.StatusNotFound { // not an error, because dead letters outlive their group
		d.Notef("Warning: no group or queue is named %s; see 'broker groups list'.", d.action.Queue)
	} else if err != nil {
		d.Notef("Warning: could not check for unwritten dead letters: %v", err)
	}
	d.warnStuckLetters(group)
	if d.action.Topic == topology.DeadLetterCycleTopic {
		return
	}
	cycles := core.DeadLetterQuery{Queue: d.action.Queue, IsGroup: true, Topic: topology.DeadLetterCycleTopic}
	counts, err := d.client.CountDeadLetters(ctx, cycles)
	if d.explain(err) != nil {
		d.Notef("Warning: could not check topic %s: %v", cycles.Topic, err)
	} else if counts.Total > 0 {
		d.Notef("Warning: some dead letters were diverted to break a cycle; list them with --topic %s.", cycles.Topic)
	}
}

// explain drops the error for an unknown group without letters, which warnOtherLetters reports.
func (d *dlq) explain(err error) error {
	rejected, isRejected := errors.AsType[*apiclient.Error](err)
	if isRejected && rejected.Reason == "unknown-group" {
		return nil
	}
	return command.Explain(err, "group "+d.action.Queue)
}

// checkTopic takes the result of a request for letters. The topic is empty if the group is unknown.
func (d *dlq) checkTopic(topic string, err error) error {
	if err == nil && topic == "" {
		return fmt.Errorf("queue %s has no dead-letter topic, and drops its dead records", d.action.Queue)
	}
	return d.explain(err)
}

// deadLetter is the JSON of a record in the dead-letter topic, with the location of its original.
type deadLetter struct {
	core.LetterLocation
	Timestamp  int64           `json:"timestamp"`
	Origin     letterOrigin    `json:"origin"`
	Deliveries int             `json:"deliveries"`
	Reason     string          `json:"reason"`
	Key        apiclient.Value `json:"key"`
	Value      apiclient.Value `json:"value,omitempty"` // with --values, as is Text
	Text       bool            `json:"text,omitempty"`
	SentBack   bool            `json:"sentBack"` // also if it was discarded
	Discarded  bool            `json:"discarded,omitempty"`
}

type letterOrigin struct {
	Topic     string             `json:"topic"`
	Partition topology.Partition `json:"partition"`
	Offset    topology.Offset    `json:"offset"`
}

func (o letterOrigin) String() string { return fmt.Sprintf("%s/%d@%d", o.Topic, o.Partition, o.Offset) }

func originOf(jobID string) letterOrigin {
	id, _ := topology.ParseJobID(jobID) // only a letter that a client wrote can have a malformed one
	return letterOrigin{id.Topic, id.Partition, id.Offset}
}

func (d *dlq) print(ctx context.Context) error {
	query := d.action.DeadLetterQuery
	query.WithClosed = d.asJSON
	list, err := d.client.DeadLetters(ctx, query, 0, !d.asJSON)
	err = d.checkTopic(list.Topic, err)
	if err != nil {
		return err
	}
	slices.SortFunc(list.Letters, func(a, b apiclient.DeadLetter) int { return a.Letter.Compare(b.Letter) })

	letters := []deadLetter{} // never null
	headings := []string{"LETTER", "ORIGIN", ">DELIVERIES", "KEY", "REASON"}
	if d.values {
		headings = append(headings, "VALUE")
	}
	table := command.NewTable(headings...)
	for _, l := range list.Letters {
		if d.decode || l.OmittedBytes > 0 {
			err := d.client.RereadLetter(ctx, list.Topic, &l, d.decode)
			if err != nil {
				return command.Explain(err, "topic "+list.Topic)
			}
		}
		letter := deadLetter{
			LetterLocation: l.Letter, Timestamp: l.DiedAt.UnixMilli(), Origin: originOf(l.ID), Deliveries: l.Deliveries,
			Reason: l.Error, Key: l.Key, SentBack: l.Closed != "", Discarded: l.Closed == core.LetterDiscarded,
		}
		row := []string{l.Letter.String(), letter.Origin.String(), strconv.Itoa(l.Deliveries), keyText(l.Key.Bytes()), oneLine(l.Error)}
		if d.values {
			letter.Value = l.Value
			letter.Text = l.Text
			row = append(row, cellText(l.Bytes()))
		}
		letters = append(letters, letter)
		table.Row(row...)
	}
	if d.asJSON {
		return d.PrintJSON(letters)
	}
	if len(letters) == 0 && list.Topic != "" {
		d.noteNoLetters(ctx, query)
	}
	if len(letters) > 0 && d.Terminal(d.Err) {
		defer d.Notef("Redeliver them with 'broker groups dlq %s --redeliver --all', or select some with --offset.", query.Queue)
	}
	return table.Write(d.Out)
}

// noteNoLetters says why a list of open letters is empty.
func (d *dlq) noteNoLetters(ctx context.Context, query core.DeadLetterQuery) {
	query.WithClosed = true
	counts, err := d.client.CountDeadLetters(ctx, query)
	outcome := "redelivered"
	if counts.Discarded > 0 {
		outcome = "redelivered or discarded"
	}
	switch closed := counts.Retried + counts.Discarded; {
	case err != nil:
		d.Notef("Group %s has no open dead letters.", query.Queue)
	case closed == 0:
		d.Notef("Group %s has no dead letters in topic %s.", query.Queue, counts.Topic)
	case closed == 1:
		d.Notef("The only dead letter of group %s in topic %s has been %s.", query.Queue, counts.Topic, outcome)
	default:
		d.Notef("All %d dead letters of group %s in topic %s have been %s.", closed, query.Queue, counts.Topic, outcome)
	}
}

// cellText formats a decoded key or value.
func cellText(b []byte, err error) string {
	if err != nil || b == nil {
		return "-"
	}
	return oneLine(string(b))
}

// keyText quotes a key whose spaces a table would hide.
func keyText(key []byte, err error) string {
	text := cellText(key, err)
	if text == "" || strings.Trim(text, " ") != text {
		return `"` + text + `"`
	}
	return text
}

// oneLine escapes control characters, which would break a table.
func oneLine(s string) string {
	q := strconv.Quote(s)
	return strings.ReplaceAll(q[1:len(q)-1], `\"`, `"`)
}

package groups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
)

// letterResult is the result for one dead letter.
type letterResult struct {
	Letter string       `json:"letter"`
	Origin letterOrigin `json:"origin"`
	Result string       `json:"result"`
}

// Scripts match on these results in the JSON output.
const resultGone = "gone: its record is not stored any more (--produce)"

var (
	resultsNow = map[core.LetterOutcome]string{
		core.LetterRetried: "sent back", core.LetterFinished: "sent back", core.LetterProduced: "produced again", core.LetterDiscarded: "discarded",
	}
	resultsBefore = map[core.LetterOutcome]string{core.LetterRetried: "was sent back before", core.LetterDiscarded: "was discarded"}
)

// resolve redelivers or discards the selected letters.
func (d *dlq) resolve(ctx context.Context) error {
	_, err := d.namedLetters(ctx)
	if err != nil {
		return fmt.Errorf("%w; %w", err, command.ErrNothingChanged)
	}
	// The cursor of the dry run excludes the records that fail again, and makes a request safe to repeat.
	preview := d.action
	preview.DryRun = true
	plan, err := d.client.ResolveDeadLetters(ctx, preview, nil)
	err = d.checkTopic(plan.Topic, err)
	if err == nil && plan.Discarded > 0 {
		question := fmt.Sprintf("This discards %s of group %s. Continue?", command.Count(plan.Discarded, "dead letter"), d.action.Queue)
		err = d.Confirm(ctx, d.yes, question)
	}
	if err != nil {
		return err
	}
	var done apiclient.DeadLetterResult
	if plan.Matched > 0 {
		d.action.After = plan.Start
		done, err = d.client.ResolveDeadLetters(ctx, d.action, nil)
	}
	if err != nil {
		err = fmt.Errorf("%w\nRepeat the command to finish; that loses no record", command.Explain(err, "group "+d.action.Queue))
	}
	if done.Undercounted {
		defer d.Notef("A response was lost, so further letters may have been closed.")
	}
	if done.Finished > 0 {
		defer d.Notef("%d of these jobs were acknowledged, canceled or replaced after they died, and do not run again.", done.Finished)
	}
	results, failures := d.results(ctx, &done)
	err = errors.Join(failures, err)
	isIdle := len(results) == 0 && err == nil
	switch {
	case d.asJSON:
		return cmp.Or(d.PrintJSON(results), err)
	case isIdle && plan.Topic != "" && d.action.Discard:
		d.Notef("Group %s has no dead letters in topic %s left to discard.", d.action.Queue, plan.Topic)
	case isIdle && plan.Topic != "":
		d.Notef("Group %s has no dead letters in topic %s left to redeliver.", d.action.Queue, plan.Topic)
	case len(results) > 0:
		table := command.NewTable("LETTER", "ORIGIN", "RESULT")
		for _, r := range results {
			table.Row(r.Letter, r.Origin.String(), r.Result)
		}
		return cmp.Or(table.Write(d.Out), err)
	}
	return err
}

// namedLetters returns the letters that --offset names. It fails if one does not exist.
func (d *dlq) namedLetters(ctx context.Context) ([]apiclient.DeadLetter, error) {
	if d.action.All {
		return nil, nil
	}
	query := d.action.DeadLetterQuery
	query.After = ""
	query.WithClosed = true
	list, err := d.client.DeadLetters(ctx, query, 0, false)
	if err != nil {
		return nil, command.Explain(err, "group "+query.Queue)
	}
	err = d.checkTopic(list.Topic, nil)
	if err != nil {
		return nil, err
	}
	var unknown []string
	for _, at := range query.Letters {
		if !slices.ContainsFunc(list.Letters, func(l apiclient.DeadLetter) bool { return l.Letter == at }) {
			unknown = append(unknown, at.String())
		}
	}
	if len(unknown) > 0 {
		return nil, fmt.Errorf("group %s has no dead letter in topic %s at %s", query.Queue, list.Topic, strings.Join(unknown, ", "))
	}
	return list.Letters, nil
}

// results returns the results by partition and offset. The error explains the letters that stay open.
func (d *dlq) results(ctx context.Context, done *apiclient.DeadLetterResult) ([]letterResult, error) {
	byLetter := map[core.LetterLocation]letterResult{}
	set := func(at core.LetterLocation, jobID, result string) {
		byLetter[at] = letterResult{at.String(), originOf(jobID), result}
	}
	named, failures := d.namedLetters(ctx) // only now, since another caller may just have closed some
	for _, l := range named {
		if l.Closed != "" {
			set(l.Letter, l.ID, resultsBefore[l.Closed])
		}
	}
	for _, l := range done.ClosedLetters {
		set(l.Letter, l.ID, resultsNow[l.Outcome])
	}
	var gone error
	for _, l := range done.SkippedLetters {
		cause := l.Reason.Explain()
		isGone := l.Reason == core.SkipGone || l.Reason == core.SkipNoCopy
		switch {
		case isGone && !d.action.Produce:
			set(l.Letter, l.ID, resultGone)
			gone = errors.New("some original records no longer exist, or the group does not; use --produce to append copies to their topics")
			continue
		case l.Reason == core.SkipGone:
			cause = "the record no longer exists, and you may not write a copy to its topic"
		case l.Reason == core.SkipUnverified:
			cause += "; if you trust it, select it with --offset"
		}
		failures = errors.Join(failures, fmt.Errorf("dead letter %s: %s", l.Letter, cause))
	}
	results := []letterResult{} // never null
	for _, at := range slices.SortedFunc(maps.Keys(byLetter), core.LetterLocation.Compare) {
		results = append(results, byLetter[at])
	}
	return results, errors.Join(failures, gone)
}

package jobs

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// cellWidth is how many characters of a value or an error a table shows.
	cellWidth = 48
	// valueWidth is how many characters of a value "broker jobs get" shows.
	valueWidth = 2000
)

var meanings = map[topology.QueueState]string{
	topology.StateReady:    "a worker can take it",
	topology.StateLeased:   "a worker is running it",
	topology.StateWaiting:  "for its delay or a retry",
	topology.StateHeld:     "a transaction is acknowledging it",
	topology.StateBlocked:  "behind an earlier job of its key",
	topology.StateAcked:    "it has succeeded",
	topology.StateCanceled: "it will not run",
	topology.StateReplaced: "by a later job of its key",
	topology.StateDead:     "given up",
	topology.StateSettled:  "finished or skipped; the queue does not know which",
}

// table has a column for the last delivery only in the lists that are about it.
func (a commands) table(jobs []topology.Job, state topology.QueueState, discarded map[string]bool) *command.Table {
	columns := []string{"ID", "STATE", ">DELIVERIES", "DUE", "WORKER", "VALUE", "ERROR"}
	if state.IsRunning() || state.IsFinished() || state == topology.StateRecent || state == topology.StateAll {
		columns = append(columns, "LAST RUN")
	}
	t := command.NewTable(columns...)
	for i := range jobs {
		job := &jobs[i]
		deliveries, due := "-", "-"
		if job.HasDeliveries() {
			deliveries = strconv.Itoa(job.Deliveries)
		}
		if !job.State.IsFinished() {
			due = a.relative(dueTime(job))
		}
		value := "(too large to list)"
		if record, _ := apiclient.JobRecord(job); record != nil {
			value = shorten(valueText(record), cellWidth)
		}
		label := string(job.State)
		if discarded[job.ID] {
			label += " (discarded)"
		}
		firstLine, _, _ := strings.Cut(job.Reason, "\n")
		cells := []string{
			job.ID, label, deliveries, due, cmp.Or(command.EscapeControls(job.Worker), "-"), value,
			shorten(command.EscapeControls(firstLine), cellWidth), a.lastRun(job),
		}
		t.Row(cells[:len(columns)]...)
	}
	return t
}

func (a commands) lastRun(job *topology.Job) string {
	switch {
	case job.HasRunTime():
		return fmt.Sprintf("ended %s, took %s", a.relative(job.EndedAt), job.RunTime())
	case !job.EndedAt.IsZero():
		return "ended " + a.relative(job.EndedAt)
	case !job.StartedAt.IsZero():
		return "started " + a.relative(job.StartedAt)
	}
	return "-"
}

// dueTime returns when a job becomes due, or became so.
func dueTime(job *topology.Job) time.Time {
	if job.State == topology.StateWaiting {
		return job.Due
	}
	return job.Since
}

func (a commands) relative(t time.Time) string {
	until := t.Sub(a.Now()).Round(time.Second)
	if until > 0 {
		return "in " + command.FormatDuration(until)
	}
	return command.FormatDuration(-until) + " ago"
}

// describe returns the text of "broker jobs get".
func (a commands) describe(queue string, job *topology.Job, cause diagnosis) string {
	var fields [][2]string
	add := func(name, value string) {
		if value != "" {
			fields = append(fields, [2]string{name, value})
		}
	}
	addTime := func(name string, t time.Time) {
		if !t.IsZero() {
			add(name, fmt.Sprintf("%s (%s)", command.FormatTime(t), a.relative(t)))
		}
	}
	if letter := cause.letter; letter != nil && job.Reason == "" { // only the letter has the error
		job.Reason = letter.Error
		job.Failure = letter.Failure
		job.Deliveries = letter.Deliveries
		job.EndedAt = letter.DiedAt
	}

	add("Job", job.ID)
	add("Queue", command.EscapeControls(queue))
	add("State", fmt.Sprintf("%s (%s)", job.State, meanings[job.State]))
	add("Note", command.EscapeControls(cause.note))
	if job.HasDeliveries() {
		add("Deliveries", strconv.Itoa(job.Deliveries))
	}
	if !job.State.IsFinished() {
		addTime("Due", dueTime(job))
	}
	if job.State == topology.StateDead {
		addTime("Died", job.EndedAt)
	} else {
		addTime("Ended", job.EndedAt)
	}
	addTime("Started", job.StartedAt)
	if job.HasRunTime() {
		add("Took", job.RunTime().String())
	}
	add("Worker", command.EscapeControls(job.Worker))
	if job.State == topology.StateLeased {
		addTime("Lease ends", job.Due)
	}
	if job.Successors > 0 {
		add("Blocks", fmt.Sprintf("up to %s of its key", units.Count(job.Successors, "later job")))
	}
	if record, _ := apiclient.JobRecord(job); record != nil {
		addTime("Produced", time.UnixMilli(record.Timestamp))
		if string(record.Key) != "null" {
			add("Key", command.EscapeControls(string(record.Key)))
		}
		for _, h := range record.Headers {
			add("Header", command.EscapeControls(h.Key+": "+string(h.Value)))
		}
		value := valueText(record)
		if utf8.RuneCountInString(value) > valueWidth {
			value = shorten(value, valueWidth) + " (--json prints all of it)"
		}
		add("Value", value)
	}

	failure := cmp.Or(job.Failure, new(topology.Failure))
	add("Failed on", command.EscapeControls(failure.Worker))
	add("Failed at", command.EscapeControls(failure.Location))
	return command.Fields(fields...).String() + section("Last error", job.Reason) + section("Trace", failure.Trace)
}

// section returns indented text under a title, or nothing if there is no text.
func section(title, text string) string {
	if text == "" {
		return ""
	}
	lines := []string{title + ":"}
	for line := range strings.Lines(text) {
		line = strings.ReplaceAll(strings.TrimRight(line, "\r\n"), "\t", "    ")
		lines = append(lines, "  "+command.EscapeControls(line))
	}
	return strings.Join(lines, "\n") + "\n"
}

// valueText returns a record's value on one line, and bytes that are no text as their JSON form.
func valueText(record *apiclient.Record) string {
	value, err := record.Bytes()
	if err != nil || value == nil || !utf8.Valid(value) {
		value = record.Value
	}
	return command.EscapeControls(string(value))
}

func shorten(text string, width int) string {
	if runes := []rune(text); len(runes) > width {
		return string(runes[:width-3]) + "..."
	}
	return text
}

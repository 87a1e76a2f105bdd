package jobs

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/apiclient"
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
	topology.StateReady:    "due, and waiting for a worker",
	topology.StateLeased:   "running",
	topology.StateWaiting:  "not due yet",
	topology.StateHeld:     "a transaction is acknowledging it",
	topology.StateBlocked:  "behind an earlier job of its key",
	topology.StateAcked:    "done",
	topology.StateCanceled: "it will not run",
	topology.StateDead:     "given up",
	topology.StateSettled:  "finished or skipped; the queue does not know which",
}

func (a commands) table(jobs []topology.Job) *command.Table {
	t := command.NewTable("ID", "STATE", ">DELIVERIES", "DUE", "WORKER", "VALUE", "ERROR")
	for i := range jobs {
		job := &jobs[i]
		deliveries, due := "-", "-"
		if !job.State.IsFinished() {
			deliveries = strconv.Itoa(job.Deliveries)
			due = a.relative(dueTime(job))
		}
		value := "(too large to list)"
		if record, _ := apiclient.JobRecord(job); record != nil {
			value = shorten(valueText(record), cellWidth)
		}
		firstLine, _, _ := strings.Cut(job.Reason, "\n")
		t.Row(job.ID, string(job.State), deliveries, due, cmp.Or(printable(job.Worker), "-"), value, shorten(printable(firstLine), cellWidth))
	}
	return t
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
		add(name, fmt.Sprintf("%s (%s)", command.FormatTime(t), a.relative(t)))
	}

	add("Job", job.ID)
	add("Queue", printable(queue))
	add("State", fmt.Sprintf("%s (%s)", job.State, meanings[job.State]))
	add("Note", printable(cause.note))
	reason := job.Reason
	if letter := cause.letter; letter != nil {
		reason = letter.Error
		add("Deliveries", strconv.Itoa(letter.Deliveries))
		addTime("Died", letter.DiedAt)
	}
	if !job.State.IsFinished() {
		add("Deliveries", strconv.Itoa(job.Deliveries))
		addTime("Due", dueTime(job))
	}
	add("Worker", printable(job.Worker))
	if job.State == topology.StateLeased {
		addTime("Lease ends", job.Due)
	}
	if job.Successors > 0 {
		add("Blocks", fmt.Sprintf("up to %d later jobs of its key", job.Successors))
	}
	if record, _ := apiclient.JobRecord(job); record != nil {
		addTime("Produced", time.UnixMilli(record.Timestamp))
		if string(record.Key) != "null" {
			add("Key", printable(string(record.Key)))
		}
		for _, h := range record.Headers {
			add("Header", printable(h.Key+": "+string(h.Value)))
		}
		value := valueText(record)
		if utf8.RuneCountInString(value) > valueWidth {
			value = shorten(value, valueWidth) + " (--json prints all of it)"
		}
		add("Value", value)
	}

	text := command.Fields(fields...).String()
	if reason != "" {
		text += "Last error:\n"
		for line := range strings.Lines(reason) {
			text += "  " + printable(strings.TrimRight(line, "\r\n")) + "\n"
		}
	}
	return text
}

// valueText returns a record's value on one line, and bytes that are no text as their JSON form.
func valueText(record *apiclient.Record) string {
	value, err := record.Bytes()
	if err != nil || value == nil || !utf8.Valid(value) {
		value = record.Value
	}
	return printable(string(value))
}

// printable escapes the characters that a terminal would interpret.
func printable(text string) string {
	var b strings.Builder
	for _, r := range text {
		if unicode.IsPrint(r) {
			b.WriteRune(r)
		} else {
			b.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return b.String()
}

func shorten(text string, width int) string {
	if runes := []rune(text); len(runes) > width {
		return string(runes[:width-3]) + "..."
	}
	return text
}

// Package timing computes the ticks of a schedule, from an interval or a cron expression.
package timing

import (
	"cmp"
	"strings"
	"time"
	"unicode"

	"github.com/skeinmq/skein/internal/core"
)

// Limits of an interval.
const (
	MinEvery = time.Second
	MaxEvery = 3650 * 24 * time.Hour
)

// Timing is a parsed core.ScheduleTiming. All its times are in Unix ms, and 0 means never.
type Timing struct {
	every int64     // ms
	cron  *cronSpec // nil for an interval
}

// Normalize returns t in the spelling that is stored. It fails with topology.ErrInvalid if t is
// invalid or has no tick after now.
func Normalize(t core.ScheduleTiming, now time.Time) (core.ScheduleTiming, error) {
	t.Cron = strings.Join(strings.Fields(unquote(t.Cron)), " ")
	t.TimeZone = unquote(t.TimeZone)
	if t.Cron != "" {
		t.TimeZone = zones().canonical(cmp.Or(t.TimeZone, "UTC"))
	}
	parsed, err := Parse(t)
	if err != nil {
		return t, err
	}
	if parsed.First(now.UnixMilli()) == 0 {
		return t, core.Invalid("cron %q: it never fires, because no such date and time exists", t.Cron)
	}
	return t, nil
}

// unquote removes the spaces and quotes that copying, or a shell that keeps quotes, has left around text.
func unquote(text string) string {
	return strings.TrimFunc(text, func(r rune) bool {
		return unicode.In(r, unicode.White_Space, unicode.Quotation_Mark, unicode.Cf) || r == '`'
	})
}

// Parse parses a result of Normalize.
func Parse(t core.ScheduleTiming) (Timing, error) {
	every := time.Duration(t.Every)
	switch {
	case t.Cron == "" && every == 0:
		return Timing{}, core.Invalid(`schedule: set every, such as "5m", or cron, such as "0 3 * * *"`)
	case t.Cron != "" && every != 0:
		return Timing{}, core.Invalid("schedule: set either every or cron, not both")
	case t.Cron != "":
		spec, err := parseCron(t.Cron, t.TimeZone)
		return Timing{cron: spec}, err
	case t.TimeZone != "":
		return Timing{}, core.Invalid("timeZone: only cron has one; every counts elapsed time")
	case every < MinEvery || every > MaxEvery || every%time.Millisecond != 0:
		return Timing{}, core.Invalid("every %s: must be from 1s to 3650d, in whole milliseconds", t.Every)
	}
	return Timing{every: every.Milliseconds()}, nil
}

// First returns the first tick of a schedule that starts at now. An interval counts from the last
// whole second.
func (t Timing) First(now int64) int64 {
	return t.After(now-now%1000, now)
}

// After returns the first tick that is later than at. phase is any tick up to at.
func (t Timing) After(phase, at int64) int64 {
	if t.cron == nil {
		return t.Latest(phase, at) + t.every
	}
	next, ok := t.cron.after(time.UnixMilli(at))
	if !ok {
		return 0
	}
	return next.UnixMilli()
}

// Latest returns the last tick up to at. first is any tick up to at.
func (t Timing) Latest(first, at int64) int64 {
	if t.cron == nil {
		return at - (at-first)%t.every
	}
	// Cron can only be searched forward. Doubling the window avoids a step for each tick of a long outage.
	latest := first
	for window := time.Minute.Milliseconds(); ; window *= 2 {
		from := max(first, at-window)
		for next := t.After(first, from); next != 0 && next <= at; next = t.After(first, next) {
			latest = next
		}
		if latest != first || from == first {
			return latest
		}
	}
}

// maxZoneShift is the largest change of a zone's offset that Realign follows to an earlier tick.
const maxZoneShift = 3 * time.Hour

// Realign returns the tick that stands for next, which may come from other time zone data. It is later
// than fired. The first tick after now would not do: it could repeat a day's run, or leave it out.
func (t Timing) Realign(next, fired, now int64) int64 {
	if t.cron == nil || next == 0 {
		return next
	}
	floor := max(fired, next-maxZoneShift.Milliseconds()-1)
	upcoming := t.After(0, max(floor, now))
	if upcoming != 0 && upcoming <= next {
		return upcoming
	}
	later := t.After(0, next-1)
	earlier := t.Latest(floor, next)
	if earlier > floor && next-earlier < later-next {
		return earlier
	}
	return later
}

// ZoneData returns the version of the time zone data that t uses, or "" for an interval.
func (t Timing) ZoneData() string {
	if t.cron == nil {
		return ""
	}
	return t.cron.zone.version
}

package timing

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/robfig/cron/v3"
	"github.com/skeinmq/skein/internal/core"
)

const (
	maxCronBytes = 512
	// searchYears covers the rarest date that exists: 29 February on a given weekday.
	searchYears = 41
	// libraryYears is how far one search of the library looks, at least.
	libraryYears = 5
	// starBit makes the library require both the day of the month and the day of the week.
	starBit = 1 << 63
)

var shorthands = map[string]string{
	"@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *", "@monthly": "0 0 1 * *", "@weekly": "0 0 * * 0",
	"@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@hourly": "0 * * * *",
}

// The fields of an expression.
const (
	minute = iota
	hour
	dayOfMonth
	month
	dayOfWeek
	fieldCount
)

var fieldHelp = [fieldCount]struct {
	name, values string
	first, last  string
	maxStep      int
}{
	{"minute", "0-59", "0", "59", 60},
	{"hour", "0-23", "0", "23", 24},
	{"day of the month", "L alone for the last, or 1-31", "1", "31", 31},
	{"month", "1-12 or JAN-DEC", "1", "12", 12},
	{"day of the week", "0-7 or SUN-SAT", "0", "6", 7},
}

var errInterval = errors.New("for an interval, set every instead of cron")

// fieldSyntax is stricter than the library, which reads "*-5" as "*" and skips empty list items.
var fieldSyntax = regexp.MustCompile(`^(?:(?:[*?]|\w+(?:-\w+)?)(?:/\d{1,4})?,)+$`)

// cronSpec is a cron expression in a time zone, with the meaning that Debian's cron gives it.
//
// The library parses the fields and finds matching readings of a wall clock, which are represented as
// times in UTC. This type maps them to instants, because the library would skip a daily job when the
// clocks go forward, and run it twice when they go back.
type cronSpec struct {
	wall *cron.SpecSchedule
	zone *zone
	// lastDay limits the days of wall to the last of each month.
	lastDay bool
	// fixedTime means that neither the minute nor the hour starts with "*". Such a job runs once for
	// each matching reading, even if the clocks skip or repeat it. Other jobs follow the clock.
	fixedTime bool
}

func parseCron(expression, zoneName string) (*cronSpec, error) {
	fields, err := splitFields(expression)
	if err != nil {
		return nil, core.Invalid("cron %.100q: %v", expression, err)
	}
	spec, err := parseFields(fields)
	if err != nil {
		return nil, core.Invalid("cron %.100q: %v", expression, err)
	}
	spec.zone, err = zones().load(zoneName)
	if err != nil {
		return nil, err
	}
	return spec, nil
}

// parseFields returns a cronSpec without a zone.
func parseFields(fields []string) (_ *cronSpec, err error) {
	lastDay := fields[dayOfMonth] == "l"
	isAnyWeekday := fields[dayOfWeek] == "*" || fields[dayOfWeek] == "?"
	if lastDay && !isAnyWeekday {
		return nil, errors.New("with L, the day of the week must be *")
	}
	var sets [fieldCount]uint64
	for i, field := range fields {
		if lastDay && i == dayOfMonth {
			field = "28-31"
		}
		if largestStep(field) > fieldHelp[i].maxStep {
			return nil, fmt.Errorf("the %s is %.40q, but a step starts again after %d; for a longer interval, set every",
				fieldHelp[i].name, field, fieldHelp[i].maxStep)
		}
		sets[i], err = parseField(i, field)
		if err != nil {
			return nil, explainField(i, field)
		}
	}
	wall := &cron.SpecSchedule{
		Second: 1, Minute: sets[minute], Hour: sets[hour], Dom: sets[dayOfMonth], Month: sets[month], Dow: sets[dayOfWeek],
		Location: time.UTC,
	}
	return &cronSpec{wall: wall, lastDay: lastDay, fixedTime: (sets[minute]|sets[hour])&starBit == 0}, nil
}

func splitFields(expression string) ([]string, error) {
	expression = strings.ToLower(expression)
	if expanded, ok := shorthands[expression]; ok {
		expression = expanded
	}
	fields := strings.Fields(expression)
	switch {
	case len(expression) > maxCronBytes:
		return nil, fmt.Errorf("it is longer than %d bytes", maxCronBytes)
	case strings.HasPrefix(expression, "@every"):
		return nil, errInterval
	case len(fields) > 1 && shorthands[fields[0]] != "":
		return nil, explainShape(shorthands[fields[0]] + " " + strings.Join(fields[1:], " "))
	case strings.HasPrefix(expression, "@"):
		return nil, errors.New("the shorthands are @hourly, @daily, @midnight, @weekly, @monthly, @yearly and @annually")
	case strings.Contains(expression, "tz="):
		return nil, errors.New("give the zone in timeZone")
	case len(fields) != fieldCount:
		return nil, explainShape(expression)
	}
	return fields, nil
}

// largestStep finds expressions such as "*/90", which cron would silently run once an hour.
func largestStep(field string) (largest int) {
	for item := range strings.SplitSeq(field, ",") {
		_, text, _ := strings.Cut(item, "/")
		step, _ := strconv.Atoi(text) // 0 without a step
		largest = max(largest, step)
	}
	return largest
}

// parseField returns the values of field i as a bit set.
func parseField(i int, field string) (set uint64, _ error) {
	if !fieldSyntax.MatchString(field + ",") {
		return 0, errors.New("malformed field")
	}
	if field[0] == '*' || field[0] == '?' {
		set = starBit
	}
	alone := []string{"*", "*", "*", "*", "*"}
	alone[i] = field
	if i == dayOfWeek {
		alone[i] = withoutSeven(field)
	}
	parsed, err := cron.ParseStandard(strings.Join(alone, " "))
	if err != nil {
		return 0, err
	}
	s := parsed.(*cron.SpecSchedule) // only "@every" has another type
	return set | [fieldCount]uint64{s.Minute, s.Hour, s.Dom, s.Month, s.Dow}[i]&^starBit, nil
}

var weekdays = map[string]int{"sun": 0, "mon": 1, "tue": 2, "wed": 3, "thu": 4, "fri": 5, "sat": 6}

// withoutSeven rewrites the items that end with Sunday, such as 7, 5-7 and fri-sun, because the
// library's week ends with Saturday. It leaves invalid items to the library.
func withoutSeven(field string) string {
	var items []string
	for item := range strings.SplitSeq(field, ",") {
		days, stepText, hasStep := strings.Cut(item, "/")
		from, to, isRange := strings.Cut(days, "-")
		first, isName := weekdays[from]
		if !isName {
			var err error
			if first, err = strconv.Atoi(from); err != nil {
				first = -1
			}
		}
		step := 1
		if hasStep {
			step, _ = strconv.Atoi(stepText) // fieldSyntax has checked it
		}
		isOpenEnded := hasStep && !isRange
		endsWithSunday := days == "7" || to == "7" || isOpenEnded
		if to == "sun" {
			endsWithSunday = first > 0
		}
		if !endsWithSunday || first < 0 || first > 7 || step == 0 {
			items = append(items, item)
			continue
		}
		for day := first; day <= 7; day += step {
			items = append(items, strconv.Itoa(day%7))
		}
	}
	return strings.Join(items, ",")
}

// after returns the first tick that is later than t. It searches one period of constant UTC offset at
// a time.
func (c *cronSpec) after(t time.Time) (time.Time, bool) {
	limit := t.AddDate(searchYears, 0, 0)
	from := t.Truncate(time.Second).Add(time.Second) // the earliest possible tick
	for from.Before(limit) {
		offset := c.offsetAt(from)
		start, end := from.In(c.zone.Location).ZoneBounds()
		if !end.IsZero() && !end.After(from) { // Go ends a leap year's last period a day early
			end = from.Add(time.Hour)
		}
		// The clocks went forward by shift at start, or back if it is negative.
		var shift time.Duration
		if c.fixedTime && !start.IsZero() {
			shift = offset - c.offsetAt(start.Add(-time.Second))
		}
		earliest := from
		if shift > 0 && from.Equal(start) {
			earliest = start.Add(-shift) // includes the skipped readings
		} else if shift < 0 && from.Before(start.Add(-shift)) {
			earliest = start.Add(-shift) // excludes the repeated ones
		}
		reading, ok := c.nextReading(earliest.UTC().Add(offset), limit)
		if !ok {
			break
		}
		tick := reading.Add(-offset)
		switch {
		case tick.Before(from):
			return from, true // a skipped reading runs when the clocks change
		case end.IsZero() || tick.Before(end):
			return tick, true
		}
		from = end
	}
	return time.Time{}, false
}

// nextReading returns the first matching reading at or after from.
func (c *cronSpec) nextReading(from, limit time.Time) (time.Time, bool) {
	for from.Before(limit) {
		reading := c.wall.Next(from.Add(-time.Second))
		nextDay := reading.Truncate(24*time.Hour).AddDate(0, 0, 1)
		switch {
		case reading.IsZero():
			from = from.AddDate(libraryYears, 0, -1)
		case c.lastDay && nextDay.Day() != 1:
			from = nextDay
		default:
			return reading, true
		}
	}
	return time.Time{}, false
}

func (c *cronSpec) offsetAt(t time.Time) time.Duration {
	_, seconds := t.In(c.zone.Location).Zone()
	return time.Duration(seconds) * time.Second
}

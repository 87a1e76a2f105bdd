package timing

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// This file explains why an expression is rejected. All its inputs are in lower case.

var (
	strayBlank = regexp.MustCompile(`[\w*][,/-] [\w*]|\w (?:,|[/-] )`)
	// cronField matches a field of any dialect, but hardly a command.
	cronField = regexp.MustCompile(`^(?:[\d*?][\d*?,/#lw-]*|(?:sun|mon|tue|wed|thu|fri|sat)\b.*|l)$`)
	// quartzWeekday matches a number, with the sign that would make it a step or an ordinal.
	quartzWeekday = regexp.MustCompile(`[/#]?\d+`)
)

// explainShape is for an expression that does not have five fields.
func explainShape(expression string) error {
	inner := strings.TrimSuffix(strings.TrimPrefix(expression, "cron("), ")")
	fields := strings.Fields(inner)
	count := len(fields)
	switch {
	case strings.HasPrefix(expression, "rate("), strings.HasPrefix(expression, "every "):
		return errInterval
	case count <= fieldCount:
		return fmt.Errorf("expected 5 fields (minute, hour, day of the month, month, day of the week), found %d", count)
	}

	zoneName, endsWithZone := zones().spellings[fields[count-1]]
	switch {
	case endsWithZone:
		return fmt.Errorf("remove the zone, and set timeZone to %q", zoneName)
	case strayBlank.MatchString(strings.Join(fields[:fieldCount+1], " ")):
		return errors.New("a space ends a field; write lists, ranges and steps without spaces, as in 1,3")
	case !cronField.MatchString(fields[fieldCount]):
		return fmt.Errorf("a schedule runs no command; use only %q, and describe the job in value", strings.Join(fields[:fieldCount], " "))
	case fields[dayOfMonth] == "?", fields[dayOfWeek] == "?":
		return explainDialect("AWS", "0", fields)
	case fields[1+dayOfMonth] == "?", fields[1+dayOfWeek] == "?":
		return explainDialect("Quartz", fields[0], fields[1:])
	}
	return fmt.Errorf("it has %d fields, but seconds and years are not supported; use 5 fields, or every for less than a minute", count)
}

// explainDialect offers a translation. It is not applied, because Spring has Quartz's syntax with
// cron's weekdays. fields starts with the minute.
func explainDialect(dialect, second string, fields []string) error {
	year := strings.Join(fields[fieldCount:], " ")
	isEveryYear := year == "" || year == "*"
	if second != "0" || !isEveryYear {
		return fmt.Errorf("this looks like %s syntax, whose seconds and years are not supported; use 5 fields, or every for less than a minute", dialect)
	}
	translated := slices.Clone(fields[:fieldCount])
	translated[dayOfWeek] = translateWeekdays(fields[dayOfWeek])
	expression := strings.ReplaceAll(strings.Join(translated, " "), "?", "*")
	_, err := parseFields(strings.Fields(expression))
	if err != nil {
		return fmt.Errorf("this looks like %s syntax, and has no translation: %w", dialect, err)
	}
	return fmt.Errorf("this looks like %s syntax, in which Sunday is 1; if so, write %q", dialect, strings.ToUpper(expression))
}

// translateWeekdays replaces the numbers 1 to 7 with Sunday to Saturday.
func translateWeekdays(field string) string {
	items := strings.Split(field, ",")
	for i, item := range items {
		isOpenEnded := !strings.ContainsAny(item, "*-")
		if isOpenEnded { // cron's steps would go on to Sunday
			item = strings.Replace(item, "/", "-sat/", 1)
		}
		items[i] = quartzWeekday.ReplaceAllStringFunc(item, func(number string) string {
			for name, day := range weekdays {
				if number == strconv.Itoa(day+1) {
					return name
				}
			}
			return number
		})
	}
	return strings.Join(items, ",")
}

// explainField is for field i, which does not parse.
func explainField(i int, field string) error {
	help := fieldHelp[i]
	subject := fmt.Sprintf("the %s is %.40q", help.name, field)
	foreign := strings.IndexFunc(field, func(r rune) bool { return r > unicode.MaxASCII })
	if foreign >= 0 {
		r, _ := utf8.DecodeRuneInString(field[foreign:])
		return fmt.Errorf("%s, but %#U is not ASCII; type it again", subject, r)
	}
	for item := range strings.SplitSeq(field, ",") {
		span, _, hasStep := strings.Cut(item, "/")
		from, to, _ := strings.Cut(span, "-")
		_, forwardErr := parseField(i, span)
		_, backwardErr := parseField(i, to+"-"+from)
		if forwardErr == nil || backwardErr != nil {
			continue
		}
		if hasStep {
			return fmt.Errorf("%s, but a range cannot wrap around; list its values", subject)
		}
		return fmt.Errorf("%s, but a range cannot wrap around; write %s-%s,%s-%s", subject, from, help.last, help.first, to)
	}
	return fmt.Errorf("%s; use %s, as a list (1,2), a range (1-5) or a step (*/2), or *", subject, help.values)
}

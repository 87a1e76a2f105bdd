package search

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
)

// Numbers of up to maxNumberBytes are distinct at numberPrecision bits.
const (
	maxNumberBytes  = 128
	numberPrecision = 512
)

const day = 24 * time.Hour

var (
	// bareWord has none of the signs that would mean a currency, a further condition or the end of a statement.
	bareWord = regexp.MustCompile(`^[\pL\pM\pN_./:@+#-]*[\pL\pM\pN_/]$`)
	// mistyped matches words that were probably meant as a number, a date or a constant.
	mistyped  = regexp.MustCompile(`(?i)^(true|false|null|none|[-+]?[\d._]+|\d+/\d+/\d+)$`)
	startsDay = regexp.MustCompile(`^\d{4}-\d\d-\d\d`)
	// dateLike matches a date in any order of its parts, with or without a time.
	dateLike = regexp.MustCompile(`(?i)^(\d{4}[-/.]\d\d?[-/.]\d\d?|\d\d?[-/.](\d\d?|[a-z]{3})[-/.]\d{4})([T ]\d.*)?$`)
	// quantity matches words such as 15m and 10kg, whose order as text is not that of their amounts.
	quantity = regexp.MustCompile(`^[-+]?\d`)

	errOperand  = errors.New("the value must be one number such as 199.5, date such as 2026-01-31, word, text in double quotes, true, false or null")
	errDate     = errors.New("a date must be a valid year-month-day, such as 2026-01-31 or 2026-01-31 09:00; put other text in double quotes")
	errQuantity = errors.New("the value is neither a number nor a date such as 2026-01-31 09:00, and ages and units are not supported; to compare it as text, put it in double quotes")
)

// operand is the value that a condition compares fields with. Its author cannot see how a field is
// encoded, so it stands for every kind of value that its text spells: "7" is also the number 7.
type operand struct {
	text     string
	cleaned  string     // see Clean
	isText   bool       // it is quoted, a word or a time
	number   *big.Float // nil unless text spells one
	time     time.Time  // zero unless text spells one
	isDate   bool       // time stands for its whole day
	isSymbol bool       // it is true, false or null
}

func parseOperand(source string, isEquality bool) (operand, error) {
	o := operand{text: source, isText: true}
	_, isTime := parseTime(source)
	switch {
	case source == "true", source == "false", source == "null":
		o.isText = false
		o.isSymbol = true
	case parseNumber(source) != nil:
		o.isText = false
	case strings.HasPrefix(source, `"`):
		if json.Unmarshal([]byte(source), &o.text) != nil {
			return o, errOperand
		}
	case isTime:
	case dateLike.MatchString(source):
		return o, errDate
	case !bareWord.MatchString(source), mistyped.MatchString(source):
		return o, errOperand
	case !isEquality && quantity.MatchString(source):
		return o, errQuantity
	}
	o.cleaned = Clean(o.text)
	o.number = parseNumber(o.cleaned)
	o.time, isTime = parseTime(o.cleaned)
	o.isDate = isTime && len(o.cleaned) == len(time.DateOnly)
	return o, nil
}

// parseNumber returns nil unless text is a JSON number.
func parseNumber(text string) *big.Float {
	if len(text) > maxNumberBytes || !json.Valid([]byte(text)) {
		return nil
	}
	n, _, _ := big.ParseFloat(text, 10, numberPrecision, big.ToNearestEven)
	return n
}

func parseTime(text string) (time.Time, bool) {
	if !startsDay.MatchString(text) {
		return time.Time{}, false
	}
	t, err := units.ParseTime(text, time.UTC)
	return t, err == nil
}

// timeOfNumber reads a count since the epoch, as Avro encodes dates and timestamps. Its size tells the unit.
func timeOfNumber(n *big.Float) (time.Time, bool) {
	count, _ := n.Int64()
	for _, unit := range []time.Duration{time.Second, time.Millisecond, time.Microsecond, time.Nanosecond} {
		if units.PlausibleEpoch(count, unit) {
			return time.Unix(0, count*int64(unit)), true
		}
	}
	const maxDays = 100_000 // the year 2243
	isDays := n.IsInt() && -maxDays < count && count < maxDays
	return time.Unix(0, 0).Add(time.Duration(count) * day), isDays
}

// compare orders a field's JSON against o, if that is possible. isEquality selects the rules for = and !=.
func (o *operand) compare(value []byte, isEquality bool) (order int, ok bool) {
	text := string(value)
	isText := value[0] == '"' && json.Unmarshal(value, &text) == nil
	number := parseNumber(text)
	at, isTime := parseTime(text)
	switch {
	case text == o.text, text == o.cleaned:
		return 0, true
	case o.isSymbol:
		return 1, text == "true" || text == "false" || o.text == "null"
	case isTime && o.time.IsZero(): // as text, "yesterday" would follow every time
		return 0, false
	case isText && o.isText && isEquality && o.time.IsZero(): // the versions "1.1" and "1.10" differ
		return 1, true
	case number != nil && o.number != nil:
		return number.Cmp(o.number), true
	case !o.time.IsZero():
		if number != nil {
			at, isTime = timeOfNumber(number)
		}
		if o.isDate {
			at = at.Truncate(day)
		}
		return at.Compare(o.time), isTime
	}
	return strings.Compare(text, o.cleaned), isText && o.isText
}

func (o *operand) describe(isEquality bool) string {
	switch {
	case o.isDate && isEquality:
		return "on " + o.cleaned + " UTC"
	case o.isDate:
		return "the whole day " + o.cleaned + " UTC"
	case !o.time.IsZero():
		return formatTime(o.time)
	case !o.isText:
		return o.text
	case o.number != nil:
		return fmt.Sprintf("%s, as a number or as text", o.cleaned)
	case o.cleaned != o.text && isEquality:
		return fmt.Sprintf("the text %q or %q", o.text, o.cleaned)
	}
	return "the text " + strconv.Quote(o.cleaned)
}

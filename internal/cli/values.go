package cli

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/skeinmq/skein/client"
	"github.com/skeinmq/skein/internal/base/units"
)

// formatBytes writes n for people, with the unit of 1024 that leaves one to four digits.
func formatBytes(n int64) string {
	if n < 1<<10 {
		return strconv.FormatInt(n, 10) + " B"
	}
	v := float64(n)
	for _, unit := range []string{"KiB", "MiB", "GiB"} {
		v /= 1 << 10
		if v < 1000 {
			return fmt.Sprintf("%.*f %s", decimals(v), v, unit)
		}
	}
	return fmt.Sprintf("%.1f TiB", v/(1<<10))
}

func decimals(v float64) int {
	if v < 100 {
		return 1
	}
	return 0
}

// formatDuration writes a duration for people: days where it has some, no zero units.
func formatDuration(d time.Duration) string {
	sign := ""
	if d < 0 {
		sign, d = "-", -d
	}
	day := 24 * time.Hour
	out := ""
	if d >= day {
		out = strconv.Itoa(int(d/day)) + "d"
		if d %= day; d == 0 {
			return sign + out
		}
	}
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return sign + out + s
}

// timeFlag parses the value of a time flag, and warns if it is an implausible number.
func (a *app) timeFlag(flag, value string) (time.Time, error) {
	t, err := units.ParseTimeOrAgo(value, time.Local, a.Now())
	if err != nil {
		return t, fmt.Errorf("--%s: %w", flag, err)
	}
	if warning := units.TimeWarning(value); warning != "" {
		a.warn("--" + flag + " " + warning)
	}
	return t, nil
}

// colonHeader matches rpk's NAME:VALUE where it cannot be meant as NAME=VALUE: without an equals sign,
// or with one in a URL.
var colonHeader = regexp.MustCompile(`^[^:=]+:([^=]*$| ?[A-Za-z]+://)`)

// parseHeaders reads NAME=VALUE and NAME:VALUE pairs.
func parseHeaders(pairs []string) ([]client.Header, error) {
	var headers []client.Header
	for _, pair := range pairs {
		name, value, found := strings.Cut(pair, "=")
		if colonHeader.MatchString(pair) {
			name, value, found = strings.Cut(pair, ":")
			value = strings.TrimPrefix(value, " ") // as in HTTP
		}
		if !found || name == "" {
			return nil, fmt.Errorf("invalid header %q: expected NAME=VALUE", pair)
		}
		if strings.HasPrefix(name, "__skein.") {
			return nil, fmt.Errorf("invalid header %q: the prefix __skein. is reserved", name)
		}
		if strings.ContainsFunc(pair, unicode.IsControl) {
			return nil, fmt.Errorf("header %q contains a control character; use --records for such headers", pair)
		}
		headers = append(headers, client.Header{Name: name, Value: []byte(value)})
	}
	return headers, nil
}

// unescape resolves \n, \r, \t, \0, \\ and \xNN, so that a shell can pass any delimiter. Other backslashes stay.
func unescape(s string) string {
	var out strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] != '\\' || i+1 == len(s) {
			out.WriteByte(s[i])
			continue
		}
		i++
		switch s[i] {
		case 'n':
			out.WriteByte('\n')
		case 'r':
			out.WriteByte('\r')
		case 't':
			out.WriteByte('\t')
		case '0':
			out.WriteByte(0)
		case '\\':
			out.WriteByte('\\')
		case 'x':
			if i+2 < len(s) {
				if n, err := strconv.ParseUint(s[i+1:i+3], 16, 8); err == nil {
					out.WriteByte(byte(n))
					i += 2
					continue
				}
			}
			out.WriteString(`\x`)
		default:
			out.WriteByte('\\')
			out.WriteByte(s[i])
		}
	}
	return out.String()
}

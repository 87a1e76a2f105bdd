package conf

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/token"
)

// The functions of this file make rows of the table. Each takes the name, the default and what is allowed, the help, and
// where in Settings the value goes.

// errNotAllowed reports a value outside a setting's Allowed range.
var errNotAllowed = errors.New("not allowed")

// section gives rows their section and scope.
func section(name, scope string, rows ...Setting) []Setting {
	for i := range rows {
		rows[i].Section, rows[i].Scope = name, scope
	}
	return rows
}

func text(name, def, allowed, help string, at func(*Settings) *string) Setting {
	return Setting{Name: name, Default: def, Kind: Text, Allowed: allowed, Help: help, set: func(s *Settings, v string) error {
		*at(s) = v
		return nil
	}}
}

// matching makes row accept only texts that match pattern.
func matching(pattern *regexp.Regexp, row Setting) Setting {
	row.rule.Pattern = pattern.String()
	set := row.set
	row.set = func(s *Settings, v string) error {
		if !pattern.MatchString(v) {
			return errNotAllowed
		}
		return set(s, v)
	}
	return row
}

func list(name, def, allowed, help string, at func(*Settings) *[]string) Setting {
	return Setting{Name: name, Default: def, Kind: List, Allowed: allowed, Help: help, set: func(s *Settings, v string) error {
		*at(s) = nil
		if strings.TrimSpace(v) == "" {
			return nil
		}
		for item := range strings.SplitSeq(v, ",") {
			*at(s) = append(*at(s), strings.TrimSpace(item))
		}
		return nil
	}}
}

// origins is a list of origins (RFC 6454) as browsers send them.
func origins(name, help string, at func(*Settings) *[]string) Setting {
	s := list(name, "", "web origins such as `https://shop.example:8443`, or `*` for all", help, at)
	s.rule.Pattern = `^\s*((\*|[^,\s]+://[^,/\s]+)\s*(,\s*(\*|[^,\s]+://[^,/\s]+)\s*)*)?$`
	set := s.set
	s.set = func(to *Settings, v string) error {
		if err := set(to, v); err != nil {
			return err
		}
		for _, o := range *at(to) {
			scheme, host, ok := strings.Cut(o, "://")
			if o != "*" && (!ok || scheme == "" || host == "" || strings.ContainsAny(host, "/ ")) {
				return errNotAllowed
			}
		}
		return nil
	}
	return s
}

func number[T ~int](name, def string, low, high T, help string, at func(*Settings) *T) Setting {
	return Setting{Name: name, Default: def, Kind: Number, Allowed: fmt.Sprintf("%d to %d", low, high), Help: help,
		rule: rule{Min: float64(low), Max: float64(high)},
		set: func(s *Settings, v string) error {
			n, err := strconv.Atoi(v)
			if err != nil || T(n) < low || T(n) > high {
				return errNotAllowed
			}
			*at(s) = T(n)
			return nil
		}}
}

func port(name, def, help string, at func(*Settings) *int) Setting {
	row := number(name, def, 0, 65535, help, at)
	row.Allowed = "1 to 65535, or 0 for any free port"
	return row
}

func partitions(name, def, help string, at func(*Settings) *int) Setting {
	row := number(name, def, 0, token.MaxSize, help, at)
	row.Allowed = fmt.Sprintf("1 to %d, or 0 for 4 per broker, with the broker count rounded up to 3·2^k",
		token.MaxSize)
	return row
}

func size[T ~int | ~int64](name, def string, low, high T, help string, at func(*Settings) *T) Setting {
	allowed := fmt.Sprintf("%s to %s", units.FormatSize(int64(low)), units.FormatSize(int64(high)))
	if int64(high) == math.MaxInt64 {
		allowed = "from " + units.FormatSize(int64(low))
	}
	return Setting{Name: name, Default: def, Kind: Bytes, Allowed: allowed, Help: help,
		rule: rule{Min: float64(low), Max: float64(high)},
		set: func(s *Settings, v string) error {
			n, err := units.ParseSize(v)
			if err != nil || n < int64(low) || n > int64(high) {
				return errNotAllowed
			}
			*at(s) = T(n)
			return nil
		}}
}

func duration(name, def string, low, high time.Duration, help string, at func(*Settings) *time.Duration) Setting {
	return Setting{Name: name, Default: def, Kind: Duration, Help: help,
		rule:    rule{Min: float64(low), Max: float64(high)},
		Allowed: fmt.Sprintf("%s to %s", units.FormatDuration(low), units.FormatDuration(high)),
		set: func(s *Settings, v string) error {
			d, err := units.ParseDuration(v)
			if err != nil || d < low || d > high {
				return errNotAllowed
			}
			*at(s) = d
			return nil
		}}
}

func onOff(name, def, help string, at func(*Settings) *bool) Setting {
	return Setting{Name: name, Default: def, Kind: Switch, Allowed: "true or false", Help: help,
		rule: rule{Words: units.BoolWords()},
		set: func(s *Settings, v string) error {
			on, err := units.ParseBool(v)
			if err != nil {
				return errNotAllowed
			}
			*at(s) = on
			return nil
		}}
}

func choice(name, def string, words []string, help string, take func(*Settings, string)) Setting {
	allowed := strings.Join(words[:len(words)-1], ", ") + " or " + words[len(words)-1]
	return Setting{Name: name, Default: def, Kind: Choice, Allowed: allowed, Help: help, rule: rule{Words: units.EnumWords(words)}, set: func(s *Settings, v string) error {
		word, err := units.ParseEnum(v, words...)
		if err != nil {
			return errNotAllowed
		}
		take(s, word)
		return nil
	}}
}

// unbounded makes row also accept -1, "none" and their synonyms, which turn the limit off.
func unbounded[T any](none T, row Setting, at func(*Settings) *T) Setting {
	row.Allowed += "; -1 for unlimited"
	row.rule.Words = append(row.rule.Words, units.UnlimitedWords()...)
	bounded := row.set
	row.set = func(s *Settings, v string) error {
		if units.IsUnlimited(v) {
			*at(s) = none
			return nil
		}
		return bounded(s, v)
	}
	return row
}

// automatic lets row take 0 too, for a value found otherwise.
func automatic(how string, row Setting) Setting {
	row.Allowed += "; " + how
	row.rule.Words = append(row.rule.Words, "0")
	given := row.set
	row.set = func(s *Settings, v string) error {
		if v == "0" {
			return nil
		}
		return given(s, v)
	}
	return row
}

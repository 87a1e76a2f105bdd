package records

import (
	"encoding/binary"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"

	"github.com/skeinmq/skein/client"
)

// appender appends the printed form of a record.
type appender func(dst []byte, r *client.Record) []byte

// rpkModifier matches a placeholder with one of rpk's modifiers, which would be printed as text.
var rpkModifier = regexp.MustCompile(`^(h\{.*?\}|.\{(hex|base64|unpack|ascii|number|big|little|byte|bool|json|go|strftime).*?\})`)

// parseFormat compiles a kcat-style format string. The help of consume lists its placeholders.
func parseFormat(format string) (appender, error) {
	var parts []appender
	literal := []byte(nil)
	for i := 0; i < len(format); i++ {
		if format[i] != '%' {
			literal = append(literal, format[i])
			continue
		}
		if i++; i == len(format) {
			return nil, fmt.Errorf("format %q ends with %%; write %%%% for a percent sign", format)
		}
		if format[i] == '%' {
			literal = append(literal, '%')
			continue
		}
		part, known := formatTokens[format[i]]
		if !known {
			return nil, fmt.Errorf("format %q has unknown placeholder %%%c; use %%t %%p %%o %%k %%K %%v %%s %%S %%R %%T %%h or %%%%", format, format[i])
		}
		if modifier := rpkModifier.FindString(format[i:]); modifier != "" {
			return nil, fmt.Errorf(`format %q: modifiers such as %%%s are not supported; use --json for binary values, or \x7b for a literal brace`, format, modifier)
		}
		parts = append(parts, literalPart(literal), part)
		literal = nil
	}
	if len(parts) == 0 && strings.ContainsFunc(unescape(format), unicode.IsLetter) {
		return nil, fmt.Errorf("format %q has no placeholder, so it would print nothing of a record; use json, or a format such as '%%k %%v\\n'", format)
	}
	parts = append(parts, literalPart(literal))
	return func(dst []byte, r *client.Record) []byte {
		for _, part := range parts {
			dst = part(dst, r)
		}
		return dst
	}, nil
}

func literalPart(b []byte) appender {
	text := unescape(string(b))
	return func(dst []byte, _ *client.Record) []byte { return append(dst, text...) }
}

func appendValue(dst []byte, r *client.Record) []byte { return append(dst, r.Value...) }

var formatTokens = map[byte]appender{
	't': func(dst []byte, r *client.Record) []byte { return append(dst, r.Topic...) },
	'p': func(dst []byte, r *client.Record) []byte {
		return strconv.AppendInt(dst, int64(r.Partition), 10)
	},
	'o': func(dst []byte, r *client.Record) []byte { return strconv.AppendInt(dst, r.Offset, 10) },
	'k': func(dst []byte, r *client.Record) []byte { return append(dst, r.Key...) },
	'v': appendValue,
	's': appendValue,
	'K': func(dst []byte, r *client.Record) []byte { return strconv.AppendInt(dst, length(r.Key), 10) },
	'S': func(dst []byte, r *client.Record) []byte { return strconv.AppendInt(dst, length(r.Value), 10) },
	'R': func(dst []byte, r *client.Record) []byte {
		return binary.BigEndian.AppendUint32(dst, uint32(length(r.Value)))
	},
	'T': func(dst []byte, r *client.Record) []byte {
		return strconv.AppendInt(dst, r.Timestamp.UnixMilli(), 10)
	},
	'h': appendHeaders,
}

// length returns len(b), or -1 for null.
func length(b []byte) int64 {
	if b == nil {
		return -1
	}
	return int64(len(b))
}

func appendHeaders(dst []byte, r *client.Record) []byte {
	for i, h := range r.Headers {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(append(append(dst, h.Name...), '='), h.Value...)
	}
	return dst
}

// appendLine is the default format: the value and a newline.
func appendLine(dst []byte, r *client.Record) []byte {
	return append(append(dst, r.Value...), '\n')
}

var escapeSequence = regexp.MustCompile(`\\([nrt0\\]|x[[:xdigit:]]{2})`)

// unescape resolves \n, \r, \t, \0, \\ and \xNN, so that a shell can pass any delimiter. Other backslashes stay.
func unescape(s string) string {
	return escapeSequence.ReplaceAllStringFunc(s, func(sequence string) string {
		if sequence == `\0` {
			return "\x00"
		}
		text, _ := strconv.Unquote(`"` + sequence + `"`) // the others are valid in Go
		return text
	})
}

package producehttp

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/recordjson"
)

// nextLine splits b after its first line: the bytes before the line feed, without a carriage return before that. The
// last line may lack the line feed.
func nextLine(b []byte) (line, rest []byte) {
	line = b
	if i := bytes.IndexByte(b, '\n'); i >= 0 {
		line, rest = b[:i:i], b[i+1:]
	}
	if n := len(line); n > 0 && line[n-1] == '\r' {
		line = line[: n-1 : n-1]
	}
	return line, rest
}

// decodeLines adds a record for each line of b that is not blank, with the key, timestamp and headers
// of like. Values alias b. Errors name the line, counted from 1.
func decodeLines(to core.RecordSink, b []byte, like recordbatch.Record, limit int, requireJSON bool) error {
	base, whole := like.Bytes(), b
	for n := 1; len(b) > 0; n++ {
		like.Value, b = nextLine(b)
		like.Value = bytes.TrimPrefix(like.Value, []byte("\ufeff")) // from concatenated files
		if len(bytes.TrimLeft(like.Value, " \t")) == 0 {
			continue
		}
		if requireJSON {
			if err := recordjson.Check(like.Value); err != nil {
				return core.Invalid("JSON on line %d: %w%s", n, err, lineHint(whole, err))
			}
		}
		if size := base + len(like.Value); size > limit {
			return fmt.Errorf("line %d: %w", n, core.RecordTooLarge(size, limit))
		}
		if err := to.Add(like); err != nil {
			return err
		}
	}
	return nil
}

// lineHint names the usual reason why body is not NDJSON, or returns "".
func lineHint(body []byte, err error) string {
	switch line, _ := nextLine(body); {
	case bytes.IndexByte(line, '\r') >= 0:
		return " (lines must end with LF or CRLF, not CR)"
	case errors.Is(err, recordjson.ErrSeveralValues) && bytes.IndexByte(body, '\n') < 0:
		return "; add split=json for values that share a line" + hintDataBinary
	case string(line) == "[":
		return " (for a JSON array add split=array)"
	case string(line) == "{":
		return " (NDJSON needs each value on one line, as jq -c prints it; or add split=json)"
	default:
		return ""
	}
}

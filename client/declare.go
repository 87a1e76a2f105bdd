package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A difference is what a declaration would have to change.
type difference struct {
	found  bool
	resets []string // only brokers know whether these settings have their defaults
}

// declare reads a topic or queue first, and writes only if that differs. A program therefore needs no
// permission to change what an operator has already set up. compare takes the response to a GET of path.
func (c *Client) declare(ctx context.Context, path string, compare func(current []byte) difference, write func() error) error {
	// The first read gets one attempt, because a queue cannot be read while a partition has no leader.
	read := &call{method: http.MethodGet, path: path, timeout: attemptTimeout}
	res, err := c.send(ctx, anySeed, read)
	if err == nil {
		diff := compare(res.body)
		if !diff.found && len(diff.resets) == 0 {
			return nil
		}
	}
	writeErr := write()
	if !errors.Is(writeErr, ErrForbidden) {
		return writeErr
	}

	res, err = c.sendRepeatable(ctx, read)
	if err != nil {
		return writeErr
	}
	diff := compare(res.body)
	if diff.found {
		return writeErr
	}
	if len(diff.resets) > 0 {
		c.importantLog().Warn("the declaration cannot restore defaults", "settings", diff.resets, "error", writeErr)
	}
	return nil
}

// compareSettings takes declared settings that encode as a JSON object.
func compareSettings(declared any, current map[string]any) (d difference) {
	var wanted map[string]any
	encoded, _ := json.Marshal(declared)
	_ = json.Unmarshal(encoded, &wanted)
	for name, value := range wanted {
		if value == nil {
			d.resets = append(d.resets, name)
		} else if !reflect.DeepEqual(normalSetting(name, value), normalSetting(name, current[name])) {
			d.found = true
		}
	}
	slices.Sort(d.resets)
	return d
}

// normalSetting gives all spellings of a duration or a rate the same value.
func normalSetting(name string, value any) any {
	text, _ := value.(string)
	isDuration := name == "lease" || strings.HasPrefix(name, "retryDelay") || strings.HasSuffix(name, "Ms")
	if ms, ok := parseMillis(text); isDuration && ok {
		return ms
	}
	count, period, _ := strings.Cut(text, "/")
	if ms, ok := parseMillis(period); name == "maxRate" && ok {
		return [2]any{count, ms}
	}
	return value
}

// parseMillis parses a duration as brokers do. It can start with days, and a bare unit means one of it.
func parseMillis(text string) (float64, bool) {
	if text != "" && strings.Trim(text, "dhms") == "" {
		text = "1" + text
	}
	days := 0.0
	var err error
	if number, rest, hasDays := strings.Cut(text, "d"); hasDays {
		days, err = strconv.ParseFloat(number, 64)
		text = "0s" + rest
	}
	d, restErr := time.ParseDuration(text)
	total := days*float64(24*time.Hour) + float64(d)
	return total / float64(time.Millisecond), err == nil && restErr == nil
}

package client

import (
	"bytes"
	"context"
	"encoding/json"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

var limitNames = []string{
	"retentionMs", "retentionBytes", "deleteRetentionMs", "minCompactionLagMs", "cleanupPolicy",
	"maxRecordBytes", "retainUnsettled", "maxDeliveries", "maxLeased", "maxPerKey", "maxRate",
}

// description is a topic or a queue.
type description struct {
	Name                    string
	Config, EffectiveConfig map[string]json.RawMessage
	Logs                    []logEnd
}

type logEnd struct {
	HighWatermark int64
	EndUnknown    bool
}

func parseDescription(res *response) (d description) {
	_ = json.Unmarshal(res.body, &d) // only a warning depends on it
	if d.EffectiveConfig == nil {    // a queue has its settings at the top level
		_ = json.Unmarshal(res.body, &d.EffectiveConfig)
	}
	return d
}

// sendChange sends a request of a declaration. It warns if that lowers a limit, which an operator may
// have raised to save a backlog. A topic's settings have many spellings, so each PATCH of one costs
// another request. That of a queue does only if it names a limit.
func (c *Client) sendChange(ctx context.Context, change *call) (*response, error) {
	isNamed := func(name string) bool { return bytes.Contains(change.body, []byte(strconv.Quote(name))) }
	isQueue := strings.HasPrefix(change.path, "/v1/queues/")
	mayLower := !isQueue || slices.ContainsFunc(limitNames, isNamed)
	if change.method != http.MethodPatch || !mayLower {
		return c.sendRepeatable(ctx, change)
	}
	kind, read := "topic", &call{method: http.MethodGet, path: change.path}
	if isQueue { // its GET would wait for every partition's leader
		kind, read = "queue", jsonCall(http.MethodPatch, change.path, map[string]bool{"dryRun": true})
	}
	read.timeout = attemptTimeout
	before, readErr := c.send(ctx, anySeed, read)
	after, err := c.sendRepeatable(ctx, change)
	if readErr == nil && err == nil {
		c.warnOfLowerLimits(kind, parseDescription(before), parseDescription(after))
	}
	return after, err
}

func (c *Client) warnOfLowerLimits(kind string, before, after description) {
	hasRecords := slices.ContainsFunc(before.Logs, func(l logEnd) bool { return l.HighWatermark > 0 || l.EndUnknown })
	for _, name := range limitNames {
		isFirstSetting := kind == "topic" && !hasRecords && before.Config[name] == nil // as after an automatic creation
		from := strings.Trim(string(before.EffectiveConfig[name]), `"`)
		to := strings.Trim(string(after.EffectiveConfig[name]), `"`)
		if !isFirstSetting && isLowered(name, from, to) {
			c.importantLog().Warn("the declaration lowered a limit", kind, after.Name, "setting", name, "old", from, "new", to)
		}
	}
}

func isLowered(name, from, to string) bool {
	if name == "cleanupPolicy" { // it gains a way to discard records
		return to != "none" && !strings.Contains(from, to)
	}
	return capacity(name, to) < capacity(name, from)
}

// capacity orders the values of a limit. Brokers omit one that is unset.
func capacity(name, value string) float64 {
	count, period, isRate := strings.Cut(value, "/")
	n, err := strconv.ParseFloat(count, 64)
	isUnlimited := err != nil || n < 0 || (n == 0 && name == "maxDeliveries")
	switch {
	case name == "retainUnsettled" && value != "true":
		return 0
	case isRate:
		ms, _ := parseMillis(period)
		return n / ms
	case isUnlimited:
		return math.Inf(1)
	}
	return n
}

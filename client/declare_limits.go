package client

import (
	"context"
	"encoding/json"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"
)

var limitNames = []string{
	"retentionMs", "retentionBytes", "deleteRetentionMs", "minCompactionLagMs", "maxRecordBytes",
	"retainUnsettled", "maxDeliveries", "maxLeased", "maxPerKey", "maxRate",
}

// description is a topic or a queue. It is empty if it could not be read.
type description struct {
	Config, EffectiveConfig map[string]json.RawMessage
	Logs                    []struct{ HighWatermark int64 }
}

// describe makes one attempt, because a warning must not fail a declaration or hold it up.
func (c *Client) describe(ctx context.Context, path string) (d description) {
	res, err := c.send(ctx, anySeed, &call{method: http.MethodGet, path: path, timeout: attemptTimeout})
	if err != nil {
		return d
	}
	_ = json.Unmarshal(res.body, &d)
	if d.EffectiveConfig == nil { // a queue has its settings at the top level
		_ = json.Unmarshal(res.body, &d.EffectiveConfig)
	}
	return d
}

// warnOfLowerLimits compares a topic or queue with its description before a declaration. An operator
// may have raised a limit to save a backlog.
func (c *Client) warnOfLowerLimits(ctx context.Context, path string, before description, subject ...any) {
	after := c.describe(ctx, path)
	if before.EffectiveConfig == nil || after.EffectiveConfig == nil {
		return
	}
	isEmptyTopic := before.Logs != nil
	for _, log := range before.Logs {
		isEmptyTopic = isEmptyTopic && log.HighWatermark == 0
	}
	for _, name := range limitNames {
		isFirstSetting := isEmptyTopic && before.Config[name] == nil // as after an automatic creation
		from := strings.Trim(string(before.EffectiveConfig[name]), `"`)
		to := strings.Trim(string(after.EffectiveConfig[name]), `"`)
		if !isFirstSetting && capacity(name, to) < capacity(name, from) {
			c.importantLog().With(subject...).Warn("the declaration lowered a limit", "setting", name, "old", from, "new", to)
		}
	}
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
		d, _ := time.ParseDuration(strings.Replace(period, "1d", "24h", 1)) // the longest period
		return n / d.Seconds()
	case isUnlimited:
		return math.Inf(1)
	}
	return n
}

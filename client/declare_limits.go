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

var limitNames = []string{"maxDeliveries", "maxLeased", "maxPerKey", "maxRate"}

// sendChange sends a request that creates or changes a queue. It warns if that lowers a limit, which an
// operator may have raised to clear a backlog. A PATCH that names a limit therefore costs another request.
func (c *Client) sendChange(ctx context.Context, change *call) error {
	isNamed := func(name string) bool { return bytes.Contains(change.body, []byte(strconv.Quote(name))) }
	if change.method != http.MethodPatch || !slices.ContainsFunc(limitNames, isNamed) {
		_, err := c.sendRepeatable(ctx, change)
		return err
	}
	// A GET would wait for every partition's leader.
	read := jsonCall(http.MethodPatch, change.path, map[string]bool{"dryRun": true})
	read.timeout = attemptTimeout
	before, readErr := c.send(ctx, anySeed, read)
	after, err := c.sendRepeatable(ctx, change)
	if readErr == nil && err == nil {
		c.warnOfLowerLimits(fieldTexts(before), fieldTexts(after))
	}
	return err
}

// fieldTexts returns the values of a queue's description as text.
func fieldTexts(res *response) map[string]string {
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(res.body, &fields) // only a warning depends on it
	texts := map[string]string{}
	for name, value := range fields {
		texts[name] = strings.Trim(string(value), `"`)
	}
	return texts
}

func (c *Client) warnOfLowerLimits(before, after map[string]string) {
	for _, name := range limitNames {
		if capacity(name, after[name]) < capacity(name, before[name]) {
			c.importantLog().Warn("the declaration lowered a limit", "queue", after["name"], "setting", name, "old", before[name], "new", after[name])
		}
	}
}

// capacity orders the values of a limit. Brokers omit one that is unset.
func capacity(name, value string) float64 {
	count, period, isRate := strings.Cut(value, "/")
	n, err := strconv.ParseFloat(count, 64)
	isUnlimited := err != nil || (n == 0 && name == "maxDeliveries")
	switch {
	case isRate:
		ms, _ := parseMillis(period)
		return n / ms
	case isUnlimited:
		return math.Inf(1)
	}
	return n
}

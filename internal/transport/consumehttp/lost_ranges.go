package consumehttp

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/skeinmq/skein/internal/core"
)

// Limits of what a poll reports. The broker's log has the rest.
const (
	maxDamagedRanges = 20
	maxSkippedBytes  = 2 << 10
)

// reportLost calls add with the headers that list the lost ranges of a poll.
func reportLost(ranges []core.LostRange, add func(name, value string)) {
	var removed []string
	damaged, removedBytes := 0, 0
	for _, r := range ranges {
		text := r.String()
		switch {
		case r.Removed && removedBytes+len(text) < maxSkippedBytes:
			removed = append(removed, text)
			removedBytes += len(text) + 1
		case !r.Removed && damaged < maxDamagedRanges:
			add(damagedHeader, text)
			damaged++
		}
	}
	if len(removed) > 0 {
		add(skippedHeader, strings.Join(removed, ","))
	}
}

// parseLost is the inverse of reportLost.
func parseLost(h http.Header) (ranges []core.LostRange) {
	for _, name := range []string{damagedHeader, skippedHeader} {
		for text := range strings.SplitSeq(strings.Join(h.Values(name), ","), ",") {
			topic, rest, found := strings.Cut(text, "/")
			if !found {
				continue
			}
			r := core.LostRange{Topic: topic, Removed: name == skippedHeader}
			if _, err := fmt.Sscanf(rest, "%d:%d-%d", &r.Partition, &r.From, &r.To); err == nil {
				ranges = append(ranges, r)
			}
		}
	}
	return ranges
}

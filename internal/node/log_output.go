package node

import (
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/metric"
	"github.com/skeinmq/skein/internal/core/topology"
)

// maxLogDelay is how late the log may be before the status reports it.
const maxLogDelay = 10 * time.Second

// logTroubles reports a blocked log output, which cannot report itself.
func (n *storage) logTroubles() []topology.Trouble {
	out := n.options.LogOutput
	if out == nil || out.Delay() < maxLogDelay {
		return nil
	}
	return []topology.Trouble{{
		What: fmt.Sprintf("its log output is blocked or slow: lines are %v late", out.Delay().Round(time.Second)),
		Do:   "Check the program that reads its standard error. The broker keeps 4 MiB of lines, and drops further ones.",
	}}
}

func (n *storage) registerLogMetrics() {
	metric.With(n.registry).CounterFunc("skein_log_lines_dropped_total", "Log lines that were dropped because standard error was blocked.", func() float64 {
		if n.options.LogOutput == nil {
			return 0
		}
		return float64(n.options.LogOutput.Dropped())
	})
}

// Package delayheader checks the record headers that delay a job, for new records on Skein's own routes.
package delayheader

import (
	"fmt"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Check returns an error if a record header is meant to delay delivery, but queues would ignore or
// misread it. Unlike the names of HTTP headers, those of record headers are case-sensitive.
func Check(name string, value []byte) error {
	for _, known := range [...]string{topology.HeaderDelay, topology.HeaderDeliverAt} {
		if name != known && strings.EqualFold(name, known) {
			return fmt.Errorf("record header names are case-sensitive; write %s", known)
		}
	}
	return topology.CheckDelayHeader(name, value)
}

package discovery

import (
	"time"
)

// ParseFile parses a brokers file in UTF-8, or in UTF-16 with a byte order mark. Errors wrap
// topology.ErrInvalid and name the line.
func ParseFile(b []byte, modified time.Time) (Cluster, error) {
	c, _, err := parseFile(b, modified)
	return c, err
}

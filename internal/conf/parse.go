package conf

import (
	"time"

	"github.com/skeinmq/skein/internal/units"
)

// ParseDuration is units.ParseDuration.
func ParseDuration(s string) (time.Duration, error) { return units.ParseDuration(s) }

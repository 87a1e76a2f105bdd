package cli

import (
	"time"

	"github.com/skeinmq/skein/internal/units"
	"github.com/spf13/pflag"
)

// durationFlag is a pflag.Value that also takes days and weeks.
type durationFlag struct{ d *time.Duration }

func newDurationFlag(d *time.Duration, def time.Duration) durationFlag {
	*d = def
	return durationFlag{d}
}

func (f durationFlag) String() string {
	if f.d == nil {
		return ""
	}
	return formatDuration(*f.d)
}

func (f durationFlag) Set(s string) (err error) {
	*f.d, err = units.ParseDuration(s)
	return err
}

func (f durationFlag) Type() string { return "duration" }

// bytesFlag is a pflag.Value that takes sizes such as 64KiB.
type bytesFlag struct{ n *int64 }

func newBytesFlag(n *int64, def int64) bytesFlag {
	*n = def
	return bytesFlag{n}
}

func (f bytesFlag) String() string {
	if f.n == nil {
		return ""
	}
	return units.FormatSize(*f.n)
}

func (f bytesFlag) Set(s string) (err error) {
	*f.n, err = units.ParseSize(s)
	return err
}

func (f bytesFlag) Type() string { return "size" }

// flagAliases accepts the names that Kafka tools use for --broker.
func flagAliases(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	if name == "brokers" || name == "bootstrap-server" {
		return "broker"
	}
	return pflag.NormalizedName(name)
}

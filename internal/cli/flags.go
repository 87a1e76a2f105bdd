package cli

import (
	"cmp"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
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

// clockFlag is --time, which selects the clock that another flag's time refers to.
type clockFlag struct{ record, given bool }

func (f *clockFlag) register(c *cobra.Command, other string) {
	c.Flags().Var(f, "time", "what a time in "+other+" is compared with: append (when the broker stored a record) or record (its timestamp, as in Kafka)")
	completeFlag(c, "time", words(topology.ClockAppend, topology.ClockRecord))
}

// wire returns the clock for a request. It omits the default, which older brokers would reject.
func (f *clockFlag) wire() string {
	if f.record {
		return topology.ClockRecord
	}
	return ""
}

func (f *clockFlag) String() string { return cmp.Or(f.wire(), topology.ClockAppend) }
func (f *clockFlag) Type() string   { return "clock" }

func (f *clockFlag) Set(s string) error {
	clock, err := units.ParseEnum(s, topology.ClockAppend, topology.ClockRecord)
	if err != nil {
		return fmt.Errorf("%w; the time itself goes in --from or --to", err)
	}
	f.record, f.given = clock == topology.ClockRecord, true
	return nil
}

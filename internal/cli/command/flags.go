package command

import (
	"cmp"
	"fmt"
	"time"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// durationFlag is a pflag.Value that also takes days and weeks.
type durationFlag struct{ d *time.Duration }

func DurationFlag(d *time.Duration, def time.Duration) pflag.Value {
	*d = def
	return durationFlag{d}
}

func (f durationFlag) String() string {
	if f.d == nil {
		return ""
	}
	return FormatDuration(*f.d)
}

func (f durationFlag) Set(s string) (err error) {
	*f.d, err = units.ParseDuration(s)
	return err
}

func (f durationFlag) Type() string { return "duration" }

// bytesFlag is a pflag.Value that takes sizes such as 64KiB.
type bytesFlag struct{ n *int64 }

func BytesFlag(n *int64, def int64) pflag.Value {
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

// ClockFlag is --time, which selects the clock that another flag's time refers to.
type ClockFlag struct{ Record, Given bool }

func (f *ClockFlag) Register(c *cobra.Command, other string) {
	c.Flags().Var(f, "time", "what a time in "+other+" is compared with: append (when the broker stored a record) or record (its timestamp, as in Kafka)")
	CompleteFlag(c, "time", Words(topology.ClockAppend, topology.ClockRecord))
}

// Wire returns the clock for a request. It omits the default, which older brokers would reject.
func (f *ClockFlag) Wire() string {
	if f.Record {
		return topology.ClockRecord
	}
	return ""
}

func (f *ClockFlag) String() string { return cmp.Or(f.Wire(), topology.ClockAppend) }
func (f *ClockFlag) Type() string   { return "clock" }

func (f *ClockFlag) Set(s string) error {
	clock, err := units.ParseEnum(s, topology.ClockAppend, topology.ClockRecord)
	if err != nil {
		return fmt.Errorf("%w; the time itself goes in --from or --to", err)
	}
	f.Record, f.Given = clock == topology.ClockRecord, true
	return nil
}

func WaitFlag(c *cobra.Command, limit *time.Duration) {
	c.Flags().Var(DurationFlag(limit, 2*time.Minute), "wait", "how long to keep trying; 0s tries once")
}

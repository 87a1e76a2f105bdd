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

// unitFlag is a pflag.Value for a number with a unit.
type unitFlag[T any] struct {
	value  *T
	kind   string
	parse  func(string) (T, error)
	format func(T) string
}

func (f unitFlag[T]) String() string { return f.format(*f.value) }
func (f unitFlag[T]) Type() string   { return f.kind }

func (f unitFlag[T]) Set(s string) (err error) {
	*f.value, err = f.parse(s)
	return err
}

// DurationFlag sets *d to def and returns a flag value for it that also accepts days and weeks.
func DurationFlag(d *time.Duration, def time.Duration) pflag.Value {
	*d = def
	parse := func(s string) (time.Duration, error) { return units.ParseDuration(units.Abbreviate(s)) }
	return unitFlag[time.Duration]{d, "duration", parse, FormatDuration}
}

// BytesFlag sets *n to def and returns a flag value for it that accepts sizes such as 64KiB.
func BytesFlag(n *int64, def int64) pflag.Value {
	*n = def
	return unitFlag[int64]{n, "size", units.ParseSize, units.FormatSize}
}

// ClockFlag is --time, which selects the clock that another flag's time refers to.
type ClockFlag struct{ Record, Given bool }

// Register adds --time to c. other names the flag that holds the time.
func (f *ClockFlag) Register(c *cobra.Command, other string) {
	c.Flags().Var(f, "time", "what a time in "+other+" is compared with: append (when the broker stored a record) or record (its timestamp, as in Kafka)")
	CompleteFlag(c, "time", Words(topology.ClockAppend, topology.ClockRecord))
}

// Wire returns the clock for a request. It omits the default.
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

// WaitFlag adds --wait, the time for which a command retries.
func WaitFlag(c *cobra.Command, limit *time.Duration) {
	c.Flags().Var(DurationFlag(limit, 2*time.Minute), "wait", "how long to keep trying; 0s tries once")
}

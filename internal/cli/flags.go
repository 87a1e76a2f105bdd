package cli

import (
	"regexp"
	"time"

	"github.com/skeinmq/skein/internal/units"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// refuseEmpty refuses flags that are given without a value, as by a variable of a script that is not set: what happens without
// them is something else.
func refuseEmpty(c *cobra.Command, names ...string) error {
	for _, name := range names {
		if f := c.Flags().Lookup(name); f.Changed && f.Value.String() == "" {
			return usagef(c, "--%s must not be empty", name)
		}
	}
	return nil
}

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

var (
	integerType  = regexp.MustCompile(`^u?int\d*$`) // pflag's intSlice is already decimal
	leadingZeros = regexp.MustCompile(`^([+-]?)0[0_]*(\d)`)
)

// decimalFlag ignores leading zeros, which pflag takes for an octal prefix.
type decimalFlag struct{ pflag.Value }

func (f decimalFlag) Set(s string) error {
	return f.Value.Set(leadingZeros.ReplaceAllString(s, "$1$2"))
}

func readDecimal(f *pflag.Flag) {
	if integerType.MatchString(f.Value.Type()) {
		f.Value = decimalFlag{f.Value}
	}
}

// flagAliases accepts the names that Kafka tools use for --broker.
func flagAliases(_ *pflag.FlagSet, name string) pflag.NormalizedName {
	if name == "brokers" || name == "bootstrap-server" {
		return "broker"
	}
	return pflag.NormalizedName(name)
}

package command

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// checkedFlag wraps every flag that takes one value, to catch the mistakes that pflag accepts: a
// second value, which would replace the first, and a value with a space in it, whose second half
// would become an argument.
type checkedFlag struct {
	pflag.Value
	flags *pflag.FlagSet

	given   bool
	text    string
	nextArg int // index of the first argument after the flag
}

func checkFlags(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		switch f.Value.(type) {
		case pflag.SliceValue, *checkedFlag:
		default:
			f.Value = &checkedFlag{Value: f.Value, flags: flags}
		}
	})
}

var (
	integerType  = regexp.MustCompile(`^u?int\d*$`) // pflag's intSlice is already decimal
	leadingZeros = regexp.MustCompile(`^([+-]?)0[0_]*(\d)`)
	plainNumber  = regexp.MustCompile(`^[\d.]+$`)
	sizeUnit     = regexp.MustCompile(`(?i)^([kmgtp]i?b?|b|(kilo|kibi|mega|mebi|giga|gibi|tera|tebi|[kmgt])?bytes?|megs?|gigs?)(/s)?$`)
)

func (f *checkedFlag) Set(text string) error {
	if f.given && text != f.text {
		return fmt.Errorf("given twice, as %q and %q; it takes one value", f.text, text)
	}
	f.given, f.text, f.nextArg = true, text, f.flags.NArg()
	if integerType.MatchString(f.Type()) {
		text = leadingZeros.ReplaceAllString(text, "$1$2") // pflag would read an octal number
	}
	return f.Value.Set(text)
}

// continuedBy reports whether arg reads like the rest of the flag's value. A command's only
// argument is more likely to be the name that it needs.
func (f *checkedFlag) continuedBy(arg string, onlyArg bool) bool {
	kind := f.Type()
	if kind == "size" && plainNumber.MatchString(f.text) && sizeUnit.MatchString(arg) {
		return !onlyArg || len(arg) > 1
	}
	if onlyArg {
		return false
	}
	var err error
	switch {
	case kind == "bool":
		return strings.EqualFold(arg, "true") || strings.EqualFold(arg, "false")
	case kind == "size":
		_, err = units.ParseSize(arg)
	case kind == "duration":
		_, err = units.ParseDuration(arg)
	case kind == "policy":
		_, err = topology.ParseSettingKeyword("cleanupPolicy", arg)
	default:
		return integerType.MatchString(kind) && plainNumber.MatchString(arg)
	}
	return err == nil
}

// checkSplitValues rejects command lines such as "--retention-bytes 10 GB".
func checkSplitValues(c *cobra.Command, args []string) (err error) {
	if err := checkSplitConfig(c, args); err != nil {
		return err
	}
	c.LocalNonPersistentFlags().VisitAll(func(flag *pflag.Flag) {
		f, ok := flag.Value.(*checkedFlag)
		if !ok || !f.given || f.nextArg >= len(args) || f.nextArg == c.ArgsLenAtDash() {
			return
		}
		arg := args[f.nextArg]
		if !f.continuedBy(arg, len(args) == 1) {
			return
		}
		joined := f.text + arg
		for _, more := range args[f.nextArg+1:] {
			if !f.continuedBy(more, false) {
				break
			}
			joined += more
		}
		switch f.Type() {
		case "bool":
			joined = arg
		case "policy":
			joined = strings.TrimSuffix(f.text, ",") + "," + arg
		}
		err = Usagef(c, "%q reads like part of the value of --%s; write --%s=%s, or put %q before the flags if it is a name",
			arg, flag.Name, flag.Name, joined, arg)
	})
	return err
}

var sizeWithoutUnit = regexp.MustCompile(`(?i)bytes=[\d.]+$`)

// checkSplitConfig rejects command lines such as "--config retention.bytes=10 GB". A repeatable flag
// does not record its position, so any argument may be the unit.
func checkSplitConfig(c *cobra.Command, args []string) error {
	pairs, _ := c.Flags().GetStringArray("config") // none if c lacks the flag
	size := slices.IndexFunc(pairs, sizeWithoutUnit.MatchString)
	if size < 0 || len(args) < 2 || c.ArgsLenAtDash() >= 0 {
		return nil
	}
	for _, arg := range slices.Backward(args) {
		if sizeUnit.MatchString(arg) {
			return Usagef(c, "%q reads like part of the value of --config; write --config %s%s, or put the names after \"--\"", arg, pairs[size], arg)
		}
	}
	return nil
}

// checkMissingDashes rejects command lines such as "topics create orders partitions 12", which
// would treat the flag and its value as two more names. Arguments after "--" are always names.
func checkMissingDashes(c *cobra.Command, args []string) error {
	if dash := c.ArgsLenAtDash(); dash >= 0 {
		args = args[:dash]
	}
	for i := 0; i+1 < len(args); i++ {
		name, value := args[i], args[i+1]
		numeric := value != "" && '0' <= value[0] && value[0] <= '9'
		flag := c.Flags().Lookup(name)
		if len(name) == 1 && numeric {
			flag = c.Flags().ShorthandLookup(name)
		}
		switch {
		case flag == nil:
		case flag.Value.Type() == "bool" && value != "true" && value != "false":
		case i == 0 && !numeric: // the first argument is more likely to be the name that the command needs
		default:
			return Usagef(c, "%q reads like a flag without its dashes; write --%s=%s, or put the names after \"--\"",
				name+" "+value, flag.Name, value)
		}
	}
	return nil
}

// rejectEmptyFlags rejects a flag with an empty value, as from an unset shell variable: the command
// would act as if the flag were absent.
func rejectEmptyFlags(c *cobra.Command) (err error) {
	c.Flags().Visit(func(f *pflag.Flag) {
		list, isList := f.Value.(pflag.SliceValue)
		if f.Value.String() == "" && f.Name != "description" || isList && len(list.GetSlice()) == 0 {
			err = Usagef(c, "--%s must not be empty", f.Name)
		}
	})
	return err
}

package command

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/base/spelling"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// flagSynonyms maps flags of Kafka's tools and rpk to flags with the same meaning. Each applies only
// to commands that have the second flag and lack the first.
var flagSynonyms = map[string]string{
	"brokers": "broker", "bootstrap-server": "broker", "broker-list": "broker",
	"max-messages": "num", "topics": "topic", "set": "config", "add-config": "config",
	"to-offset": "to", "compression-codec": "compression",
	"topic-config": "config", "schema-version": "version", "level": "compatibility", "registry-subject": "subject",
}

// acceptSynonyms applies flagSynonyms to c.
func acceptSynonyms(c *cobra.Command) {
	renamed := map[string]string{}
	for synonym, name := range flagSynonyms {
		if c.Flag(name) != nil && c.Flag(synonym) == nil {
			renamed[synonym] = name
		}
	}
	c.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(cmp.Or(renamed[name], name))
	})
}

// equivalents explains flags that other tools have. when is a flag that the command must have, or a
// word of its usage line. The first match applies.
var equivalents = []struct{ flags, when, hint string }{
	{"--topic --topics -t", "TOPIC", "give the topic as an argument"},
	{"--group -g", "GROUP", "give the group as an argument"},
	{"--replication-factor --replicas -r --replica-assignment", "--partitions", "omit it: every partition has three replicas, or one on each broker of a smaller cluster"},
	{"--if-not-exists", "--partitions", "omit it: an existing topic is an error only if its settings differ"},
	{"--delete --delete-config -d", "--config", "use --config NAME=default"},
	{"--to-earliest", "--to", "use --to earliest"},
	{"--to-latest", "--to", "use --to latest"},
	{"--shift-by", "--to", "use --to +N or --to -N"},
	{"--by-duration", "--to", "use --to with a duration, such as 2h"},
	{"--execute --reset-offsets", "--to", "omit it: offsets change unless you pass --dry-run"},
	{"--all-topics", "--to", "repeat --topic for each topic that 'broker groups describe' lists"},
	{"--property --formatter --formatter-property", "--format", `use --json, or --format with placeholders such as '%k %v\n'`},
	{"--property --reader-property", "--key-delimiter", "use --key-delimiter for keys, and --header for headers"},
	{"--format -f", "--key-delimiter", "use --key-delimiter, --ndjson or --records"},
	{"--format --output -o", "--json", "use --json"},
	{"--timeout-ms -e --exit", "--follow", "omit it: the command exits at the end of the topics unless you pass --follow"},
	{"--isolation-level --read-committed", "--follow", "omit it: only committed records are read"},
	{"--allow-principal --principal", "--deny", "give the principal as an argument"},
	{"--deny-principal", "--deny", "give the principal as an argument, and pass --deny"},
	{"--allow-host --deny-host", "--host", "use --host"},
	{"--resource-pattern-type", "--prefix", "names are literal unless you pass --prefix"},
	{"--use-schema-registry", "--decode", "use --decode"},
	{"--schema-id", "--key-schema", "use --schema with an id or latest"},
	{"--schema-key-id", "--key-schema", "use --key-schema with an id or latest"},
	{"--schema-type", "--key-schema", "use --proto-message"},
	{"--schema", "SUBJECT FILE", "give the file as an argument"},
	{"--references", "--reference", "repeat --reference NAME=SUBJECT:VERSION"},
	{"--partitions", "--follow", "use --partition"},
	{"--acks --request-required-acks", "--key-delimiter", "omit it: a record is always acknowledged by a majority of its replicas"},
	{"--archive-url", "--archive-endpoint", "use --from"},
	{"--since", "--follow", "use --from"},
	{"--tail", "--follow", "use --offset -N for the last N records of each partition"},
	{"--grep", "--contains", "use --contains"},
	{"--profile", "--context", "use --context"},
	{
		"-X --command-config --command-property --consumer.config --producer.config --consumer-property --producer-property --password --sasl-mechanism --tls-enabled",
		"--broker", "commands use the HTTP port, not Kafka's client settings: pass --user with --password-file, --token-file, --ca-file or --context",
	},
}

// commandEquivalents maps commands of rpk and likely guesses, after the name of their parent here, to ours.
var commandEquivalents = map[string]string{
	"broker registry":             "schemas",
	"queues dlq":                  "queues dead",
	"queues pause":                "queues config --paused",
	"queues resume":               "queues config --paused=false",
	"topics alter-config":         "topics config",
	"topics add-partitions":       "topics config --partitions TOTAL",
	"schemas check-compatibility": "schemas register --dry-run",
	"schemas compatibility-level": "schemas config",
	"schemas mode":                "schemas config",
}

// verbSynonyms are groups of subcommand names with about the same meaning.
var verbSynonyms = []string{"config alter update edit set", "describe get show info", "list status", "delete remove drop", "create add new", "seek reset rewind"}

// unknownCommand returns the error for a name that is not a subcommand of c. It names the command
// that was probably meant, or else all subcommands.
func unknownCommand(c *cobra.Command, name string) error {
	var names []string
	for _, sub := range c.Commands() {
		if sub.IsAvailableCommand() {
			names = append(names, sub.Name())
		}
	}
	near, hint := c.SuggestionsFor(name), "expected "+strings.Join(names, ", ")
	for _, line := range verbSynonyms {
		if verbs := strings.Fields(line); slices.Contains(verbs, name) {
			near = append(slices.DeleteFunc(verbs, func(v string) bool { return !slices.Contains(names, v) }), near...)
		}
	}
	if ours, ok := commandEquivalents[c.Name()+" "+name]; ok {
		hint = fmt.Sprintf("use 'broker %s'", ours)
	} else if others := pathsOf(c.Root(), name); len(others) > 0 && (len(near) == 0 || len(others) == 1 && c == c.Root()) {
		hint = "use '" + strings.Join(others, "' or '") + "'"
	} else if len(near) > 0 {
		hint = fmt.Sprintf("did you mean %q?", near[0])
	}
	return fmt.Errorf("unknown command %q for %q; %s", name, c.CommandPath(), hint)
}

// pathsOf returns the commands with a name below c. A subcommand of c hides the deeper ones.
func pathsOf(c *cobra.Command, name string) (paths []string) {
	for _, sub := range c.Commands() {
		if sub.Name() == name {
			return []string{sub.CommandPath()}
		}
		paths = append(paths, pathsOf(sub, name)...)
	}
	return paths
}

// withEquivalent adds to the error for an unknown flag what c has instead.
func withEquivalent(c *cobra.Command, err error) error {
	if strings.Contains(c.Use, " -- ") && c.Flags().NArg() > 1 { // the flag belongs to the command to run
		return fmt.Errorf(`%w; put "--" before the command to run`, err)
	}
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok {
		return err
	}
	if c.HasSubCommands() && c.Flags().NArg() > 0 { // the flag belongs to a command that does not exist
		return unknownCommand(c, c.Flags().Arg(0))
	}
	flag := "--" + unknown.GetSpecifiedName()
	if name := unknown.GetSpecifiedName(); slices.ContainsFunc(c.Commands(), func(sub *cobra.Command) bool { return sub.Name() == name }) {
		return fmt.Errorf("unknown flag: %s; use '%s %s'", flag, c.CommandPath(), name)
	}
	if unknown.GetSpecifiedShortnames() != "" {
		flag = flag[1:]
	}
	for _, e := range equivalents {
		name, isFlag := strings.CutPrefix(e.when, "--")
		if !slices.Contains(strings.Fields(e.flags), flag) {
			continue
		}
		if isFlag && c.Flag(name) != nil {
			return fmt.Errorf("unknown flag: %s; %s", flag, e.hint)
		} else if !isFlag && strings.Contains(c.Use, name) {
			return fmt.Errorf("unknown flag: %s; %s: %s", flag, e.hint, strings.TrimSuffix(c.UseLine(), " [flags]"))
		}
	}
	flags := []string{"--help"}
	c.Flags().VisitAll(func(f *pflag.Flag) { flags = append(flags, "--"+f.Name) })
	// In a short name, two edits make another word.
	if nearest, edits := spelling.Nearest(flag, flags); edits <= min(2, len(flag)/3) && strings.HasPrefix(flag, "--") {
		return fmt.Errorf("%w; did you mean %s?", err, nearest)
	}
	return err
}

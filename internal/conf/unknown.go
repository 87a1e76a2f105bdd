package conf

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/base/spelling"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/spf13/pflag"
)

// serviceVariable matches the variables that Kubernetes injects for a Service such as skein or
// skein-kafka. SKEIN_PORT and SKEIN_KAFKA_PORT look like settings, so their values identify them.
var serviceVariable = regexp.MustCompile(`^SKEIN_([A-Z0-9_]+_)?(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?|PORT_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)$`)

// LoadStrict is Load for "broker serve", with an environment as os.Environ returns it. It also rejects
// unknown variables, except for others, and an empty SKEIN_AUTH.
func LoadStrict(flags *pflag.FlagSet, environ []string, others ...string) (Settings, error) {
	if err := checkVariables(environ, others...); err != nil {
		return Settings{}, err
	}
	values := map[string]string{}
	for _, entry := range environ {
		name, text, _ := strings.Cut(entry, "=")
		values[name] = text
	}
	s, err := Load(flags, func(name string) (string, bool) { return values[name], true })
	if err != nil {
		return Settings{}, err
	}
	// The image leaves this blank to be filled in, because nobody could reach its loopback address.
	if _, blank := values["SKEIN_AUTH"]; blank && s.Auth.LocalOnly() {
		return Settings{}, errors.New("SKEIN_AUTH is empty; " + AuthChoices)
	}
	return s, nil
}

// checkVariables rejects each variable that begins with SKEIN_, in any case, and is neither a setting
// nor one of others. A misspelled setting would silently keep its default. The errors quote no values,
// which may be secrets.
func checkVariables(environ []string, others ...string) error {
	var settings []string
	for _, row := range table {
		settings = append(settings, row.Env())
	}
	var errs []error
	for _, entry := range slices.Sorted(slices.Values(environ)) {
		name, text, _ := strings.Cut(entry, "=")
		upper := strings.ToUpper(strings.ReplaceAll(name, "-", "_"))
		known := slices.Contains(settings, name) || slices.Contains(others, name)
		injected := serviceVariable.MatchString(name) || strings.HasSuffix(name, "_PORT") && serviceLink(text)
		if known || injected || !strings.HasPrefix(upper, "SKEIN_") {
			continue
		}
		errs = append(errs, fmt.Errorf("%w variable %s: no such setting; the nearest is %s (see docs/reference/configuration.md)",
			topology.ErrInvalid, name, nearestVariable(upper, settings)))
	}
	return errors.Join(errs...)
}

// nearestVariable prefers a small slip, and then a setting with words appended, such as SKEIN_AUTH_MODE.
func nearestVariable(name string, settings []string) string {
	nearest, edits := spelling.Nearest(name, settings)
	prefixes := slices.DeleteFunc(slices.Clone(settings), func(s string) bool { return !strings.HasPrefix(name, s+"_") })
	if edits > 2 && len(prefixes) > 0 {
		nearest, _ = spelling.Nearest(name, prefixes)
	}
	return nearest
}

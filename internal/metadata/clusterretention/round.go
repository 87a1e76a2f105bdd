package clusterretention

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/conf"
	"github.com/skeinmq/skein/internal/core/topology"
)

// stored is what a broker keeps in its file.
type stored struct {
	// Limits may lack settings until they are confirmed.
	Limits conf.Limits `json:"limits"`
	// Confirmed means that some round has confirmed the limits. Otherwise they are only lower bounds.
	Confirmed bool `json:"confirmed"`
	// Unknown lists the settings whose values an older release has applied, but not stored.
	Unknown []conf.RetentionSetting `json:"unknown,omitempty"`
}

func (s stored) equal(other stored) bool {
	return s.Confirmed == other.Confirmed && maps.Equal(s.Limits, other.Limits) && slices.Equal(s.Unknown, other.Unknown)
}

// A report is a broker's part in a round.
type report struct {
	Settings conf.Limits             `json:"settings"` // with the defaults of those that are not explicit
	Explicit []conf.RetentionSetting `json:"explicit"`
	Stored   stored                  `json:"stored"`
}

func (r report) explicit(name conf.RetentionSetting) (conf.Limit, bool) {
	return r.Settings[name], slices.Contains(r.Explicit, name)
}

// A round holds what one broker has heard, including its own report.
type round struct {
	members  []topology.Ordinal // sorted
	replicas []topology.Ordinal // the members that replicate a range
	reports  map[topology.Ordinal]report
}

func (r round) heardAll() bool { return len(r.reports) == len(r.members) }

// confirms is step 4.
func (r round) confirms() bool {
	witnesses := 0
	for _, broker := range r.replicas {
		if r.reports[broker].Stored.Confirmed {
			witnesses++
		}
	}
	return r.heardAll() || witnesses >= topology.Majority(len(r.replicas))
}

// limits is steps 2 and 3. It omits the settings of which nothing is known yet.
func (r round) limits() conf.Limits {
	limits := conf.Limits{}
	for _, name := range conf.RetentionSettings {
		if limit := r.limit(name); limit > 0 {
			limits[name] = limit
		}
	}
	return limits
}

// unknown returns the settings that have no value because an older release has applied one.
func (r round) unknown() (names []conf.RetentionSetting) {
	for _, name := range conf.RetentionSettings {
		if r.limit(name) == 0 && r.listsUnknown(name) {
			names = append(names, name)
		}
	}
	return names
}

func (r round) listsUnknown(name conf.RetentionSetting) bool {
	for _, report := range r.reports {
		if slices.Contains(report.Stored.Unknown, name) {
			return true
		}
	}
	return false
}

func (r round) limit(name conf.RetentionSetting) conf.Limit {
	var longestExplicit, longestStored, longestDefault conf.Limit
	allExplicit := r.heardAll()
	hasValue := false
	for _, report := range r.reports {
		if value, ok := report.explicit(name); ok {
			longestExplicit = max(longestExplicit, value)
		} else {
			longestDefault = max(longestDefault, value)
			allExplicit = false
		}
		value, ok := report.Stored.Limits[name]
		longestStored = max(longestStored, value)
		if ok && report.Stored.Confirmed {
			hasValue = true
		}
	}
	switch {
	case allExplicit:
		return longestExplicit
	case hasValue:
		return max(longestExplicit, longestStored)
	case r.listsUnknown(name):
		return 0
	case r.heardAll(): // a new cluster
		return max(longestExplicit, longestStored, longestDefault)
	}
	return max(longestExplicit, longestStored)
}

// disagreements returns a trouble for each explicit setting of a broker that is shorter than the value
// in effect.
func (r round) disagreements(broker topology.Ordinal) (list []topology.Trouble) {
	for _, name := range conf.RetentionSettings {
		own, isExplicit := r.reports[broker].explicit(name)
		inEffect := r.limit(name)
		if !isExplicit || own >= inEffect {
			continue
		}
		list = append(list, topology.Trouble{
			What: fmt.Sprintf("its %s is %s, but %s stays in effect, because %s", name, name.Format(own), name.Format(inEffect), r.obstacle(name, own)),
			Do:   "Set the same value on all brokers, or finish the rolling restart that changes it. A shorter value applies once all of them run with it.",
		})
	}
	return list
}

// obstacle names the first member that keeps a setting from falling to want.
func (r round) obstacle(name conf.RetentionSetting, want conf.Limit) string {
	for _, broker := range r.members {
		report, responded := r.reports[broker]
		value, isExplicit := report.explicit(name)
		switch {
		case !responded:
			return fmt.Sprintf("broker %d does not respond", broker)
		case !isExplicit:
			return fmt.Sprintf("broker %d does not set it", broker)
		case value > want:
			return fmt.Sprintf("broker %d sets %s", broker, name.Format(value))
		}
	}
	return ""
}

// unknownTrouble asks for the value of a setting that is unknown.
func unknownTrouble(name conf.RetentionSetting) topology.Trouble {
	return topology.Trouble{
		What: fmt.Sprintf("its %s is %s, because an older release did not store its value, and not all brokers set one", name, name.Format(longest[name])),
		Do:   fmt.Sprintf("Restart every broker once with --%s. Its default is in 'broker serve --help'.", name),
	}
}

// pause returns the trouble of a broker whose rounds confirm nothing.
func (r round) pause() topology.Trouble {
	var silent []string
	for _, broker := range r.members {
		if _, responded := r.reports[broker]; !responded {
			silent = append(silent, fmt.Sprintf("broker %d", broker))
		}
	}
	return topology.Trouble{
		What: "it deletes nothing by the brokers' retention settings, because it cannot confirm them without " + strings.Join(silent, ", "),
		Do:   "Start the missing brokers. To free space meanwhile, set a retention on a topic.",
	}
}

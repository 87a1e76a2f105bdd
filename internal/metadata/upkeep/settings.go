package upkeep

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// checkSettings finds settings that must agree or differ across brokers. It skips the settings that
// a broker does not report.
func checkSettings(v *View) (list []Finding) {
	values := map[string]map[string][]topology.Ordinal{} // by setting and value
	advertisers := map[string][]topology.Ordinal{}
	for _, o := range slices.Sorted(maps.Keys(v.Surveys)) {
		s := v.Surveys[o]
		for name, value := range s.Settings {
			if values[name] == nil {
				values[name] = map[string][]topology.Ordinal{}
			}
			values[name][value] = append(values[name][value], o)
		}
		for _, address := range slices.Compact(s.Kafka[:]) {
			if address != "" {
				advertisers[address] = append(advertisers[address], o)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if len(values[name]) == 1 {
			continue
		}
		var texts []string
		for _, value := range slices.Sorted(maps.Keys(values[name])) {
			texts = append(texts, value+" on "+brokers(values[name][value]))
		}
		list = append(list, Finding{
			Kind: kindCluster, Where: "cluster", What: fmt.Sprintf("%s differs: %s", name, strings.Join(texts, "; ")),
			Do: "Use the same value on all brokers, or finish the rolling restart that changes it.",
		})
	}
	for _, address := range slices.Sorted(maps.Keys(advertisers)) {
		if who := advertisers[address]; len(who) > 1 {
			list = append(list, Finding{
				Kind: kindCluster, Where: "cluster", What: fmt.Sprintf("%s advertise the same Kafka address, %s", brokers(who), address),
				Do: "Give each broker its own address, for example with {ordinal} in kafka-advertise.",
			})
		}
	}
	return list
}

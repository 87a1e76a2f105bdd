package main

import "slices"

// unfinishedWorkloads returns the selected workloads that earlier results do not cover. A workload is
// measured again on all systems or on none, because they must take turns.
func (cfg config) unfinishedWorkloads(earlier results) (names []string) {
	description := describeSetup(cfg).Description
	for _, p := range cfg.pairings() {
		rounds := map[int]bool{}
		for _, r := range earlier {
			samePairing := r.System == p.system.name && r.Workload == p.workload.name
			sameSetup := r.Version == cfg.Versions[p.system.cluster] && r.Setup.Description == description
			if samePairing && sameSetup {
				rounds[r.Round] = true
			}
		}
		s := earlier.summarize(p.system.name, p.workload.name, cpuPerMillion)
		unfinished := len(rounds) < cfg.rounds(p.workload) || s.failed || s.cold || s.noisy
		if unfinished && !slices.Contains(names, p.workload.name) {
			names = append(names, p.workload.name)
		}
	}
	// The failover has no warm-up of its own. It relies on that of the same load without a fault.
	if slices.Contains(names, "kill") && !slices.Contains(names, "e2e") {
		names = append(names, "e2e")
	}
	return names
}

package main

import (
	"path/filepath"
	"slices"
	"strings"
)

// A secured run measures each product twice: as it is installed, and with TLS on every port and logins.
const (
	securedSuffix   = "-secured" // of the names of systems and clusters
	securedDefaults = "-rounds=3 -warmup=30m"
)

// securedRows are the workloads of a secured run, in the order of its table.
var securedRows = []struct{ workload, title string }{
	{"100b", "Produce 100 B, zstd"},
	{"1k-none", "Produce 1 KiB, uncompressed"},
	{"drain", "Read a backlog"},
	{"job-100", "Work off jobs, 100 per receive"},
	{"job-1", "Work off jobs, 1 per receive"},
	{"post-500", "One record per POST, 500/s"},
	{"post", "One record per POST, 64 connections"},
}

// securable are the systems that have a secured twin.
var securable = []string{skeinDefault, skeinKafka, baseline, baselineKafka, apacheKafka, jetStream}

// withSecuredTwins returns the systems, each followed by its twin if it has one.
func withSecuredTwins(plain []system) (all []system) {
	for _, s := range plain {
		all = append(all, s)
		if !slices.Contains(securable, s.name) {
			continue
		}
		twin := s
		twin.name += securedSuffix
		twin.title += ", secured"
		twin.cluster += securedSuffix
		twin.mirrors = s.runsAs()
		all = append(all, twin)
	}
	return all
}

// isSecured and plainName take the name of a system or a cluster.
func isSecured(name string) bool   { return strings.HasSuffix(name, securedSuffix) }
func plainName(name string) string { return strings.TrimSuffix(name, securedSuffix) }

// securedLike returns the name of a plain system, or that of its twin if other is secured.
func securedLike(other, plain string) string {
	if isSecured(other) {
		return plain + securedSuffix
	}
	return plain
}

// inSecuredRun reports whether a secured run includes w on s, provided that w applies to s.
func inSecuredRun(s system, w workload) bool {
	for _, r := range securedRows {
		if r.workload == w.name {
			return slices.Contains(securable, plainName(s.name))
		}
	}
	return false
}

// securedTable renders the CPU time of the secured rows in Markdown, followed by their marks and setup.
func securedTable(all results) string {
	g := newGrid(all, "Broker CPU µs per record")
	rows := all.rows(cpuPerMillion)
	for _, wanted := range securedRows {
		i := slices.IndexFunc(rows, func(r row) bool { return r.workload.name == wanted.workload })
		if i >= 0 {
			g.row(wanted.title, rows[i])
		}
	}
	return g.finish() + all.setupText()
}

// publishSecured writes a secured run into the performance page of the checkout at root.
func publishSecured(all results, root string) error {
	chosen, err := publishedResults(all, inSecuredRun)
	if err != nil {
		return err
	}
	err = checkOneSetup(chosen)
	if err != nil {
		return err
	}
	return replaceBlock(filepath.Join(root, performancePage), securedMarker, securedTable(chosen))
}

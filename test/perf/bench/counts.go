package main

import (
	"bytes"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sync/errgroup"
)

// A counts run reports the work that Skein does for a record, which varies far less than its CPU time.
// It reports no times, because counting slows the brokers.
const countsDefaults = "-rounds=3"

// The counts, each summed over the brokers.
const (
	requests       metric = "requests"
	systemCalls    metric = "syscalls"
	fsyncs         metric = "fsyncs"
	replications   metric = "commits"
	peerFrames     metric = "frames"
	peerCalls      metric = "calls"
	networkBytes   metric = "bytes"
	allocations    metric = "allocs"
	allocatedBytes metric = "allocBytes"
)

var countSections = []section{
	{requests, "Client requests per record"},
	{systemCalls, "System calls per record"},
	{fsyncs, "Fsyncs per record"},
	{replications, "Replicated group commits per record"},
	{peerFrames, "Peer frames per record"},
	{peerCalls, "Peer calls per record"},
	{networkBytes, "Bytes on the network per record"},
	{allocations, "Allocations per record"},
	{allocatedBytes, "Allocated bytes per record"},
}

// countedSeries are the broker's metrics that add up to a count. A series must have the label, if one is given.
var countedSeries = []struct {
	count       metric
	name, label string
}{
	{requests, "skein_http_requests_total", ""},
	{requests, "skein_produce_requests_total", `door="http"`}, // the loads' writes bypass net/http
	{requests, "skein_kafka_requests_total", ""},
	{replications, "skein_replication_round_seconds_count", ""},
	{peerFrames, "skein_peer_frames_total", `direction="out"`},
	{peerCalls, "skein_peer_calls_total", ""},
	{allocations, "go_memstats_mallocs_total", ""},
	{allocatedBytes, "go_memstats_alloc_bytes_total", ""},
}

var (
	countedSystems   = []string{skeinDefault, skeinKafka, baseline, baselineKafka}
	countedWorkloads = []string{"e2e", "post", "100b", "1k-none", "drain", "job-1", "job-100"}
)

// inCountsRun reports whether a counts run includes w on s, provided that w applies to s.
func inCountsRun(s system, w workload) bool {
	return slices.Contains(countedSystems, s.name) && slices.Contains(countedWorkloads, w.name)
}

// startCounting makes the cluster's meters report counts. Its brokers must not restart afterwards.
func (c *cluster) startCounting() error {
	err := mountTracefs()
	if err != nil {
		return err
	}
	for _, b := range c.brokers {
		b.kernel, err = openKernelCounters(b.process.Pid)
		if err != nil {
			return err
		}
	}
	c.counted = true
	return nil
}

// readCounts returns the cluster's totals. It reads the brokers concurrently, because their load continues.
func (c *cluster) readCounts() (figures, error) {
	byBroker := make([]figures, len(c.brokers))
	var reading errgroup.Group
	for i, b := range c.brokers {
		reading.Go(func() (err error) {
			byBroker[i], err = b.readCounts()
			return err
		})
	}
	err := reading.Wait()
	totals := figures{}
	for _, counts := range byBroker {
		for count, value := range counts {
			totals[count] += value
		}
	}
	return totals, err
}

// metricsClient asks for no compression, whose cost would count as the broker's work.
var metricsClient = &http.Client{Transport: &http.Transport{DisableCompression: true}, Timeout: roundTimeout}

func (b *broker) readCounts() (figures, error) {
	counts, err := b.kernel.read()
	if err != nil {
		return nil, err
	}
	page, err := readBody(metricsClient.Get("http://" + b.host.addr + ":9253/metrics"))
	if err != nil {
		return nil, err
	}
	reported, err := sumSeries(page)
	maps.Copy(counts, reported)
	return counts, err
}

// sumSeries adds up the countedSeries of a page in Prometheus's text format.
func sumSeries(page []byte) (figures, error) {
	counts := figures{}
	for line := range bytes.Lines(page) {
		valueAt := bytes.LastIndexByte(line, ' ')
		if valueAt < 0 {
			continue
		}
		name, labels, _ := strings.Cut(string(line[:valueAt]), "{")
		for _, series := range countedSeries {
			if name != series.name || !strings.Contains(labels, series.label) {
				continue
			}
			value, err := strconv.ParseFloat(string(bytes.TrimSpace(line[valueAt:])), 64)
			if err != nil {
				return nil, err
			}
			counts[series.count] += value
		}
	}
	return counts, nil
}

// minus returns the increase of each count.
func (f figures) minus(earlier figures) figures {
	increase := figures{}
	for count, value := range f {
		increase[count] = max(0, value-earlier[count])
	}
	return increase
}

func (f figures) dividedBy(records float64) figures {
	quotients := figures{}
	for count, value := range f {
		quotients[count] = value / records
	}
	return quotients
}

//go:build integration

package truth

import (
	"fmt"
	"slices"
)

func apiProbes(w world) []probe {
	return slices.Concat(groupProbes(), topicProbes(w), queueProbes(w), otherProbes())
}

func groupProbes() []probe {
	lags := facts{}
	for _, g := range readers {
		lags.set(g.lag(), g.name, "lag")
	}
	probes := []probe{jsonProbe("/v1/groups", "/v1/groups", lags, func(v value, f facts) {
		for _, g := range v.get("groups").list() {
			f.set(unless(g.get("incomplete").isTrue(), g.get("lag").text()), g.get("name").text(), "lag")
		}
	})}
	for _, g := range []group{billing, archiver, exporter, work} {
		probes = append(probes, describeProbe(g), lagProbe(g))
	}
	settings := facts{"maxDeliveries": "9"}
	return append(probes, fieldProbe("/v1/groups/{group}/config", "/v1/groups/archiver/config", settings))
}

func describeProbe(g group) probe {
	want := facts{}
	for p, end := range ends[g.topic] {
		want.set(g.committed(p), g.topic, p, "committed")
		want.set(end, g.topic, p, "end")
		want.set(g.lagOn(p), g.topic, p, "lag")
	}
	return jsonProbe("/v1/groups/{group}", "/v1/groups/"+g.name, want, func(v value, f facts) {
		for _, p := range v.get("partitions").list() {
			for _, field := range []string{"committed", "end", "lag"} {
				f.set(p.get(field).text(), p.get("topic").text(), p.get("partition").text(), field)
			}
		}
	})
}

func lagProbe(g group) probe {
	want := facts{"status": g.status(), "lag": fmt.Sprint(g.lag())}
	for p, end := range ends[g.topic] {
		want.set(end, g.topic, p, "logEnd")
		want.set(g.lagOn(p), g.topic, p, "lag")
	}
	return jsonProbe("/v1/groups/{group}/lag", "/v1/groups/"+g.name+"/lag", want, func(v value, f facts) {
		f["status"] = v.get("status").text()
		f["lag"] = v.get("lag").text()
		for _, p := range v.get("partitions").list() {
			for _, field := range []string{"logEnd", "lag"} {
				f.set(unless(p.get("unknown").isTrue(), p.get(field).text()), p.get("topic").text(), p.get("partition").text(), field)
			}
		}
	})
}

func topicProbes(w world) []probe {
	orders := facts{}
	for p, end := range ends["orders"] {
		orders.set(0, p, "start")
		orders.set(end, p, "highWatermark")
		orders.set(w.orderBytes[p], p, "bytes")
	}
	describe := func(v value, f facts) {
		for _, log := range v.get("logs").list() {
			p := log.get("partition").text()
			endUnknown := log.get("endUnknown").isTrue()
			f.set(unless(endUnknown, log.get("start").text()), p, "start")
			f.set(unless(endUnknown, log.get("highWatermark").text()), p, "highWatermark")
			f.set(unless(log.get("sizeUnknown").isTrue(), log.get("bytes").text()), p, "bytes")
		}
	}
	const records = "/v1/topic/{topic}/partitions/{partition}/records"
	return []probe{
		jsonProbe("/v1/topics", "/v1/topics", present(topics...), names("topics", "name")),
		jsonProbe("/v1/topics/{topic}", "/v1/topics/orders", orders, describe),
		fieldProbe("/v1/topics/{topic}/retention", "/v1/topics/jobs/retention", facts{"heldBytes": w.heldBytes}),
		fieldProbe(records, "/v1/topic/audit/partitions/0/records?last=1", facts{"start": "0", "highWatermark": "17", "next": "17"}),
	}
}

func queueProbes(w world) []probe {
	counts := facts{"backlog": fmt.Sprint(work.lag()), "dead": "1", "leased": "0", "acked": "0", "lost": "0"}
	list := func(v value, f facts) {
		for _, q := range v.get("queues").list() {
			fields(counts)(q, f)
		}
	}
	jobs := facts{}
	for p, end := range ends[work.topic] {
		for offset := work.committed(p); offset < end; offset++ {
			jobs.set("ready", "job", p, offset)
		}
	}
	listJobs := func(v value, f facts) {
		for _, job := range v.get("jobs").list() {
			f.set(job.get("state").text(), "job", job.get("partition").text(), job.get("offset").text())
		}
	}
	const route, path = "/v1/queues/{queue}", "/v1/queues/work"
	return []probe{
		jsonProbe("/v1/queues", "/v1/queues", counts, list),
		fieldProbe(route, path, counts),
		jsonProbe(route+"/jobs", path+"/jobs", jobs, listJobs),
		fieldProbe(route+"/jobs/{id}", path+"/jobs/"+w.deadJob, facts{"state": "dead", "reason": "broken", "deliveries": "1"}),
		jsonProbe(route+"/workers", path+"/workers", present(), names("workers", "name")),
		jsonProbe(route+"/dead-letters", path+"/dead-letters", present(w.deadJob), names("letters", "id")),
		fieldProbe(route+"/dead-letters/errors", path+"/dead-letters/errors", facts{"total": "1"}),
		jsonProbe("/v1/groups/{group}/dead-letters", "/v1/groups/work/dead-letters", present(w.deadJob), names("letters", "id")),
		fieldProbe("/v1/groups/{group}/dead-letters/errors", "/v1/groups/work/dead-letters/errors", facts{"total": "1"}),
	}
}

func otherProbes() []probe {
	return derived([]probe{
		jsonProbe("/v1/schedules", "/v1/schedules", present("nightly"), names("schedules", "name")),
		fieldProbe("/v1/schedules/{name}", "/v1/schedules/nightly", facts{"paused": "true"}),
		jsonProbe("/v1/transactions", "/v1/transactions", present("tx"), names("transactions", "id")),
		fieldProbe("/v1/transactions/{id}", "/v1/transactions/tx", facts{"state": "Ongoing"}),
		jsonProbe("/registry/subjects", "/registry/subjects", present("order"), names("", "")),
	})
}

// clusterProbes check that a dead broker is never shown as ready.
func clusterProbes(down []int) []probe {
	want := facts{}
	for _, ordinal := range down {
		want.set(false, "broker", ordinal, "is ready")
	}
	extract := func(v value, f facts) {
		for _, b := range v.get("brokers").list() {
			if ordinal := b.get("ordinal").number(); slices.Contains(down, ordinal) {
				f.set(b.get("ready").isTrue(), "broker", ordinal, "is ready")
			}
		}
	}
	probes := []probe{jsonProbe("/v1/cluster", "/v1/cluster", want, extract)}
	if len(down) == 0 {
		return probes
	}
	health := func(p page, f facts) { f.set(p.stat("Brokers and ranges") == "Healthy", "healthy") }
	return append(probes,
		fieldProbe("/v1/brokers/{ordinal}", fmt.Sprint("/v1/brokers/", down[0]), facts{"ready": "false"}),
		pageProbe("/ui/cluster", facts{"healthy": "false"}, health),
	)
}

func burrowProbes() []probe {
	const route, path = "/v3/kafka/{cluster}", "/v3/kafka/skein"
	offsets := facts{}
	for p, end := range ends["orders"] {
		offsets.set(end, p)
	}
	listOffsets := func(v value, f facts) {
		for p, end := range v.get("offsets").list() {
			f.set(end.text(), p)
		}
	}
	probes := []probe{
		jsonProbe(route+"/topic", path+"/topic", present(topics...), names("topics", "")),
		jsonProbe(route+"/topic/{topic}", path+"/topic/orders", offsets, listOffsets),
		jsonProbe(route+"/topic/{topic}/consumers", path+"/topic/audit/consumers", present(readersOf("audit")...), names("consumers", "")),
		jsonProbe(route+"/consumer", path+"/consumer", present(readersOf("")...), names("consumers", "")),
	}
	for view, g := range map[string]group{"/status": archiver, "/lag": reports} {
		want := facts{"status.status": g.status(), "status.totallag": fmt.Sprint(g.lag())}
		probes = append(probes, fieldProbe(route+"/consumer/{consumer}"+view, path+"/consumer/"+g.name+view, want))
	}
	lags := facts{}
	for p := range ends[billing.topic] {
		lags.set(billing.lagOn(p), p, "lag")
	}
	return derived(append(probes, jsonProbe(route+"/consumer/{consumer}", path+"/consumer/billing", lags, func(v value, f facts) {
		for p, window := range v.get("topics.orders").list() {
			f.set(window.get("current-lag").text(), p, "lag")
		}
	})))
}

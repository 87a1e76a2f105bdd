package upkeep

import (
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Finding is one thing that is wrong.
type Finding struct {
	Kind    string   `json:"kind"`              // cluster, broker, ring, generation, replica, zone or records
	Where   string   `json:"where"`             // the broker, range or log that it is about
	What    string   `json:"what"`              // is wrong
	Do      string   `json:"do"`                // about it
	Records int64    `json:"records,omitempty"` // that are concerned
	Logs    []string `json:"logs,omitempty"`    // that are concerned, all of them
}

// Kinds of findings.
const (
	kindCluster    = "cluster"    // the brokers do not agree which cluster they are
	kindBroker     = "broker"     // one does not do its work
	kindRing       = "ring"       // a part of the ring is led by nobody, or by two
	kindGeneration = "generation" // a range takes no writes
	kindReplica    = "replica"    // a range or log has fewer copies than it should
	kindZone       = "zone"       // replicas share a zone, or may
	kindRecords    = "records"    // copies differ, or there is none
)

// checkRing tells what is wrong with brokers, ring and generations.
func checkRing(v *View) []Finding {
	if v.Waits != "" {
		return []Finding{{Kind: kindCluster, Where: "cluster", What: "not bootstrapped; waiting for " + v.Waits, Do: "Start all brokers with the same list."}}
	}
	list := append(checkBrokers(v), checkSettings(v)...)
	open := v.open()
	list = append(list, checkTiles(open)...)
	for i := range open {
		list = append(list, v.checkGeneration(&open[i])...)
	}
	return append(list, v.checkZones(open)...)
}

func checkBrokers(v *View) (list []Finding) {
	refuse := map[topology.Ordinal]bool{} // those that have trouble with another are there
	for _, s := range v.Surveys {
		for _, t := range s.Troubles {
			if t.Peer != nil {
				refuse[*t.Peer] = true
			}
		}
	}
	ids := map[string][]topology.Ordinal{} // brokers by cluster id
	for o := range topology.Ordinal(v.Size) {
		where := fmt.Sprintf("broker %d", o)
		s, ok := v.Surveys[o]
		for _, t := range s.Troubles {
			list = append(list, Finding{Kind: kindBroker, Where: where, What: t.What, Do: t.Do})
		}
		for _, b := range v.Brokers {
			if t, behind := b.Failure(topology.WorkReplication); behind && b.Ordinal == o {
				list = append(list, Finding{Kind: kindBroker, Where: where, What: t.What, Do: t.Do})
			}
		}
		impairment := v.impairment(o)
		if impairment != nil {
			what := fmt.Sprintf("impaired (%s): %s", impairment.Cause, impairment.Detail)
			list = append(list, Finding{Kind: kindBroker, Where: where, What: what, Do: impairment.Advice()})
		}
		isRunning := refuse[o] || impairment != nil
		if !ok && isRunning {
			continue
		}
		if !ok {
			list = append(list, Finding{
				Kind: kindBroker, Where: where, What: "not responding",
				Do: "Start the broker. If its disk is lost, use an empty data directory; repair restores the data.",
			})
			continue
		}
		ids[s.Cluster.String()] = append(ids[s.Cluster.String()], o)
		if !s.Ready {
			list = append(list, Finding{Kind: kindBroker, Where: where, What: "not ready: " + strings.Join(s.Reasons, "; "), Do: "If this persists, check the broker's log."})
		}
		if s.Size != v.Size { // epochs taken from file modification times differ between hosts
			list = append(list, Finding{
				Kind: kindCluster, Where: where, What: fmt.Sprintf("reports %d brokers (epoch %d), but the contacted broker reports %d (epoch %d)", s.Size, s.Epoch, v.Size, v.Epoch),
				Do: "Give all brokers the same list.",
			})
		}
	}
	if len(ids) > 1 {
		var texts []string
		for id, who := range ids {
			texts = append(texts, brokers(who)+": "+id)
		}
		slices.Sort(texts)
		list = append(list, Finding{
			Kind: kindCluster, Where: "cluster", What: "brokers belong to different clusters: " + strings.Join(texts, "; "),
			Do: "Correct the broker list on the misconfigured brokers.",
		})
	}
	return list
}

// checkTiles finds holes between the open generations, and two that cover the same tokens.
func checkTiles(open []topology.Generation) (list []Finding) {
	if len(open) == 0 {
		return []Finding{{Kind: kindRing, Where: "ring", What: "no ranges are known", Do: "Start the brokers, and read their logs."}}
	}
	for i, g := range open {
		next := open[(i+1)%len(open)]
		switch {
		case g.End == next.Start && (len(open) == 1 || g.Start != next.Start):
		case len(open) > 1 && overlap(g.Range, next.Range):
			list = append(list, Finding{
				Kind: kindRing, Where: rangeName(g.Range), What: fmt.Sprintf("overlaps %s: %s and %d lead the same keys", rangeName(next.Range), brokers([]topology.Ordinal{g.Leader}), next.Leader),
				Do: "This is a bug. Stop producing, keep all data directories, and report it.",
			})
		default:
			list = append(list, Finding{
				Kind: kindRing, Where: rangeName(g.Range), What: fmt.Sprintf("no leader for tokens from %d to %d", g.End, next.Start),
				Do: "Start the brokers that are not responding.",
			})
		}
	}
	return list
}

// checkGeneration asks whether g is open at a majority of its replicas, and whether these are the ones that it names.
func (v *View) checkGeneration(g *topology.Generation) (list []Finding) {
	where := rangeName(g.Range)
	add := func(kind, do, format string, args ...any) {
		list = append(list, Finding{Kind: kind, Where: where, What: fmt.Sprintf(format, args...), Do: do})
	}
	here, waits, between := 0, "", false
	var replaced []topology.Ordinal
	for _, r := range g.Replicas {
		s, ok := v.Surveys[r.Ordinal]
		if !ok {
			continue // told as a broker that does not answer, or one that has left
		}
		if !v.serves(r) {
			replaced = append(replaced, r.Ordinal)
			add(kindReplica, "The leader adds the new disk in the next generation. If this persists, check the leader's log.",
				"broker %d has a new disk that is not yet a replica", r.Ordinal)
			continue
		}
		i := slices.IndexFunc(s.Ranges, func(known topology.RangeStatus) bool { return known.Generation.ID() == g.ID() })
		if i < 0 {
			continue
		}
		here++
		if known := s.Ranges[i]; known.State == topology.RangeWaiting && waits == "" {
			waits = known.Waits
		} else if known.State == topology.RangeBetween {
			between = true
		}
	}
	if len(replaced) >= topology.Majority(len(g.Replicas)) { // nothing of what else is wrong passes before that is seen to
		list = nil
		if !slices.ContainsFunc(g.Replicas, func(r topology.Replica) bool { return slices.Contains(replaced, r.Ordinal) && !v.holds(r) }) {
			add(kindGeneration, "Start all brokers and keep their data; the range then resumes by itself. If a disk is lost, see 'broker cluster recover'.",
				"%s lost power; rejecting writes", brokers(replaced))
			return list
		}
		add(kindGeneration, "Run 'broker cluster recover' to see what was lost and how to resume.",
			"the disks of %s were replaced; quorum lost, rejecting writes", brokers(replaced))
		return list
	}
	switch n := len(g.Replicas); {
	case here < topology.Majority(n):
		add(kindGeneration, "Start the brokers that are down. If their disks are lost, see 'broker cluster recover'.",
			"version %d is open at %d of %d replicas; rejecting writes", g.Version, here, n)
	case waits != "":
		add(kindGeneration, "Start those brokers. If their disks are lost, see 'broker cluster recover'.", "rejecting writes; waiting for %s", waits)
	case between:
		add(kindGeneration, "Wait for the leader election to finish.", "writes are paused")
	}
	if s, ok := v.Surveys[g.Leader]; ok && s.Run != nil && *s.Run != g.Run {
		add(kindGeneration, "Wait for the broker to open a new generation.", "broker %d has restarted since it became leader", g.Leader)
	}
	if want := min(3, v.Size); len(g.Replicas) < want {
		add(kindReplica, "Start the missing brokers; they join automatically.", "has %d of %d replicas", len(g.Replicas), want)
	}
	if leaving := removedAt(g, v.Size); len(leaving) > 0 {
		add(kindReplica, "Keep decommissioning brokers running until they have drained.", "still replicated on decommissioning %s", brokers(leaving))
	}
	return list
}

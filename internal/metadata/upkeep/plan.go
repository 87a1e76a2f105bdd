package upkeep

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/core/placement"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Plan is what a change would do.
type Plan struct {
	Change     string  `json:"change"`
	Moves      []Move  `json:"moves"`
	Risks      []Risk  `json:"risks"`      // what to see to before
	CopyBefore int64   `json:"copyBefore"` // bytes that are copied before the first write goes to a new leader: none, ever (P2)
	CopyAfter  int64   `json:"copyAfter"`  // bytes that repair copies in the background afterwards (P6)
	Copies     []Copy  `json:"copies"`     // of them, by the broker that fetches
	Groups     []Pause `json:"groups"`     // whose consumers wait a moment

	GroupsUnknown bool `json:"groupsUnknown,omitempty"` // Groups may lack some, which could not be read

	NarrowTopics []NarrowTopic `json:"narrowTopics,omitempty"` // only in a plan to scale

	// These are set by EstimateTime.
	CopySeconds int64  `json:"copySeconds,omitempty"` // until the slowest broker has finished
	Drain       *Drain `json:"drain,omitempty"`
}

// Move is a part of the ring whose leader or replicas change.
type Move struct {
	token.Range
	From     topology.Ordinal   `json:"from"` // leader now
	To       topology.Ordinal   `json:"to"`   // leader then
	Replicas []topology.Ordinal `json:"replicas"`
	Logs     int                `json:"logs"`
	Bytes    int64              `json:"bytes"` // that one replica holds of them
}

// Risk is a part of the ring that loses its majority by the change, or nearly.
type Risk struct {
	Where string `json:"where"`
	// Range is set if Where names one.
	Range *token.Range `json:"-"`
	What  string       `json:"what"`
	Stops bool         `json:"stops"` // writes stop: do not do it now
}

// Copy is what one broker has to fetch.
type Copy struct {
	Broker topology.Ordinal `json:"broker"`
	Bytes  int64            `json:"bytes"`

	Shortfall int64 `json:"shortfall,omitempty"` // bytes of disk space that the broker lacks for it
}

// Pause is a consumer group some of whose partitions get another leader.
type Pause struct {
	Group      string `json:"group"`
	Partitions int    `json:"partitions"` // that get another leader
	Of         int    `json:"of"`         // all that it consumes
}

// PlanScale predicts the effects of scaling to n brokers. addedZones optionally gives the zone of
// each new broker. Errors wrap topology.ErrInvalid.
func PlanScale(v View, n int, addedZones ...string) (Plan, error) {
	if n < 1 || n > token.MaxSize {
		return Plan{}, fmt.Errorf("%w number of brokers: %d; must be from 1 to %d", topology.ErrInvalid, n, token.MaxSize)
	}
	open, err := v.begun()
	if err != nil {
		return Plan{}, err
	}
	zones, err := v.zonesAfter(n, addedZones)
	if err != nil {
		return Plan{}, err
	}
	p := newPlan(fmt.Sprintf("from %d to %d brokers", v.Size, n))
	if n > v.Size && len(zones.Names()) > 0 {
		p.Change += ", adding to zones " + strings.Join(zones[v.Size:], ", ")
	}
	if warning, ok := tooFewZones(zones); ok && len(zones.Names()) < len(v.zones().Names()) {
		p.Risks = append(p.Risks, Risk{Where: "cluster", What: warning})
	}
	target := placement.New(zones)
	all := v.holders()
	fetches := map[topology.Ordinal]int64{}
	expired := map[topology.Ordinal]int64{} // the part of fetches
	for _, piece := range target.Pieces(startsOf(open)) {
		g, _ := covering(open, piece.Start)
		to := target.At(piece.Start).Replicas
		logs, bytes := all.within(piece)
		leader, ok := v.firstFit(to)
		if !ok {
			leader = to[0]
		}
		if g.Leader != leader || !sameMembers(g.Ordinals(), to) {
			p.Moves = append(p.Moves, Move{Range: piece, From: g.Leader, To: leader, Replicas: to, Logs: len(logs), Bytes: bytes})
		}
		for _, o := range to {
			for _, h := range logs {
				if n := h.Bytes - all[h.Log][o].Bytes; n > 0 {
					fetches[o] += n
					expired[o] += min(n, max(0, h.Expired-all[h.Log][o].Expired))
				}
			}
		}
	}
	for i := range open {
		p.Risks = append(p.Risks, v.scaleRisks(all, &open[i], n)...)
	}
	if n < placement.ReplicationFactor && n < v.Size {
		p.Risks = append(p.Risks, Risk{Where: "cluster", What: "with fewer than three brokers, writes stop whenever one is down"})
	}
	for _, o := range slices.Sorted(maps.Keys(fetches)) {
		p.CopyAfter += fetches[o]
		p.Copies = append(p.Copies, Copy{Broker: o, Bytes: fetches[o]})
	}
	p.checkSpace(&v, expired)
	p.NarrowTopics = all.narrowTopics(target)
	p.pauses(&v, func(at token.Token) bool {
		return slices.ContainsFunc(p.Moves, func(m Move) bool { return m.From != m.To && m.Contains(at) })
	})
	return p, nil
}

// PlanRestart predicts the effects of restarting one broker. Errors wrap topology.ErrInvalid.
func PlanRestart(v View, o topology.Ordinal) (Plan, error) {
	if o < 0 || int(o) >= v.Size {
		return Plan{}, fmt.Errorf("%w broker: %d; must be from 0 to %d", topology.ErrInvalid, o, v.Size-1)
	}
	return v.planOutage(fmt.Sprintf("restart of broker %d", o), []topology.Ordinal{o})
}

// planOutage predicts the effects of some brokers going down together.
func (v *View) planOutage(change string, down []topology.Ordinal) (Plan, error) {
	open, err := v.begun()
	if err != nil {
		return Plan{}, err
	}
	p, all := newPlan(change), v.holders()
	for i := range open {
		g := &open[i]
		if !hasAny(g, down) {
			continue
		}
		if slices.Contains(down, g.Leader) {
			logs, bytes := all.within(g.Range)
			m := Move{Range: g.Range, From: g.Leader, To: g.Leader, Replicas: g.Ordinals(), Logs: len(logs), Bytes: bytes}
			var remaining []topology.Ordinal
			for _, r := range g.Replicas {
				if !slices.Contains(down, r.Ordinal) && v.serves(r) {
					remaining = append(remaining, r.Ordinal)
				}
			}
			if next, ok := v.firstFit(remaining); ok {
				m.To = next
			}
			p.Moves = append(p.Moves, m)
		}
		if risk, ok := v.without(g, down); ok {
			p.Risks = append(p.Risks, risk)
		}
	}
	p.Risks = append(p.Risks, v.catchUpRisks(down)...)
	p.pauses(v, func(at token.Token) bool {
		return slices.ContainsFunc(p.Moves, func(m Move) bool { return m.Contains(at) })
	})
	return p, nil
}

// catchUpRisks lists the replicas that share a range with a broker in down and are still catching up.
func (v *View) catchUpRisks(down []topology.Ordinal) (list []Risk) {
	for _, r := range v.Ranges {
		if !hasAny(&r.Generation, down) {
			continue
		}
		for _, p := range r.Replicas {
			if !slices.Contains(down, p.Ordinal) && (p.Missing > 0 || p.Connected && !p.InStep) {
				list = append(list, Risk{Where: rangeName(r.Generation.Range), Range: new(r.Generation.Range), What: fmt.Sprintf("broker %d is still catching up", p.Ordinal)})
			}
		}
	}
	return list
}

// hasAny reports whether any of the brokers is a replica of g.
func hasAny(g *topology.Generation, list []topology.Ordinal) bool {
	return slices.ContainsFunc(g.Replicas, func(r topology.Replica) bool { return slices.Contains(list, r.Ordinal) })
}

func newPlan(change string) Plan {
	return Plan{Change: change, Moves: []Move{}, Risks: []Risk{}, Copies: []Copy{}, Groups: []Pause{}}
}

// begun are the open generations of a cluster that has some.
func (v *View) begun() ([]topology.Generation, error) {
	open := v.open()
	if v.Waits != "" || len(open) == 0 {
		return nil, fmt.Errorf("%w: the cluster has not bootstrapped yet", topology.ErrConflict)
	}
	if bad := checkTiles(open); len(bad) > 0 {
		return nil, fmt.Errorf("%w: %s: %s; see 'broker cluster verify'", topology.ErrConflict, bad[0].Where, bad[0].What)
	}
	return open, nil
}

func startsOf(generations []topology.Generation) (starts []token.Token) {
	for i := range generations {
		starts = append(starts, generations[i].Start)
	}
	return starts
}

// removedAt returns the replicas of g that a cluster of the given size does not include.
func removedAt(g *topology.Generation, size int) []topology.Ordinal {
	return slices.DeleteFunc(g.Ordinals(), func(o topology.Ordinal) bool { return int(o) < size })
}

func sameMembers(a, b []topology.Ordinal) bool {
	return slices.Equal(slices.Sorted(slices.Values(a)), slices.Sorted(slices.Values(b)))
}

// holders are the logs, and what each broker holds of them.
type holders map[topology.LogID]map[topology.Ordinal]topology.Holding

func (v *View) holders() holders {
	all := holders{}
	for o, list := range v.Logs {
		for _, h := range list {
			if all[h.Log] == nil {
				all[h.Log] = map[topology.Ordinal]topology.Holding{}
			}
			all[h.Log][o] = h
		}
	}
	return all
}

// within are the logs of a part of the ring, as the broker tells them that has most, and their bytes.
func (all holders) within(of token.Range) (logs []topology.Holding, bytes int64) {
	for _, by := range all {
		var most topology.Holding
		for _, h := range by {
			if h.Bytes >= most.Bytes {
				most = h
			}
		}
		if of.Contains(most.Layout.Token(most.Log.Partition)) {
			logs = append(logs, most)
			bytes += most.Bytes
		}
	}
	return logs, bytes
}

// serves tells whether a replica is there, with its disk.
func (v *View) serves(r topology.Replica) bool {
	s, ok := v.Surveys[r.Ordinal]
	return ok && (s.Disk == nil || *s.Disk == r.Disk)
}

// without tells what is left of a generation when some brokers are away; false when that is no risk.
func (v *View) without(g *topology.Generation, away []topology.Ordinal) (Risk, bool) {
	if err := v.checkRelays(g, away); err != nil {
		return Risk{Where: rangeName(g.Range), Range: new(g.Range), What: err.Error(), Stops: true}, true
	}
	left, need := 0, topology.Majority(len(g.Replicas))
	var missing []topology.Ordinal
	var causes []string
	for _, r := range g.Replicas {
		if slices.Contains(away, r.Ordinal) {
			continue
		}
		failure := v.checkReplicates(r.Ordinal)
		if !slices.Contains(away, g.Leader) {
			failure = cmp.Or(failure, v.checkConnected(g, r))
		}
		warnings := []error{
			v.checkUnimpaired(r.Ordinal), cmp.Or(failure, v.checkKeepsUp(r.Ordinal)), v.checkWork(r.Ordinal, topology.WorkReads),
		}
		for _, err := range warnings {
			if err != nil {
				causes = append(causes, err.Error())
			}
		}
		switch {
		case failure != nil, v.isStalled(r.Ordinal):
		case v.serves(r):
			left++
		default:
			missing = append(missing, r.Ordinal)
		}
	}
	what := fmt.Sprintf("%d of %d replicas remain, the minimum for a quorum", left, len(g.Replicas))
	if left < need {
		what = fmt.Sprintf("%d of %d replicas remain, which is not a quorum", left, len(g.Replicas))
	} else if left > need {
		what = fmt.Sprintf("%d of %d replicas remain", left, len(g.Replicas))
	}
	if len(missing) > 0 {
		causes = append(causes, brokers(missing)+" already down")
	}
	what = strings.Join(append(causes, what), "; ")
	return Risk{Where: rangeName(g.Range), Range: new(g.Range), What: what, Stops: left < need}, left < need || len(causes) > 0
}

// scaleRisks are those of a generation when the cluster has n brokers: it can only be closed by a majority, and its records must be on
// staying brokers before the decommissioning brokers go.
func (v *View) scaleRisks(all holders, g *topology.Generation, n int) (list []Risk) {
	if risk, ok := v.without(g, nil); ok {
		list = append(list, risk)
	}
	leaving := removedAt(g, n)
	if stay := len(g.Replicas) - len(leaving); len(leaving) > 0 && stay < topology.Majority(len(g.Replicas)) {
		if _, bytes := all.within(g.Range); bytes != 0 {
			list = append(list, Risk{Where: rangeName(g.Range), Range: new(g.Range), What: fmt.Sprintf(
				"its quorum depends on %s; keep the processes and their disks until draining completes", brokers(leaving))})
		}
	}
	return list
}

// pauses are the groups with live members that consume partitions that move.
func (p *Plan) pauses(v *View, moves func(token.Token) bool) {
	p.GroupsUnknown = v.GroupsUnknown
	for _, g := range v.Groups {
		pause := Pause{Group: g.Name}
		for _, part := range g.Partitions {
			if part.Owner == "" {
				continue
			}
			pause.Of++
			if moves(part.Token) {
				pause.Partitions++
			}
		}
		if pause.Partitions > 0 {
			p.Groups = append(p.Groups, pause)
		}
	}
}

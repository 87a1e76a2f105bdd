package upkeep

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// ViewSource supplies a View. Calls may overlap.
type ViewSource interface {
	// Overview is the cluster as the broker sees it that is asked.
	Overview(ctx context.Context) (topology.Overview, error)
	// Survey is what a broker tells of itself.
	Survey(ctx context.Context, broker topology.Ordinal) (topology.Survey, error)
	// Holdings is what a broker holds of each log, by topic id and partition.
	Holdings(ctx context.Context, broker topology.Ordinal) ([]topology.Holding, error)
	// GroupDetails returns the assignments of the groups that have members. With an error, it returns
	// those that it could read.
	GroupDetails(ctx context.Context) ([]topology.GroupDetail, error)
}

// Source also supplies the checksums and history that verification needs.
type Source interface {
	ViewSource
	// Sum has a broker read a part of a log, up to maxBytes.
	Sum(ctx context.Context, broker topology.Ordinal, log topology.LogID, from, to topology.Offset, maxBytes int64) (topology.Sum, error)
	// History is the generations that covered a token, oldest first.
	History(ctx context.Context, at token.Token) ([]topology.Generation, error)
}

// View is a cluster as its brokers told it, one after the other.
type View struct {
	topology.Overview
	Surveys map[topology.Ordinal]topology.Survey    // of the brokers that answered
	Logs    map[topology.Ordinal][]topology.Holding // of the same, unless their disk is stalled

	Groups        []topology.GroupDetail
	GroupsUnknown bool // some or all of them could not be read
}

// Look is LookAtReplicas, and also reads the groups. Those need a quorum, and a plan is useful without them.
func Look(ctx context.Context, s ViewSource) (View, error) {
	v, err := LookAtReplicas(ctx, s)
	if err != nil || v.Waits != "" {
		return v, err
	}
	v.Groups, err = s.GroupDetails(ctx)
	if err != nil {
		v.GroupsUnknown = true
		return v, ctx.Err()
	}
	return v, nil
}

// LookAtReplicas asks all brokers, and needs no quorum. One that does not respond is left out of Surveys
// and Logs. Errors are those of the broker that is asked first.
func LookAtReplicas(ctx context.Context, s ViewSource) (View, error) {
	v, err := look(ctx, s)
	if err != nil || v.Waits != "" {
		return v, err
	}
	for o := range v.Surveys {
		if v.isStalled(o) {
			continue // listing its logs would wait for its disk
		}
		logs, err := s.Holdings(ctx, o)
		switch {
		case ctx.Err() != nil:
			return v, ctx.Err()
		case err != nil:
			delete(v.Surveys, o)
		default:
			v.Logs[o] = logs
		}
	}
	return v, nil
}

// look leaves out the logs and groups.
func look(ctx context.Context, s ViewSource) (View, error) {
	overview, err := s.Overview(ctx)
	v := View{Overview: overview, Surveys: map[topology.Ordinal]topology.Survey{}, Logs: map[topology.Ordinal][]topology.Holding{}}
	if err != nil {
		return v, err
	}
	var all sync.WaitGroup
	var mu sync.Mutex
	for o := range topology.Ordinal(v.Size) {
		all.Go(func() {
			if survey, err := s.Survey(ctx, o); err == nil {
				mu.Lock()
				defer mu.Unlock()
				v.Surveys[o] = survey
			}
		})
	}
	all.Wait()
	return v, ctx.Err()
}

// open are the latest generations that any broker knows, by start. A generation that overlaps one of a higher version is closed (O16),
// whoever has not heard of that yet.
func (v *View) open() []topology.Generation {
	known := map[topology.GenerationID]topology.Generation{}
	for _, r := range v.Ranges {
		known[r.Generation.ID()] = r.Generation
	}
	for _, s := range v.Surveys {
		for _, r := range s.Ranges {
			known[r.Generation.ID()] = r.Generation
		}
	}
	all := slices.Collect(maps.Values(known))
	open := slices.DeleteFunc(slices.Clone(all), func(g topology.Generation) bool {
		return slices.ContainsFunc(all, func(other topology.Generation) bool {
			return other.Version > g.Version && overlap(g.Range, other.Range)
		})
	})
	slices.SortFunc(open, func(a, b topology.Generation) int {
		return cmp.Or(cmp.Compare(a.Start, b.Start), cmp.Compare(a.Version, b.Version))
	})
	return open
}

// replicaAt returns the state of g and of one of its replicas according to reporter. If the reporter
// does not know them, the state is empty and Missing is -1.
func (v *View) replicaAt(reporter topology.Ordinal, g *topology.Generation, replica topology.Ordinal) (state string, _ topology.ReplicaStatus) {
	for _, s := range v.Surveys[reporter].Ranges {
		if s.Generation.ID() != g.ID() {
			continue
		}
		if i := slices.IndexFunc(s.Replicas, func(p topology.ReplicaStatus) bool { return p.Ordinal == replica }); i >= 0 {
			return s.State, s.Replicas[i]
		}
	}
	return "", topology.ReplicaStatus{Missing: -1}
}

func overlap(a, b token.Range) bool { return a.Contains(b.Start) || b.Contains(a.Start) }

// covering is the open generation that a token lies in.
func covering(open []topology.Generation, at token.Token) (topology.Generation, bool) {
	for _, g := range open {
		if g.Contains(at) {
			return g, true
		}
	}
	return topology.Generation{}, false
}

// nameOf is how people call a log.
func nameOf(h *topology.Holding) string {
	name := h.Name + "/" + strconv.Itoa(int(h.Log.Partition))
	if h.Positions {
		return "positions of " + name
	}
	return name
}

// rangeName names a range by the token that it begins with, as the other commands show it.
func rangeName(r token.Range) string { return fmt.Sprintf("range %d", r.Start) }

// brokers lists ordinals: "broker 1", "brokers 1, 2 and 5".
func brokers(list []topology.Ordinal) string {
	texts := make([]string, len(list))
	for i, o := range list {
		texts[i] = strconv.Itoa(int(o))
	}
	switch n := len(texts); n {
	case 0:
		return "no broker"
	case 1:
		return "broker " + texts[0]
	default:
		return "brokers " + strings.Join(texts[:n-1], ", ") + " and " + texts[n-1]
	}
}

// few lists some names and how many more there are.
func few(names []string) string {
	const most = 4
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

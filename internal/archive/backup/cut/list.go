package cut

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/archive/objectstore"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	cutsPrefix = "cuts/"
	timeLayout = "20060102T150405.000Z"
)

// Info is what a listing shows of a cut. Its key holds every field but Bytes.
type Info struct {
	Key        string    `json:"key"`
	Cluster    string    `json:"cluster"`
	Time       time.Time `json:"time"`
	Parent     time.Time `json:"-"`
	Consistent bool      `json:"consistent"`
	Bytes      int64     `json:"bytes"` // of the cut itself, without records
}

func (c *Cut) info() Info {
	i := Info{Cluster: c.Cluster, Time: c.Time.UTC(), Parent: c.Parent.UTC(), Consistent: c.Inconsistent == ""}
	i.Key = i.key()
	return i
}

// key is cuts/<cluster>/<time>-<ms since the parent, or 0>[-inconsistent].
func (i Info) key() string {
	var sinceParent int64
	if !i.Parent.IsZero() {
		sinceParent = i.Time.Sub(i.Parent).Milliseconds()
	}
	key := fmt.Sprintf("%s%s/%s-%d", cutsPrefix, i.Cluster, i.Time.Format(timeLayout), sinceParent)
	if !i.Consistent {
		key += "-inconsistent"
	}
	return key
}

func parseKey(key string) (i Info, ok bool) {
	cluster, name, _ := strings.Cut(strings.TrimPrefix(key, cutsPrefix), "/")
	fields := strings.Split(name, "-")
	at, err := time.Parse(timeLayout, fields[0])
	if err != nil || len(fields) < 2 {
		return i, false
	}
	i = Info{Key: key, Cluster: cluster, Time: at, Consistent: len(fields) == 2}
	if ms, _ := strconv.ParseInt(fields[1], 10, 64); ms > 0 {
		i.Parent = at.Add(-time.Duration(ms) * time.Millisecond)
	}
	return i, i.key() == key
}

// List returns the cuts of all clusters, oldest first. It ignores keys that no broker wrote.
func List(ctx context.Context, store objectstore.Store) ([]Info, error) {
	return list(ctx, store, cutsPrefix)
}

// ListOf is List for one cluster.
func ListOf(ctx context.Context, store objectstore.Store, cluster string) ([]Info, error) {
	return list(ctx, store, cutsPrefix+cluster+"/")
}

func list(ctx context.Context, store objectstore.Store, prefix string) (cuts []Info, _ error) {
	objects, err := store.List(ctx, prefix)
	if err != nil {
		return nil, err
	}
	for _, o := range objects {
		if i, ok := parseKey(o.Key); ok {
			i.Bytes = o.Size
			cuts = append(cuts, i)
		}
	}
	slices.SortStableFunc(cuts, func(a, b Info) int { return a.Time.Compare(b.Time) })
	return cuts, nil
}

// Select returns the newest consistent cut of a listing that is not after at, unless at is zero. The
// error matches topology.ErrNotFound.
func Select(cuts []Info, at time.Time) (Info, error) {
	for _, i := range slices.Backward(cuts) {
		if i.Consistent && (at.IsZero() || !i.Time.After(at)) {
			return i, nil
		}
	}
	switch oldest := slices.IndexFunc(cuts, func(i Info) bool { return i.Consistent }); {
	case len(cuts) == 0:
		return Info{}, notFound("the store has no cuts")
	case oldest < 0:
		return Info{}, notFound("the store has no consistent cut")
	default:
		return Info{}, notFound(fmt.Sprintf("no consistent cut is as old as %s; the oldest is from %s", FormatTime(at), FormatTime(cuts[oldest].Time)))
	}
}

// OfCluster returns the cuts of one cluster. An empty id stands for the only cluster that has cuts.
// An error lists the clusters to choose from.
func OfCluster(cuts []Info, id string) ([]Info, error) {
	byCluster := map[string][]Info{}
	for _, i := range cuts {
		byCluster[i.Cluster] = append(byCluster[i.Cluster], i)
	}
	if id == "" && len(byCluster) <= 1 {
		return cuts, nil
	}
	if own := byCluster[id]; id != "" && own != nil {
		return own, nil
	}
	var choices strings.Builder
	for _, cluster := range slices.Sorted(maps.Keys(byCluster)) {
		own := byCluster[cluster]
		fmt.Fprintf(&choices, "\n  %q from %s to %s", cluster, FormatTime(own[0].Time), FormatTime(own[len(own)-1].Time))
	}
	if id == "" {
		return nil, fmt.Errorf("the store has cuts of several clusters; choose one with --cluster%s", &choices)
	}
	return nil, fmt.Errorf("the store has no cuts of cluster %q%s", id, &choices)
}

type notFound string

func (e notFound) Error() string { return string(e) }
func (notFound) Unwrap() error   { return topology.ErrNotFound }

// FormatTime returns the time of a cut as commands print and accept it.
func FormatTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

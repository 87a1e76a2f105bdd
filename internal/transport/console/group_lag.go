package console

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/lag"
	"github.com/skeinmq/skein/internal/topology"
)

type groupPage struct{ charts *history }

type groupView struct {
	lag.GroupStatus
	Chart    *chart
	List     list[lagRow]
	Troubled []lagRow // partitions that are not OK, worst first
	Largest  int64    // lag of one partition
}

type lagRow struct{ lag.PartitionStatus }

func (p lagRow) Offset() string {
	if last, ok := p.Committed(); ok {
		return formatCount(last.Offset)
	}
	return "–"
}

func (p groupPage) show(r *request) (any, error) {
	g, err := loadLag(r)
	if err != nil {
		return nil, err
	}
	now, key := time.Now(), seriesKey{r.Caller.Principal, g.Cluster, r.Get("group")}
	v := groupView{GroupStatus: g, Chart: newChart(p.charts.extend(key, now, lagSeries(g, now.UnixMilli())...))}
	rows := make([]lagRow, len(g.Partitions))
	for i, partition := range g.Partitions {
		rows[i], v.Largest = lagRow{partition}, max(v.Largest, partition.Lag)
	}
	slices.SortStableFunc(rows, func(a, b lagRow) int { return cmp.Compare(b.Status, a.Status) })
	v.Troubled = slices.DeleteFunc(slices.Clone(rows), func(p lagRow) bool { return p.Status <= lag.OK })
	v.List = paginate(r, rows)
	return v, nil
}

// loadLag falls back to the committed offsets if a broker's lag monitor is off or has no verdict.
func loadLag(r *request) (g lag.GroupStatus, _ error) {
	name := r.Get("group")
	if r.Broker == nil {
		if g = lagOf(r, name); g.Status == lag.NotFound {
			return g, fmt.Errorf("%w: %.255q", topology.ErrUnknownGroup, name)
		}
		return g, nil
	}
	detail, err := describeGroup(r) // also authorizes lagOf
	if err != nil {
		return g, err
	}
	g = lagOf(r, name)
	g.Members = len(detail.Members)
	if g.Status != lag.NotFound {
		return g, nil
	}
	for _, p := range detail.Partitions {
		status := lag.PartitionStatus{Topic: p.Topic, Partition: int32(p.Partition), Member: p.Owner, LogEnd: int64(p.End), Lag: p.Lag}
		if p.Committed != nil {
			status.Window = []lag.Slot{{Offset: int64(*p.Committed), Lag: lag.Unknown}}
		}
		g.Partitions, g.Lag = append(g.Partitions, status), g.Lag+p.Lag
	}
	return g, nil
}

// lagSeries estimates the group's total lag over the span of its commit windows.
func lagSeries(g lag.GroupStatus, now int64) []point {
	const steps = 30
	from := now
	for _, p := range g.Partitions {
		if i := slices.IndexFunc(p.Window, func(s lag.Slot) bool { return s.Lag != lag.Unknown }); i >= 0 {
			from = min(from, p.Window[i].Time)
		}
	}
	from = max(from, now-historySpan.Milliseconds())
	var points []point
	for at := now; at >= from; at -= max(1000, (now-from)/steps) {
		total := point{at: at}
		for _, p := range g.Partitions {
			total.value += lagAt(p.Window, point{now, p.Lag}, at)
		}
		points = append(points, total)
	}
	slices.Reverse(points)
	return points
}

// lagAt interpolates between the commits of a window and the current lag.
func lagAt(window []lag.Slot, current point, at int64) int64 {
	next := current
	for _, s := range slices.Backward(window) {
		if s.Lag == lag.Unknown || s.Time >= next.at {
			continue
		}
		if s.Time <= at {
			return s.Lag + int64(float64(next.value-s.Lag)*float64(at-s.Time)/float64(next.at-s.Time))
		}
		next = point{s.Time, s.Lag}
	}
	return next.value
}

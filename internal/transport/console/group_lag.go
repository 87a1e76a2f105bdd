package console

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

type groupView struct {
	lag.GroupStatus
	Chart    *chart
	List     list[lagRow]
	Troubled []lagRow // partitions that are not OK, worst first
	Largest  int64    // lag of one partition

	Blocked   blockedView
	WorkQueue *queueView // nil for a consumer group

	Letters     *letterCount // of a native group
	LeftNoTrace bool         // see lag.HasLeftNoTrace
}

// Verdict returns the name of the group's status, or of a partition's.
func (v groupView) Verdict(s lag.Status) badge {
	if v.WorkQueue != nil {
		return verdictOfReader(s, v.WorkQueue.Settings)
	}
	return verdictOf(s)
}

// IsPartial reports whether the totals are only lower bounds.
func (v groupView) IsPartial() bool {
	return v.OmitsTopics || v.Incomplete || v.LeftNoTrace || v.HasUnknownLag()
}

// IsBlank reports whether nothing is known about the lag.
func (v groupView) IsBlank() bool { return v.IsPartial() && v.Lag == 0 }

type lagRow struct{ lag.PartitionStatus }

func (p lagRow) Offset() string {
	if last, ok := p.Committed(); ok {
		return formatCount(last.Offset)
	}
	return "–"
}

func (p lagRow) IsLagUnknown() bool { return p.Status == lag.Unknown }

// URL links to the first record that the group has not committed, or else to the newest records.
func (p lagRow) URL() string {
	if last, ok := p.Committed(); ok && p.Lag > 0 {
		return recordURL(p.Topic, topology.Partition(p.Partition), topology.Offset(max(last.Offset, p.LogStart)))
	}
	return link("/ui/topic", "topic", p.Topic, "partition", p.Partition)
}

func showGroup(r *request) (any, error) {
	g, detail, err := loadLag(r)
	// Pages that know only a name link to a queue as a group. A redirect would lose a form's error.
	if detail.Queue != nil && r.Queue == nil && !r.isPost() {
		return redirect(withQuery("/ui/queue", r.in.URL.Query(), []any{"group", "", "queue", r.Group()})), nil
	}
	if err != nil {
		return nil, err
	}
	g = g.WithUnknownLag()
	blocked := loadBlocked(r, detail)
	g = withFailingRecords(g, blocked.Rows)
	leftNoTrace := lag.HasLeftNoTrace(detail.Summary())
	mayMissTrouble := g.Incomplete || g.OmitsTopics || leftNoTrace
	if mayMissTrouble && g.Status <= lag.OK {
		g.Status = lag.Unknown
	}
	var history lag.History
	if source := r.Lag[r.Cluster()]; source != nil {
		history = source.History(r.ctx, r.Group())
	}
	v := groupView{GroupStatus: g, Blocked: blocked, LeftNoTrace: leftNoTrace, Chart: newChart(lagSeries(g, history, time.Now().UnixMilli()))}
	rows := make([]lagRow, len(g.Partitions))
	for i, partition := range g.Partitions {
		rows[i], v.Largest = lagRow{partition}, max(v.Largest, partition.Lag)
	}
	slices.SortStableFunc(rows, func(a, b lagRow) int { return cmp.Compare(b.Status, a.Status) })
	v.Troubled = slices.DeleteFunc(slices.Clone(rows), func(p lagRow) bool { return p.Status <= lag.OK })
	v.List = paginate(r, rows)
	if isNative := r.Broker != nil && detail.Kafka == nil && detail.Queue == nil; isNative {
		letters, cancel := newLetterCounter(r)
		defer cancel()
		v.Letters = new(letters.ofGroup(r.Group()))
	}
	v.WorkQueue, err = loadQueue(r, g, detail)
	return v, err
}

// withFailingRecords warns at once of the failures that the page lists. The monitor waits until they last.
func withFailingRecords(g lag.GroupStatus, blocked []blockedRow) lag.GroupStatus {
	for i := range g.Partitions {
		p := &g.Partitions[i]
		isFailing := slices.ContainsFunc(blocked, func(b blockedRow) bool {
			return b.Topic == p.Topic && int32(b.Partition) == p.Partition && b.Error != "" && !b.Passed
		})
		if isFailing && p.Status <= lag.OK {
			p.Status = lag.Warn
			p.Cause = "a record is failing, and blocks the handler"
			g.Status = max(g.Status, lag.Warn)
		}
	}
	return g
}

// loadLag falls back to the committed offsets if a broker's lag monitor is off or has no verdict.
func loadLag(r *request) (g lag.GroupStatus, detail topology.GroupDetail, err error) {
	name := r.Group()
	if r.Broker == nil {
		g, err = lagOf(r, name)
		if err == nil && g.Status == lag.NotFound {
			err = fmt.Errorf("%w: %.255q", topology.ErrUnknownGroup, name)
		}
		return g, detail, err
	}
	if detail, err = describeGroup(r); err != nil { // also authorizes lagOf
		return g, detail, err
	}
	g, _ = lagOf(r, name) // the description stands in for an unknown lag
	g.Members = len(detail.Members)
	g.Incomplete = g.Incomplete || detail.Incomplete
	g.OmitsTopics = g.OmitsTopics || detail.OmitsTopics
	if g.Status != lag.NotFound {
		return g, detail, nil
	}
	for _, p := range detail.Partitions {
		status := lag.PartitionStatus{Topic: p.Topic, Partition: int32(p.Partition), Member: p.Owner, LogEnd: int64(p.End), Lag: p.Lag}
		status.LogStart = int64(p.Start)
		status.WaitsFor = p.WaitsFor
		if p.Committed != nil {
			status.Window = []lag.Slot{{Offset: int64(*p.Committed), Lag: lag.Unknown}}
		}
		g.Partitions, g.Lag = append(g.Partitions, status), g.Lag+p.Lag
	}
	return g, detail, nil
}

// lagSeries returns the group's total lag over time. Each topic's part comes from its history, and
// outside that from the partitions' commit windows.
func lagSeries(g lag.GroupStatus, history lag.History, now int64) []lag.Point {
	const steps = 120
	from, windows := now, map[string][][]lag.Point{}
	for _, p := range g.Partitions {
		var window []lag.Point
		for _, s := range p.Window {
			if s.Lag != lag.Unknown && s.Time < now {
				window = append(window, lag.Point{At: s.Time, Value: s.Lag})
			}
		}
		window = append(window, lag.Point{At: now, Value: p.Lag})
		windows[p.Topic], from = append(windows[p.Topic], window), min(from, window[0].At)
		if past := history[p.Topic]; len(past) > 0 {
			from = min(from, past[0].At)
		}
	}
	from = max(from, now-chartSpan.Milliseconds())
	var points []lag.Point
	for at := now; at >= from; at -= max(1000, (now-from)/steps) {
		total := lag.Point{At: at}
		for topic, partitions := range windows {
			if past := history[topic]; len(past) > 0 && at <= past[len(past)-1].At && at >= past[0].At {
				total.Value += interpolate(past, at)
				continue
			}
			for _, window := range partitions {
				total.Value += interpolate(window, at)
			}
		}
		points = append(points, total)
	}
	slices.Reverse(points)
	return points
}

// interpolate returns the value of a non-empty series at a time. Beyond its ends it is constant.
func interpolate(series []lag.Point, at int64) int64 {
	next := series[len(series)-1]
	for _, p := range slices.Backward(series) {
		if p.At <= at && at < next.At {
			return p.Value + int64(math.Round(float64(next.Value-p.Value)*float64(at-p.At)/float64(next.At-p.At)))
		}
		next = p
		if p.At <= at {
			break
		}
	}
	return next.Value
}

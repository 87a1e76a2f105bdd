package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

type clusterView struct {
	Info       core.ClusterInfo
	Health     badge
	Brokers    []*brokerRow
	Copies     []copyRow
	Ranges     []rangeRow
	RangePage  list[rangeRow]
	Zones      []string
	Ready      int
	Stored     int64
	ReplicaLag int64
	Rate       *rate // nil until the second reading
	Chart      *chart

	// These totals are lower bounds, because a broker or a range's leader has not reported.
	IsStoredPartial, IsLagPartial, IsRatePartial bool
}

type brokerRow struct {
	topology.BrokerStatus
	Rate       *rate
	Share      float64 // percent of the ring that it leads
	ReplicaLag int64
	DiskUsed   int64

	IsLagPartial bool
}

// copyRow is a broker that is copying older records.
type copyRow struct {
	topology.RepairStatus
	Broker topology.Ordinal
}

func (c copyRow) TotalBytes() int64 { return c.CopiedBytes + c.MissingBytes }

func (brokerRow) StallingAdvice() string { return topology.StallingAdvice }
func (brokerRow) LossAdvice() string     { return topology.LossAdvice }

type rangeRow struct {
	topology.RangeStatus
	Arc       arc
	Health    badge
	Zone      string // of the leader
	ZoneIndex int
}

// IsLed reports whether the generation's leader has reported the range, and reaches a quorum of it.
func (r rangeRow) IsLed() bool { return r.State == topology.RangeOpen && r.Health.Tone != "bad" }

func showCluster(r *request) (any, error) {
	v, err := loadCluster(r)
	if err != nil {
		return nil, err
	}
	return v, nil
}

func loadCluster(r *request) (*clusterView, error) {
	info, err := r.Broker.Metadata.DescribeCluster(r.ctx, r.Caller)
	if err != nil {
		return nil, err
	}
	v := &clusterView{Info: info, Health: badge{"Healthy", "ok"}}
	rates := r.Throughput.observe(time.Now(), info.Brokers)
	for _, b := range info.Brokers {
		v.addBroker(&brokerRow{BrokerStatus: b, Rate: rates[b.Ordinal]})
	}
	for _, status := range info.Ranges {
		v.addRange(status)
	}
	v.RangePage = paginate(r, v.Ranges)
	v.Chart = r.Throughput.chart()
	return v, nil
}

func (v *clusterView) addBroker(b *brokerRow) {
	v.Brokers = append(v.Brokers, b)
	if b.Ready {
		v.Ready++
	}
	if !b.Ready || b.Impaired != nil || b.Stalling != nil || len(b.Troubles) > 0 {
		v.Health = badge{"Degraded", "warn"}
	}
	if b.Zone != "" && !slices.Contains(v.Zones, b.Zone) {
		v.Zones = append(v.Zones, b.Zone)
	}
	if b.Repair != nil && b.Repair.MissingRecords > 0 {
		v.Copies = append(v.Copies, copyRow{*b.Repair, b.Ordinal})
	}
	v.IsStoredPartial = v.IsStoredPartial || b.Usage == nil
	v.IsRatePartial = v.IsRatePartial || b.Rate == nil
	if u := b.Usage; u != nil {
		v.Stored += u.StoredBytes
		b.DiskUsed = u.DiskBytes - u.FreeBytes
	}
	if b.Rate != nil {
		v.Rate = cmp.Or(v.Rate, &rate{})
		v.Rate.Records += b.Rate.Records
		v.Rate.Bytes += b.Rate.Bytes
	}
}

// broker returns a blank row for a broker that has left the cluster.
func (v *clusterView) broker(o topology.Ordinal) *brokerRow {
	if i := slices.IndexFunc(v.Brokers, func(b *brokerRow) bool { return b.Ordinal == o }); i >= 0 {
		return v.Brokers[i]
	}
	return &brokerRow{}
}

func (v *clusterView) addRange(s topology.RangeStatus) {
	health := rangeHealth(s)
	row := rangeRow{RangeStatus: s, Arc: arcOf(s.Generation.Range), Health: health}
	if row.IsLed() {
		leader := v.broker(s.Generation.Leader)
		from, to := turns(s.Generation.Range)
		leader.Share += 100 * (to - from)
		row.Zone = leader.Zone
		row.ZoneIndex = slices.Index(v.Zones, leader.Zone)
	}
	v.addReplicaLag(row)
	if health.Tone == "bad" || health.Tone == "warn" && v.Health.Tone == "ok" {
		v.Health = health
	}
	v.Ranges = append(v.Ranges, row)
}

func (v *clusterView) addReplicaLag(r rangeRow) {
	isKnown := map[topology.Ordinal]bool{}
	for _, replica := range r.Replicas {
		behind := replica.LagRecords + max(replica.Missing, 0)
		v.broker(replica.Ordinal).ReplicaLag += behind
		v.ReplicaLag += behind
		isKnown[replica.Ordinal] = r.IsLed() && replica.Missing >= 0
	}
	for _, o := range r.Generation.Ordinals() {
		if !isKnown[o] {
			v.broker(o).IsLagPartial = true
			v.IsLagPartial = true
		}
	}
}

func rangeHealth(s topology.RangeStatus) badge {
	connected, inSync := 0, 0
	for _, replica := range s.Replicas {
		if replica.Connected {
			connected++
			faulty := replica.Fault != nil && replica.Fault.Lasting
			if replica.InStep && replica.Missing == 0 && !faulty {
				inSync++
			}
		}
	}
	switch {
	case s.State == topology.RangeBetween:
		return badge{"Changing leader", "warn"}
	case s.State == topology.RangeWaiting || connected <= len(s.Replicas)/2:
		return badge{"Unavailable", "bad"}
	case inSync < len(s.Replicas):
		return badge{"Under-replicated", "warn"}
	}
	return badge{"In sync", "ok"}
}

func showGenerations(r *request) (any, error) {
	all, err := r.Broker.Metadata.Generations(r.ctx, r.Caller, nil)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(all, func(a, b topology.Generation) int { return cmp.Compare(b.Timestamp, a.Timestamp) })
	return paginate(r, all), nil
}

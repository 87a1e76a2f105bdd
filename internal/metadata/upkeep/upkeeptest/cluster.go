// Package upkeeptest models cluster states that real brokers do not stay in, such as missing or
// diverged replicas.
package upkeeptest

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Cluster is an editable snapshot of a cluster. It implements upkeep.Source.
type Cluster struct {
	Size        int
	Generations []topology.Generation        // open ones
	Members     map[topology.Ordinal]*Member // reachable brokers
	Groups      []topology.GroupDetail
	GroupsErr   error                 // what reading the groups returns
	Past        []topology.Generation // closed ones
	Recovered   []topology.Replica    // disks that were declared lost
}

// Member is one broker of a Cluster.
type Member struct {
	Disk, Run uuid.UUID
	Reasons   []string // why it is not ready
	Troubles  []topology.Trouble
	Unheard   map[topology.GenerationID]bool // generations that it does not know
	Copies    map[string]*Copy               // by TOPIC/PARTITION
}

// Copy is a replica of a log, with one record of 100 bytes at each offset.
type Copy struct {
	Topic      string
	Partition  int
	Start, End topology.Offset
	Lacks      map[topology.Offset]bool
	Wrong      map[topology.Offset]bool // offsets whose records differ from the other replicas
	Compaction topology.Compaction
	Decided    topology.OffsetSpan
}

const recordBytes = 100

// partitions is the partition count of every topic.
const partitions = 12

func numbered(kind byte, n int) (id uuid.UUID) {
	id[0], id[6], id[8], id[15] = kind, 0x40, 0x80, byte(n)
	return id
}

// NewCluster returns a healthy cluster whose topic "orders" has 100 records in each partition.
func NewCluster(size int) *Cluster {
	c := &Cluster{Size: size, Members: map[topology.Ordinal]*Member{}}
	for o := range size {
		c.Members[topology.Ordinal(o)] = &Member{
			Disk: numbered(0xd0, o), Run: numbered(0xe0, o), Unheard: map[topology.GenerationID]bool{}, Copies: map[string]*Copy{},
		}
	}
	ring := token.Ring(size)
	for i, r := range token.Ranges(size) {
		g := topology.Generation{
			Range: r, Version: 1, Leader: topology.Ordinal(ring[i]), Run: numbered(0xe0, ring[i]), ClusterSize: size, Status: topology.StatusCommitted, Reason: "genesis",
		}
		for k := range min(3, size) {
			o := ring[(i+k)%size]
			g.Replicas = append(g.Replicas, topology.Replica{Ordinal: topology.Ordinal(o), Disk: numbered(0xd0, o)})
			if k > 0 {
				g.Followers = append(g.Followers, topology.Ordinal(o))
			}
			for p := range partitions {
				if r.Contains(token.At(partitions, p)) {
					c.Members[topology.Ordinal(o)].Copies["orders/"+strconv.Itoa(p)] = &Copy{
						Topic: "orders", Partition: p, End: 100, Lacks: map[topology.Offset]bool{}, Wrong: map[topology.Offset]bool{},
					}
				}
			}
		}
		c.Generations = append(c.Generations, g)
	}
	return c
}

// Overview returns the ring.
func (c *Cluster) Overview(context.Context) (topology.Overview, error) {
	o := topology.Overview{Size: c.Size, Epoch: 1}
	for _, g := range c.Generations {
		o.Ranges = append(o.Ranges, topology.RangeStatus{Generation: g, State: topology.RangeOpen})
	}
	return o, nil
}

var errDown = errors.New("broker is down")

// Survey returns a broker's status.
func (c *Cluster) Survey(_ context.Context, o topology.Ordinal) (topology.Survey, error) {
	m := c.Members[o]
	if m == nil {
		return topology.Survey{}, errDown
	}
	s := topology.Survey{Cluster: numbered(0xc0, 0), Size: c.Size, Epoch: 1, BrokerStatus: topology.BrokerStatus{
		Ordinal: o, Ready: len(m.Reasons) == 0, Reasons: m.Reasons, Troubles: m.Troubles, Disk: &m.Disk, Run: &m.Run, Ranges: []topology.RangeStatus{},
	}}
	for _, g := range c.Generations {
		if !m.Unheard[g.ID()] {
			s.Ranges = append(s.Ranges, topology.RangeStatus{Generation: g, State: topology.RangeOpen})
		}
	}
	return s, nil
}

// Holdings returns a broker's logs.
func (c *Cluster) Holdings(_ context.Context, o topology.Ordinal) ([]topology.Holding, error) {
	m := c.Members[o]
	if m == nil {
		return nil, errDown
	}
	var list []topology.Holding
	for _, l := range m.Copies {
		held := int64(l.End-l.Start) - int64(len(l.Lacks))
		list = append(list, topology.Holding{
			Log: topology.LogID{Topic: numbered(0xa0, len(l.Topic)), Partition: topology.Partition(l.Partition)}, Name: l.Topic, Layout: partitions,
			Start: l.Start, End: l.End, HighWatermark: l.End, Bytes: held * recordBytes, Lacks: int64(len(l.Lacks)), Decided: l.Decided,
		})
	}
	slices.SortFunc(list, func(a, b topology.Holding) int { return topology.CompareLogs(a.Log, b.Log) })
	return list, nil
}

// Sum returns the checksum of a range of offsets.
func (c *Cluster) Sum(_ context.Context, o topology.Ordinal, log topology.LogID, from, to topology.Offset, maxBytes int64) (topology.Sum, error) {
	m := c.Members[o]
	if m == nil {
		return topology.Sum{}, errDown
	}
	s := topology.Sum{From: from, To: from, Lacks: []topology.OffsetSpan{}}
	for _, l := range m.Copies {
		if int(log.Partition) != l.Partition || log.Topic != numbered(0xa0, len(l.Topic)) {
			continue
		}
		s.From, s.Compaction = max(from, l.Start), l.Compaction
		for s.To = s.From; s.To < min(to, l.End) && s.Bytes < maxBytes; s.To++ {
			if l.Lacks[s.To] {
				s.Lacks = append(s.Lacks, topology.OffsetSpan{From: s.To, To: s.To + 1})
				continue
			}
			s.Records++
			s.Bytes += recordBytes
			s.Sum += uint64(s.To+1) * 0x9e3779b97f4a7c15
			if l.Wrong[s.To] {
				s.Sum++
			}
		}
	}
	return s, nil
}

// GroupDetails returns the consumer groups.
func (c *Cluster) GroupDetails(context.Context) ([]topology.GroupDetail, error) {
	return c.Groups, c.GroupsErr
}

// History returns the generations that covered a token.
func (c *Cluster) History(_ context.Context, at token.Token) (list []topology.Generation, _ error) {
	for _, g := range slices.Concat(c.Past, c.Generations) {
		if g.Contains(at) {
			list = append(list, g)
		}
	}
	return list, nil
}

// Recover declares disks lost. A range resumes if its first surviving replica knows its generation.
func (c *Cluster) Recover(lost []topology.Replica) (done topology.Recovered) {
	c.Recovered = lost
	for i := range c.Generations {
		g := &c.Generations[i]
		left := slices.DeleteFunc(slices.Clone(g.Replicas), func(r topology.Replica) bool { return slices.Contains(lost, r) })
		if len(left) == 0 {
			done.Gone = append(done.Gone, g.ID())
		}
		if len(left) != 1 {
			continue
		}
		done.Ranges = append(done.Ranges, g.ID())
		if survivor := left[0].Ordinal; !c.Members[survivor].Unheard[g.ID()] {
			g.Version++
			g.Leader, g.Followers, g.Replicas = survivor, nil, left
		}
	}
	return done
}

// Lose removes brokers and their disks.
func (c *Cluster) Lose(brokers ...topology.Ordinal) {
	maps.DeleteFunc(c.Members, func(o topology.Ordinal, _ *Member) bool { return slices.Contains(brokers, o) })
}

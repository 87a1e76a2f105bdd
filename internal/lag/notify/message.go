package notify

import (
	"encoding/json"
	"maps"
	"reflect"
	"time"

	"github.com/skeinmq/skein/internal/lag"
)

// Message is the input of a template.
type Message struct {
	Incident string // its id
	Start    time.Time
	Extras   map[string]string
	Group    *lag.GroupStatus
}

// Sample returns a typical message for validating templates.
func Sample(extras map[string]string, over bool) *Message {
	now := time.Now()
	m := &Message{Incident: "00000000-0000-0000-0000-000000000000", Start: now, Extras: extras, Group: &lag.GroupStatus{
		Cluster: "cluster", Group: "group", Status: lag.Err, Complete: 1, Lag: 40, Bytes: 4000, Seconds: 60, Members: 1, Cause: "a sample",
	}}
	if over {
		m.Group.Status, m.Group.Lag = lag.OK, 0
	}
	for i, status := range []lag.Status{lag.OK, lag.Warn, lag.Stop, lag.Stall, lag.Rewind} {
		p := lag.PartitionStatus{Topic: "topic", Partition: int32(i), Status: status, Complete: 1, Owner: "host", ClientID: "client", Lag: 10, Window: []lag.Slot{
			{Offset: 1, Time: now.UnixMilli(), Lag: 20}, {Offset: 11, Time: now.UnixMilli(), Lag: 10},
		}}
		if !over || status == lag.OK {
			m.Group.Partitions = append(m.Group.Partitions, p)
		}
	}
	return m
}

// The types below are the data of a template: Burrow's field names plus Skein's own. Optional
// values are methods that return the zero reflect.Value when absent. Unlike a nil pointer, that
// lets .End.Lag.Value print "<no value>" instead of failing and suppressing the alert.

type messageData struct {
	Cluster untrusted
	Extras  map[string]string
	Group   untrusted
	ID, Id  string // Burrow's sample templates use both spellings
	Result  *groupData
	Start   time.Time
}

func (m messageData) String() string { return jsonView{m}.String() }

type groupData struct {
	jsonView
	Cluster, Group, Cause    untrusted
	Status                   lag.Status
	Complete, Seconds        float64
	Partitions               []*partitionData // only those that are not OK
	TotalPartitions, Members int
	TotalLag, Bytes          int64
	worst                    *lag.PartitionStatus
}

type partitionData struct {
	jsonView
	Topic, Owner, ClientID, Member, Cause untrusted
	Partition                             int32
	Status                                lag.Status
	CurrentLag                            int64
	Complete, Seconds                     float64
	window                                []lag.Slot
}

type commitData struct {
	jsonView
	Offset, Timestamp, ObservedTimestamp int64
	lag                                  any // lagValue, or nil if unknown
}

// lagValue prints as a number and also has the .Value of Burrow's lag struct.
type lagValue int64

// Value returns the lag in records.
func (l lagValue) Value() int64 { return int64(l) }

// jsonView makes the struct that embeds it encode and print as value does in JSON.
type jsonView struct{ value any }

// MarshalJSON implements json.Marshaler.
func (j jsonView) MarshalJSON() ([]byte, error) { return json.Marshal(j.value) }

func (j jsonView) String() string {
	text, err := encodeJSON(j.value)
	if err != nil {
		return err.Error()
	}
	return text
}

func (m *Message) data() messageData {
	g := m.Group
	result := &groupData{
		jsonView: jsonView{g.V3(false)}, Cluster: untrusted(g.Cluster), Group: untrusted(g.Group),
		Cause: untrusted(g.Cause), Status: g.Status, Complete: g.Complete, Seconds: g.Seconds,
		Partitions: []*partitionData{}, TotalPartitions: len(g.Partitions), Members: g.Members,
		TotalLag: g.Lag, Bytes: g.Bytes, worst: g.Worst(),
	}
	for i := range g.Partitions {
		if p := &g.Partitions[i]; p.Status != lag.OK {
			result.Partitions = append(result.Partitions, newPartitionData(p))
		}
	}
	extras := map[string]string{} // never null in JSON
	maps.Copy(extras, m.Extras)
	return messageData{
		Cluster: result.Cluster, Group: result.Group, ID: m.Incident, Id: m.Incident,
		Start: m.Start, Extras: extras, Result: result,
	}
}

func newPartitionData(p *lag.PartitionStatus) *partitionData {
	return &partitionData{
		jsonView: jsonView{p.V3()}, Topic: untrusted(p.Topic), Partition: p.Partition,
		Owner: untrusted(p.Owner), ClientID: untrusted(p.ClientID), Member: untrusted(p.Member),
		Cause: untrusted(p.Cause), Status: p.Status, CurrentLag: p.Lag, Complete: p.Complete,
		Seconds: p.Seconds, window: p.Window,
	}
}

// Maxlag returns the partition with the highest lag.
func (g *groupData) Maxlag() reflect.Value {
	if g.worst == nil {
		return reflect.Value{}
	}
	return reflect.ValueOf(newPartitionData(g.worst))
}

// Start returns the oldest commit in the window.
func (p *partitionData) Start() reflect.Value { return p.commit(0) }

// End returns the newest commit in the window.
func (p *partitionData) End() reflect.Value { return p.commit(len(p.window) - 1) }

func (p *partitionData) commit(i int) reflect.Value {
	if len(p.window) == 0 {
		return reflect.Value{}
	}
	s := p.window[i]
	c := &commitData{Offset: s.Offset, Timestamp: s.Time, ObservedTimestamp: s.Seen}
	if s.Lag != lag.Unknown {
		c.lag = lagValue(s.Lag)
	}
	c.value = map[string]any{"Offset": s.Offset, "Timestamp": s.Time, "ObservedTimestamp": s.Seen, "Lag": c.lag}
	return reflect.ValueOf(c)
}

// Lag returns the lag at the time of the commit.
func (c *commitData) Lag() reflect.Value { return reflect.ValueOf(c.lag) }

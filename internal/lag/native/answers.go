package native

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/lag"
)

// Handler answers a call of another broker.
type Handler = func(ctx context.Context, from topology.Ordinal, body []byte) ([]byte, error)

// Calls are the calls of other brokers that this one answers, by name.
func (m *Monitor) Calls() map[string]Handler {
	named := func(answer func(ctx context.Context, group string) any) Handler {
		return func(ctx context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
			var group string
			if err := json.Unmarshal(body, &group); err != nil {
				return nil, fmt.Errorf("%w group name: %w", topology.ErrInvalid, err)
			}
			return json.Marshal(answer(ctx, group))
		}
	}
	return map[string]Handler{
		callStandings:    m.receiver(json.Unmarshal),
		callStandingsGob: m.receiver(decodeGob),
		callSampled:      m.handleSampled,
		callGroup:        named(func(ctx context.Context, group string) any { g, _ := m.judgeNow(ctx, group); return g }),
		callWindows: named(func(_ context.Context, group string) any {
			if w, ok := m.state.Windows(group); ok {
				return w
			}
			return nil
		}),
		callStands: func(ctx context.Context, _ topology.Ordinal, body []byte) ([]byte, error) {
			var group string
			if err := json.Unmarshal(body, &group); err != nil || group == "" {
				return nil, fmt.Errorf("%w group name: %.250q", topology.ErrInvalid, body)
			}
			list, err := m.sample(ctx, group)
			if err != nil {
				return nil, err
			}
			return json.Marshal(list)
		},
		callGroups: func(context.Context, topology.Ordinal, []byte) ([]byte, error) {
			return json.Marshal(m.judged())
		},
	}
}

// judges tells whether this broker judges a group.
func (m *Monitor) judges(group string, live []topology.Ordinal) bool {
	return m.holders(group, live)[0] == m.cfg.Self
}

// judged lists the groups that this broker judges.
func (m *Monitor) judged() []string {
	live := m.live()
	return slices.DeleteFunc(m.heldGroups(), func(g string) bool { return !m.judges(g, live) })
}

// Groups lists the groups of all brokers, sorted.
func (m *Monitor) Groups(ctx context.Context) []string {
	all := m.heldGroups()
	if m.cfg.Peers == nil {
		return all
	}
	var (
		wg sync.WaitGroup
		mu sync.Mutex
	)
	for _, peer := range m.cfg.Peers.Live() {
		wg.Go(func() {
			answer, err := m.call(ctx, peer, callGroups, nil)
			var part []string
			if err != nil || json.Unmarshal(answer, &part) != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			all = append(all, part...)
		})
	}
	wg.Wait()
	slices.Sort(all)
	return slices.Compact(all)
}

// judgeNow asks all brokers where a group stands, and judges it by that. A broker that does not answer leaves what it told last.
func (m *Monitor) judgeNow(ctx context.Context, group string) (lag.GroupStatus, bool) {
	list := m.standsNow(ctx, group)
	if len(list) > 0 && !m.meet(ctx, group, list) {
		return m.evaluateOnce(group, list)
	}
	m.taking.Lock()
	defer m.taking.Unlock()
	if len(list) > 0 {
		m.state.Observe(m.appendGroup([]lag.Observation{m.endsOf(group, list)}, group, list)...)
	}
	return m.state.Group(group)
}

// standsNow gathers where a group stands on all partitions.
func (m *Monitor) standsNow(ctx context.Context, group string) []Standing {
	var (
		wg  sync.WaitGroup
		mu  sync.Mutex
		all []Standing
	)
	add := func(part []Standing, err error) {
		if err != nil {
			m.cfg.Logger.Debug().Err(err).Str("group", group).Msg("cannot fetch group offsets from a broker")
		}
		mu.Lock()
		defer mu.Unlock()
		all = append(all, part...)
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout/2) // whoever asks for the verdict waits too
	defer cancel()
	if m.cfg.Peers != nil {
		body, err := json.Marshal(group)
		if err != nil {
			return nil
		}
		for _, peer := range m.cfg.Peers.Live() {
			wg.Go(func() {
				answer, err := m.call(ctx, peer, callStands, body)
				var part []Standing
				if err == nil {
					err = json.Unmarshal(answer, &part)
				}
				add(part, err)
			})
		}
	}
	add(m.sample(ctx, group))
	wg.Wait()
	return slices.DeleteFunc(all, func(s Standing) bool { return s.Group != group })
}

// Group is the verdict on a group now, by whoever judges it. ok is false when nobody knows it.
func (m *Monitor) Group(ctx context.Context, group string) (lag.GroupStatus, bool) {
	for _, o := range m.holders(group, m.live()) {
		var g lag.GroupStatus
		if o == m.cfg.Self {
			g, _ = m.judgeNow(ctx, group)
		} else {
			body, err := json.Marshal(group)
			if err != nil {
				break
			}
			answer, err := m.call(ctx, o, callGroup, body)
			if err != nil || json.Unmarshal(answer, &g) != nil {
				continue
			}
		}
		if g.Status != lag.NotFound {
			return g, true
		}
	}
	return m.state.Group(group) // as it was, while the brokers find together
}

// Intervals is how many commits a full window has.
func (m *Monitor) Intervals() int { return m.state.Intervals() }

// Cluster is the name of the cluster.
func (m *Monitor) Cluster() string { return m.state.Cluster() }

// All are the verdicts on the groups that this broker judges.
func (m *Monitor) All() []lag.GroupStatus {
	live := m.live()
	return slices.DeleteFunc(m.state.All(), func(g lag.GroupStatus) bool { return !m.judges(g.Group, live) })
}

// Topics lists the topics of which this broker knows ends because groups read them.
func (m *Monitor) Topics() []string { return m.state.Topics() }

// TopicEnds are the ends that groups were compared with last.
func (m *Monitor) TopicEnds(topic string) ([]int64, bool) { return m.state.TopicEnds(topic) }

// Report tells how the monitor is doing.
func (m *Monitor) Report() lag.Report { return m.state.Report() }

// Forget lets the window of a group begin anew here. While the group has positions it comes back with the next look.
func (m *Monitor) Forget(group, topic string) { m.state.Forget(group, topic) }

package consuming

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/consuming/offsets"
	"github.com/skeinmq/skein/internal/topology"
)

// A broker that is alone stores where a group begins on the first partition of a topic, and on others only where that is not
// their beginning (Service.begin). When it has become one of several, whoever leads a partition without a position cannot tell a
// group that was there before, and has all of that still to read, from one that is new: the leader of the first partition can.

// callBefore asks the leader of the first partition of a topic whether a group was there before it registered: beforeCall → true or false.
const callBefore = "consumers/before"

type beforeCall struct {
	Group string    `json:"group"`
	Topic uuid.UUID `json:"topic"`
	Since int64     `json:"since"` // when it registered, ms since the epoch
}

// errUndecided means that it is not known where a group begins, as whoever can tell does not answer.
var errUndecided = fmt.Errorf("where the group begins is not known yet: %w", topology.ErrUnavailable)

// wasBefore tells whether a group was on a topic before it registered at since.
func (s *Service) wasBefore(ctx context.Context, group string, t topology.Topic, since time.Time) (bool, error) {
	c := beforeCall{Group: group, Topic: t.ID, Since: since.UnixMilli()}
	if s.leads(t, 0) {
		return s.wasHere(t, &c)
	}
	leader, err := s.cfg.Cluster.Leaders.Leader(t.PartitionToken(0))
	if err != nil {
		return false, fmt.Errorf("%w: the first partition: %w", errUndecided, err)
	}
	body, err := json.Marshal(c)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.TellTimeout)
	defer cancel()
	answer, err := s.cfg.Cluster.Peers.Call(ctx, leader, callBefore, body)
	var was bool
	if err == nil {
		err = json.Unmarshal(answer, &was)
	}
	if err != nil {
		return false, fmt.Errorf("%w: broker %d, which leads the first partition: %w", errUndecided, leader, err)
	}
	return was, nil
}

// wasHere is wasBefore at the leader of the first partition. What it finds first counts as long as the group has members there: a
// position tells when it was committed last, and not since when there is one.
func (s *Service) wasHere(t topology.Topic, c *beforeCall) (bool, error) {
	tp := s.positions.Topic(t)
	if _, err := s.positions.Load(tp, 0); err != nil {
		return false, fmt.Errorf("%w: %w", errUndecided, err)
	}
	look := func() bool {
		pos, ok := s.positions.Get(tp, 0, c.Group)
		return ok && (pos.Reason != offsets.ByRegister || pos.Timestamp < c.Since-clockSkew.Milliseconds())
	}
	s.mu.RLock()
	g := s.groups[c.Group]
	s.mu.RUnlock()
	if g == nil {
		return look(), nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	sub := g.subs[t.Name]
	if sub == nil {
		return look(), nil
	}
	if sub.before.topic != t.ID {
		sub.before = before{topic: t.ID, was: look()}
	}
	return sub.before.was, nil
}

// before tells whether the group of a subscription was on a topic before it registered.
type before struct {
	topic uuid.UUID // zero: it is not known
	was   bool
}

func (s *Service) handleBefore(_ context.Context, _ topology.Ordinal, c beforeCall) ([]byte, error) {
	if err := topology.CheckName("group", c.Group); err != nil {
		return nil, err
	}
	t, ok := s.cfg.Topics.ByID(c.Topic)
	if !ok {
		return nil, fmt.Errorf("question about group %q: %w", c.Group, topology.ErrUnknownTopic)
	}
	was, err := s.wasHere(t, &c)
	if err != nil {
		return nil, err
	}
	return json.Marshal(was)
}

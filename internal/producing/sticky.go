package producing

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/recordbatch"
	"github.com/skeinmq/skein/internal/topology"
)

// maxTopicStates bounds what is kept of topics between rounds. A state that is forgotten costs nothing but a try at
// compression.
const maxTopicStates = 16 << 10

// recent are the states of the topics used lately. Its user guards it.
type recent[S any] map[uuid.UUID]*S

// of is the state of a topic.
func (m recent[S]) of(topic uuid.UUID) (s *S, made bool) {
	if s = m[topic]; s != nil {
		return s, false
	}
	if len(m) >= maxTopicStates {
		for id := range m {
			delete(m, id)
			if len(m) < maxTopicStates*3/4 {
				break
			}
		}
	}
	s = new(S)
	m[topic] = s
	return s, true
}

// payoffs tell whether compression pays, by topic.
type payoffs struct {
	mu     sync.Mutex
	topics recent[recordbatch.Payoff] // under mu
}

func (p *payoffs) of(topic uuid.UUID) *recordbatch.Payoff {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.topics == nil {
		p.topics = recent[recordbatch.Payoff]{}
	}
	s, _ := p.topics.of(topic)
	return s
}

// topicState says where records of a topic go that have no key: to one partition until a chunk of it closes or its round
// is cut, then to the next led one.
type topicState struct {
	last   topology.Partition // that was chosen; -1 before the first
	sticky *logBatch
	round  *round // that sticky belongs to
	lane   *lane  // of round
}

// keyless are the states of the topics that get records without a key. Its lock comes before those of lanes.
type keyless struct {
	mu     sync.Mutex
	topics recent[topicState] // under mu
}

// of is the state of a topic. k.mu is held.
func (k *keyless) of(topic uuid.UUID) *topicState {
	if k.topics == nil {
		k.topics = recent[topicState]{}
	}
	s, made := k.topics.of(topic)
	if made {
		s.last = -1
	}
	return s
}

// putAnywhere is put for records without a key: into the partition of t that takes such records now (section 6). It sets
// w.log and w.start. Such a request joins the chunk that the one before it opened, unless that has closed or its round is
// cut: then the next partition led here takes over, or the next one that is led anywhere if none is led here.
//
// Errors: those of put, and topology.ErrNotLeader when no leader of a partition of t is known.
func (c *Coalescer) putAnywhere(w *write, t *topology.Topic) error {
	l, r, b, wake, err := c.choose(w, t)
	if err != nil {
		return err
	}
	l.fill(r, b, wake, w)
	return nil
}

// choose finds the place of w and counts it in there. lane.fill must follow.
func (c *Coalescer) choose(w *write, t *topology.Topic) (l *lane, r *round, b *logBatch, wake bool, err error) {
	c.keyless.mu.Lock()
	defer c.keyless.mu.Unlock()
	s := c.keyless.of(t.ID)
	if l = s.lane; l != nil {
		l.mu.Lock()
		if r, err = l.open(); err == nil && r == s.round && !s.sticky.full.Load() {
			w.place = s.sticky.place
			wake = l.count(r, w)
			l.mu.Unlock()
			return l, r, s.sticky, wake, nil
		}
		l.mu.Unlock()
	}
	p, err := c.nextLed(s, t)
	if err != nil {
		return nil, nil, nil, false, err
	}
	w.place = placeIn(t, p)
	for {
		l = c.lane(w.start)
		l.mu.Lock()
		if r, err = l.open(); err == nil {
			break
		}
		l.mu.Unlock()
		if !errors.Is(err, errRetired) {
			return nil, nil, nil, false, err
		}
	}
	defer l.mu.Unlock()
	b = l.batch(r, &w.place)
	if s.round != r {
		r.sticky = append(r.sticky, s)
	}
	s.last, s.lane, s.round, s.sticky = p, l, r, b
	return l, r, b, l.count(r, w), nil
}

// unstick forgets that r was the round of some topics, so that it is not kept alive.
func (c *Coalescer) unstick(r *round) {
	if len(r.sticky) == 0 {
		return
	}
	c.keyless.mu.Lock()
	defer c.keyless.mu.Unlock()
	for _, s := range r.sticky {
		if s.round == r {
			s.lane, s.round, s.sticky = nil, nil, nil
		}
	}
}

// nextLed is the next partition of t after the last one chosen that this broker leads, or that anybody does when it
// leads none, or else one between generations: somebody will lead it, soon.
func (c *Coalescer) nextLed(s *topicState, t *topology.Topic) (topology.Partition, error) {
	from := int(s.last) + 1
	if s.last < 0 {
		from = rand.IntN(t.Partitions) // brokers and restarts do not all begin at the same one
	}
	const none = -1
	other, sealed := topology.Partition(none), topology.Partition(none)
	for i := range t.Partitions {
		p := topology.Partition((from + i) % t.Partitions)
		route, ok := c.cfg.Router.Route(t.PartitionToken(p))
		switch {
		case !ok:
		case route.Here && !route.Sealed:
			return p, nil
		case route.Sealed || route.Generation.Leader == c.cfg.Self:
			if sealed == none {
				sealed = p
			}
		case other == none:
			other = p
		}
	}
	if other == none {
		other = sealed
	}
	if other == none {
		return 0, fmt.Errorf("no partition of topic %s has a known leader: %w", t.Name, topology.ErrNotLeader)
	}
	return other, nil
}

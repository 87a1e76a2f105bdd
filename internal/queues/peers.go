package queues

import (
	"context"
	"errors"
	"sync"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/consuming/keyorder"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
	"github.com/skeinmq/skein/internal/queues/catalog"
	"github.com/skeinmq/skein/internal/queues/ratelimit"
)

// peers reaches the coordinators and leaders of the cluster, including this broker's own. It holds no
// state of any queue. Service, Coordinator and Leader share one.
type peers struct {
	cfg Config
	calls
	tasks tasks

	coordinatorOf func(queue string) call.Led
	onChange      func(queue string) // follows each change that this broker has submitted
}

// calls are the calls between brokers (docs/internals/interbroker.md).
type calls struct {
	*call.Set
	change  call.Call[changeRequest, changeResult]
	find    call.Call[string, *catalog.Definition]
	define  call.Call[defineRequest, call.None]
	lease   call.Call[leaseRequest, leaseResult]
	hurry   call.Call[rotatingMember, call.None]
	settle  call.Call[settleRequest, []int]
	inspect call.Query[inspectRequest, inspection]
	readers call.Query[[]string, readers]
	restore call.Call[restoreRequest, call.None]
	tokens  call.Call[ratelimit.Request, ratelimit.Grant]

	wake      call.Call[[]uint64, call.None]
	repeat    call.Call[repeatRequest, repeatResult]
	holdOrder call.Query[keyorder.Hold, call.None]
}

// check rejects a request for a queue that cannot exist.
func (pr *peers) check(queue string) error {
	if err := pr.cfg.CheckJoined(); err != nil {
		return err
	}
	if topology.CheckKafkaGroupID(queue) != nil {
		return topology.CheckName("queue", queue)
	}
	return nil
}

// topicRef names a topic in a call between brokers.
type topicRef struct {
	Topic   string    `json:"topic,omitempty"`
	TopicID uuid.UUID `json:"id"`
}

// topic asks other brokers for a topic that is named but unknown. topology.ErrUnknownTopic then means
// that it is deleted.
func (pr *peers) topic(ctx context.Context, ref topicRef) (*topology.Topic, error) {
	t, ok := pr.cfg.Topics.ByID(ref.TopicID)
	if !ok && ref.Topic != "" {
		if err := pr.cfg.Topics.Fetch(ctx, ref.TopicID, ref.Topic); err != nil {
			return nil, err
		}
		t, ok = pr.cfg.Topics.ByID(ref.TopicID)
	}
	if !ok || t.ID != ref.TopicID { // the ID of a companion also finds its topic
		return nil, topology.ErrUnknownTopic
	}
	return &t, nil
}

// atLeader makes a call at the leader of a partition, and retries during an election.
func atLeader[Req, Resp any](ctx context.Context, pr *peers, c call.Call[Req, Resp], kind call.Kind, t *topology.Topic, p topology.Partition, r Req) (Resp, error) {
	patience := leaderWait
	isStandby := t.Import.IsStandby() && t.Import.State == topology.ImportFollowing
	if isStandby {
		patience = 0 // the leader rejects the request until an operator opens the topic
	}
	var result Resp
	err := call.Retry(ctx, kind, patience, func(bool) (err error) {
		result, err = onceAtLeader(ctx, pr, c, t, p, r)
		return err
	})
	if isStandby && errors.Is(err, topology.ErrUnavailable) { // a peer's error has no reason
		err = topology.WithReason(topology.ReasonStandby, err)
	}
	return result, err
}

// onceAtLeader makes one attempt at the leader of a partition.
func onceAtLeader[Req, Resp any](ctx context.Context, pr *peers, c call.Call[Req, Resp], t *topology.Topic, p topology.Partition, r Req) (none Resp, _ error) {
	leader, err := pr.cfg.Cluster.Leader(t.PartitionToken(p))
	if err != nil {
		return none, err
	}
	return c.At(ctx, leader, r)
}

// tasks owns the goroutines that requests start.
type tasks struct {
	ctx  context.Context
	stop context.CancelFunc
	mu   sync.Mutex // orders start and end
	wg   sync.WaitGroup
}

// start runs fn until the Service stops, and returns false if it has stopped.
func (t *tasks) start(fn func(context.Context)) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.wg.Go(func() { fn(t.ctx) })
	return true
}

func (t *tasks) end() {
	t.mu.Lock()
	t.stop()
	t.mu.Unlock()
	t.wg.Wait()
}

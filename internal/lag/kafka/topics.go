package kafka

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/lag"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// topics is what the cluster said of its topics and the ends of their partitions.
type topics struct {
	mu     sync.Mutex // guards all below
	named  map[string]*topic
	byID   map[[16]byte]string
	silent map[int32]time.Time // brokers that did not answer while others did, and when that was
	looked time.Time           // when the list was asked for last
	again  bool                // look again in the next round: something does not fit
}

type topic struct {
	lag.Topic
	missed  bool      // the last list lacked it
	denied  time.Time // when a fetch was last rejected for lack of permission
	leaders []int32   // by partition; -1 for none
	starts  []int64
	ends    []int64 // -1 for not known
}

// watchEnds looks at the ends of all partitions on one timer, and at the list of topics on another.
func (w *watch) watchEnds(ctx context.Context) {
	for wait.Sleep(ctx, w.OffsetRefresh) {
		if w.dueForTopics() && !w.lookAtTopics(ctx) {
			continue
		}
		w.lookAtEnds(ctx)
		w.tellReadings()
	}
}

func (w *watch) dueForTopics() bool {
	w.topics.mu.Lock()
	defer w.topics.mu.Unlock()
	return w.topics.again || time.Since(w.topics.looked) >= w.TopicRefresh
}

// lookAtTopics asks for all topics with their partitions, and where these begin.
func (w *watch) lookAtTopics(ctx context.Context) bool {
	bounded, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	asked := time.Now()
	resp, err := kmsg.NewPtrMetadataRequest().RequestWith(bounded, w.cl)
	if err != nil {
		w.up(ctx, err)
		return false
	}
	w.takeTopics(resp.Topics, asked)
	_, err = w.askLeaders(ctx, earliest)
	w.up(ctx, err)
	return err == nil
}

// takeTopics tells the whole list. A topic that is missing for the first time stays in it until the next round: a broker that has just started, or
// has lost the others, may know only a part.
func (w *watch) takeTopics(answer []kmsg.MetadataResponseTopic, asked time.Time) {
	t := &w.topics
	t.mu.Lock()
	defer t.mu.Unlock()
	before := t.named
	t.named, t.byID, t.looked, t.again = make(map[string]*topic, len(answer)), make(map[[16]byte]string, len(answer)), asked, false
	for _, a := range answer {
		if a.Topic == nil || a.ErrorCode != 0 && len(a.Partitions) == 0 {
			continue
		}
		now := &topic{Topic: lag.Topic{Name: *a.Topic, ID: a.TopicID, Partitions: int32(len(a.Partitions))}}
		n := len(a.Partitions)
		now.leaders, now.starts, now.ends = slices.Repeat([]int32{-1}, n), make([]int64, n), slices.Repeat([]int64{-1}, n)
		old := before[now.Name]
		same := old != nil && old.ID == now.ID && len(old.ends) <= len(now.ends)
		if same {
			now.denied = old.denied
			copy(now.starts, old.starts)
			copy(now.ends, old.ends)
		}
		for _, p := range a.Partitions {
			if p.Partition >= 0 && p.Partition < now.Partitions {
				now.leaders[p.Partition] = p.Leader
			}
		}
		t.named[now.Name], t.byID[now.ID] = now, now.Name
	}
	for name, old := range before {
		if t.named[name] == nil && !old.missed {
			old.missed, t.again = true, true
			t.named[name], t.byID[old.ID] = old, name
		}
	}
	list := make([]lag.Topic, 0, len(t.named))
	for _, now := range t.named {
		list = append(list, now.Topic)
	}
	w.out.Observe(lag.Topics{Topics: list})
}

// Times that stand for places in a question for offsets.
const (
	earliest = -2
	latest   = -1
)

// lookAtEnds asks for the ends of all partitions and tells them. Where the answers do not go with the list of topics, because leaders have moved
// or a topic was made anew, the list is told first.
func (w *watch) lookAtEnds(ctx context.Context) bool {
	select {
	case w.looking <- struct{}{}:
		defer func() { <-w.looking }()
	case <-ctx.Done():
		return false
	}
	fits, err := w.askLeaders(ctx, latest)
	if !fits || err != nil {
		if err != nil {
			w.up(ctx, err) // at once, as it takes a while to try them all again
		}
		if !w.lookAtTopics(ctx) {
			return false
		}
		_, err = w.askLeaders(ctx, latest)
	}
	w.up(ctx, err)
	if err != nil {
		return false
	}
	w.tellEnds(time.Now())
	return true
}

// A broker that does not answer holds up the others for patience, and not again until silence is over.
const (
	patience = 5 * time.Second
	silence  = time.Minute
)

// askLeaders asks each broker where the partitions that it leads begin or end, all at the same time. Partitions without an answer keep what was known.
// fits is false when an answer does not go with the list of topics. It fails when no broker answered.
func (w *watch) askLeaders(ctx context.Context, at int64) (fits bool, err error) {
	type answer struct {
		leader int32
		resp   kmsg.Response
		err    error
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	asked := w.questions(at)
	answers := make(chan answer, len(asked))
	for leader, req := range asked {
		go func() {
			resp, err := w.cl.Broker(int(leader)).Request(ctx, req)
			answers <- answer{leader, resp, err}
		}()
	}
	fits = true
	answered := len(asked) == 0
	for range asked {
		a := <-answers
		resp, ok := a.resp.(*kmsg.ListOffsetsResponse)
		if a.err != nil || !ok {
			fits, err = false, a.err
			if answered && ctx.Err() != nil {
				w.topics.mu.Lock()
				w.topics.silent[a.leader] = time.Now()
				w.topics.mu.Unlock()
			}
			continue
		}
		if !answered {
			answered = true
			defer time.AfterFunc(patience, cancel).Stop()
		}
		fits = w.takeOffsets(resp, at) && fits
	}
	if answered {
		err = nil
	}
	return fits, err
}

// questions are the requests for offsets, by the broker that has to answer.
func (w *watch) questions(at int64) map[int32]*kmsg.ListOffsetsRequest {
	w.topics.mu.Lock()
	defer w.topics.mu.Unlock()
	asked := map[int32]*kmsg.ListOffsetsRequest{}
	for name, t := range w.topics.named {
		for i, leader := range t.leaders {
			if leader < 0 || t.missed || time.Since(w.topics.silent[leader]) < silence {
				continue
			}
			req := asked[leader]
			if req == nil {
				req = kmsg.NewPtrListOffsetsRequest()
				asked[leader] = req
			}
			if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != name {
				req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: name})
			}
			p := kmsg.NewListOffsetsRequestTopicPartition()
			p.Partition, p.Timestamp = int32(i), at
			of := &req.Topics[len(req.Topics)-1]
			of.Partitions = append(of.Partitions, p)
		}
	}
	return asked
}

// takeOffsets notes an answer, and tells whether it goes with the list of topics.
func (w *watch) takeOffsets(resp *kmsg.ListOffsetsResponse, at int64) (fits bool) {
	w.topics.mu.Lock()
	defer w.topics.mu.Unlock()
	fits = true
	for _, of := range resp.Topics {
		known := w.topics.named[of.Topic]
		for _, p := range of.Partitions {
			switch {
			case known == nil || p.Partition < 0 || int(p.Partition) >= len(known.ends):
			case p.ErrorCode != 0:
				fits = false
			case at == earliest:
				known.starts[p.Partition] = p.Offset
			default:
				fits = fits && p.Offset >= known.ends[p.Partition] // a log that got shorter is another one
				known.ends[p.Partition] = p.Offset
			}
		}
	}
	return fits
}

func (w *watch) tellEnds(at time.Time) {
	t := &w.topics
	t.mu.Lock()
	defer t.mu.Unlock()
	list := make([]lag.PartitionEnd, 0, len(t.named))
	for name, known := range t.named {
		for i, end := range known.ends {
			if end >= 0 && !known.missed {
				list = append(list, lag.PartitionEnd{Topic: name, Partition: int32(i), Start: min(known.starts[i], end), End: end})
			}
		}
	}
	w.out.Observe(lag.Ends{At: at, Partitions: list})
}

func (w *watch) topicName(id [16]byte) string {
	w.topics.mu.Lock()
	defer w.topics.mu.Unlock()
	return w.topics.byID[id]
}

// skew is how far the clocks of the cluster may be behind ours.
const skew = time.Minute

// current tells whether a commit is to the topic that has its name now, and not to one that was deleted. Where the commit may be the first
// news of a topic made anew, it looks, so that the topic is told before the commit.
func (w *watch) current(ctx context.Context, c Record) bool {
	for range 2 {
		w.topics.mu.Lock()
		now, looked := w.topics.named[c.Topic], w.topics.looked
		w.topics.mu.Unlock()
		switch {
		case now == nil || now.ID == c.TopicID || now.ID == [16]byte{} || c.TopicID == [16]byte{}:
			return true
		case time.UnixMilli(c.Timestamp).Before(looked.Add(-skew)) || time.Since(looked) < time.Second || !w.lookAtTopics(ctx):
			return false
		}
	}
	return false
}

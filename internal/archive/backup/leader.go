package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/archive/backup/cut"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	// Commits wait for at most maxPause, and for maxDrain if an earlier transaction is stuck.
	maxPause = 2 * time.Second
	maxDrain = time.Second
	// resultWait keeps a call for the result of step 5 within the timeout of peer calls.
	resultWait = 2 * time.Second
	// pageBytes is the size of a page of that result. Pings wait behind a page on their connection, so
	// a large one on a narrow link would make its sender seem down, and be lost at every attempt.
	pageBytes = 32 << 10
)

// leader does one broker's part of a cut.
type leader struct {
	cfg      *Config
	metrics  *metrics
	prepared chan *session
	current  atomic.Pointer[session]
}

// session is a broker's state for one cut. A newer session ends it.
type session struct {
	at          time.Time
	began       time.Time // by this broker
	generations []topology.GenerationID
	alive       context.Context // the session's lifetime
	end         context.CancelFunc
	pack        chan packRequest // starts step 5
	done        chan struct{}    // closed once result or err is set
	result      []byte
	err         error

	mu       wait.Mutex // held during a step
	paused   context.Context
	resume   context.CancelFunc
	pausedAt time.Time
	offsets  []groupOffsets

	endsMu  wait.Mutex  // held while the ends are captured
	ends    cut.Cut     // its Logs have End and the open transactions
	omitted []uuid.UUID // see part
}

// The bodies of the calls. Byte slices hold the large values, in the encoding of cut.Marshal.
type (
	prepareRequest struct {
		Time        time.Time               `json:"time"`
		Generations []topology.GenerationID `json:"generations"` // those of the receiver
	}
	inventory struct {
		Partitions map[uuid.UUID]int `json:"partitions"` // of the topics whose names the broker leads
		Logs       []topology.LogID  `json:"logs"`       // that it leads and knows of
	}
	packRequest struct {
		Time     time.Time `json:"time"`
		Previous []byte    `json:"previous"` // []cut.Log: the receiver's logs in the parent
		// Check is set if the parent was read from the store, so the logs may have another history.
		Check bool `json:"check,omitempty"`
		// Missing lists the logs in which an audit has found a hole (A20).
		Missing []missingOffset `json:"missing,omitempty"`
	}
	pageRequest struct {
		Time time.Time `json:"time"`
		At   uint      `json:"at"` // a position in the result
	}
	resultPage struct {
		Total int    `json:"total"` // 0 until the packs are uploaded
		Bytes []byte `json:"bytes"`
	}
	// part is a broker's share of a cut.
	part struct {
		Topics   []manifest.Topic `json:"topics"`
		Settings []manifest.Group `json:"settings"`
		Offsets  []groupOffsets   `json:"offsets"`
		Logs     []cut.Log        `json:"logs"`
		// Omitted lists the topics that were deleted before their upload, or were being restored.
		Omitted []uuid.UUID `json:"omitted"`
		// Retired has the IDs of those Topics that are retired.
		Retired []string `json:"retired,omitempty"`
	}
	groupOffsets struct {
		groupTopic
		Offsets []manifest.Offset `json:"offsets"`
	}
	groupTopic struct {
		Group string    `json:"group"`
		Kafka bool      `json:"kafka,omitempty"`
		Queue uuid.UUID `json:"queue,omitzero"` // the ID of a work queue
		Topic uuid.UUID `json:"topic"`
	}
)

// calls are the steps of a cut, which its time identifies. A string result says why the cut is
// inconsistent, and is normally empty.
type calls struct {
	prepare                      call.Call[prepareRequest, []byte]
	pause, offsets, ends, resume call.Call[time.Time, string]
	pack                         call.Call[packRequest, struct{}]
	page                         call.Call[pageRequest, resultPage]
}

func (l *leader) register(set *call.Set) calls {
	step := func(name string, run func(context.Context, *session) (string, error)) call.Call[time.Time, string] {
		return call.New(set, name, func(ctx context.Context, at time.Time) (string, error) {
			s, err := l.session(at)
			if err != nil {
				return "", err
			}
			s.mu.Lock()
			defer s.mu.Unlock()
			return run(ctx, s)
		})
	}
	return calls{
		prepare: call.New(set, "backup/prepare", l.prepare),
		pause:   step("backup/pause", l.pause),
		offsets: step("backup/offsets", l.captureOffsets),
		ends:    step("backup/ends", l.captureEnds),
		resume:  step("backup/resume", l.resume),
		pack:    call.New(set, "backup/pack", l.startPacking),
		page:    call.New(set, "backup/page", l.page),
	}
}

var errNoSession = fmt.Errorf("%w: the broker has restarted or begun another cut", topology.ErrUnavailable)

func (l *leader) session(at time.Time) (*session, error) {
	if s := l.current.Load(); s != nil && s.at.Equal(at) {
		return s, nil
	}
	return nil, errNoSession
}

// run does step 5 of each session, which can outlast a call.
func (l *leader) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case s := <-l.prepared:
			stop := context.AfterFunc(ctx, s.end)
			select {
			case r := <-s.pack:
				s.result, s.err = l.finish(s.alive, s, r)
			case <-s.alive.Done():
				s.err = errNoSession
			}
			stop()
			s.end()
			close(s.done)
		}
	}
}

// prepare is step 1. It returns an inventory.
func (l *leader) prepare(ctx context.Context, r prepareRequest) ([]byte, error) {
	if err := l.cfg.Ring.Confirm(ctx, r.Generations); err != nil {
		return nil, err
	}
	s := &session{at: r.Time, began: time.Now(), generations: r.Generations, pack: make(chan packRequest, 1), done: make(chan struct{})}
	s.alive, s.end = context.WithTimeout(context.Background(), l.cfg.cutTimeout())
	if err := l.replaceSession(s); err != nil {
		s.end()
		return nil, err
	}
	select {
	case l.prepared <- s:
	case <-ctx.Done():
		s.end()
		return nil, ctx.Err()
	}
	topics, err := l.cfg.Topics.ListLed(ctx)
	if err != nil {
		return nil, err
	}
	inv := inventory{Partitions: map[uuid.UUID]int{}}
	for _, t := range topics {
		inv.Partitions[t.ID] = t.Partitions
	}
	for _, t := range l.cfg.Topics.List() {
		inv.Logs = append(inv.Logs, l.ledLogs(t)...)
	}
	rehearsal := new(session)
	if _, err := l.captureOffsets(ctx, rehearsal); err != nil {
		return nil, err
	}
	if _, err := l.captureEnds(ctx, rehearsal); err != nil {
		return nil, err
	}
	return cut.Marshal(inv)
}

// replaceSession makes s current, and ends its predecessor. A time names a session and its packs, so
// it is accepted only once: after a failover, two drivers can choose the same millisecond (A13).
// A predecessor from a clock that was far ahead does not block later cuts, and none does for longer
// than a cut's timeout.
func (l *leader) replaceSession(s *session) error {
	old := l.current.Load()
	if old != nil && old.supersedes(s.at, l.cfg.cutTimeout()) || !l.current.CompareAndSwap(old, s) {
		return fmt.Errorf("%w: another driver has begun a cut", topology.ErrUnavailable)
	}
	if old != nil {
		old.end()
	}
	return nil
}

func (s *session) supersedes(at time.Time, timeout time.Duration) bool {
	return !at.After(s.at) && (at.Equal(s.at) || s.at.Sub(at) <= timeout && time.Since(s.began) <= timeout)
}

// isRestoring reports whether t is still being restored. Cuts leave it out, because it is incomplete.
func isRestoring(t topology.Topic) bool { return t.Import.State == topology.ImportRestoring }

func (l *leader) ledLogs(t topology.Topic) (logs []topology.LogID) {
	for p := range topology.Partition(t.Partitions) {
		if _, err := l.cfg.Cluster.Lead(t.PartitionToken(p)); err == nil {
			logs = append(logs, t.Log(p))
		}
	}
	return logs
}

// pause is step 2. The pause ends by itself if the driver fails.
func (l *leader) pause(ctx context.Context, s *session) (inconsistent string, _ error) {
	if s.paused != nil {
		return "", errors.New("commits were already paused for this cut")
	}
	s.pausedAt = time.Now()
	s.paused, s.resume = context.WithTimeout(s.alive, maxPause)
	l.cfg.Gate.CloseUntil(s.paused.Done())
	ctx, cancel := context.WithTimeout(ctx, maxDrain)
	defer cancel()
	for _, c := range l.cfg.Draining {
		if err := c.Drain(ctx); err != nil {
			return err.Error(), nil
		}
	}
	return "", nil
}

// captureOffsets is step 3.
func (l *leader) captureOffsets(ctx context.Context, s *session) (string, error) {
	offsets := map[groupTopic][]manifest.Offset{}
	collect := func(kafka bool) OffsetVisitor {
		return func(group string, topic uuid.UUID, o manifest.Offset) {
			key := groupTopic{Group: group, Kafka: kafka, Topic: topic}
			offsets[key] = append(offsets[key], o)
		}
	}
	ledgers := func(queue *topology.Queue, topic uuid.UUID, o manifest.Offset) {
		key := groupTopic{Group: queue.Name, Queue: queue.ID, Topic: topic}
		offsets[key] = append(offsets[key], o)
	}
	groups := l.cfg.Groups
	if err := errors.Join(groups.KafkaOffsets(ctx, collect(true)), groups.NativeOffsets(ctx, collect(false)), groups.QueueLedgers(ctx, ledgers)); err != nil {
		return "", err
	}
	s.offsets = nil
	for key, list := range offsets {
		s.offsets = append(s.offsets, groupOffsets{key, list})
	}
	return "", nil
}

// captureEnds is step 4.
func (l *leader) captureEnds(ctx context.Context, s *session) (string, error) {
	topics := l.cfg.Topics.List()
	s.endsMu.Lock()
	defer s.endsMu.Unlock()
	s.ends.Logs, s.omitted = nil, nil
	defer func() { cut.Sort(s.ends.Logs) }()
	for _, t := range topics {
		for _, id := range l.ledLogs(t) {
			end, open, err := l.cfg.Led.Snapshot(ctx, id)
			if isRestoring(t) || l.cfg.Topics.IsDeleted(t.ID) {
				s.omitted = append(s.omitted, t.ID)
				break
			}
			if err != nil {
				return "", fmt.Errorf("%s/%d: %w", t.Name, id.Partition, err)
			}
			log := cut.Log{LogID: id, End: end}
			for _, txn := range open {
				log.Excluded = append(log.Excluded, cut.Transaction{ProducerID: txn.ProducerID, First: txn.First})
			}
			s.ends.Logs = append(s.ends.Logs, log)
		}
	}
	return "", nil
}

// resume ends the pause, and reports whether it had lasted until now (A12).
func (l *leader) resume(ctx context.Context, s *session) (inconsistent string, _ error) {
	if s.paused == nil || s.paused.Err() != nil {
		inconsistent = fmt.Sprintf("capturing the cut took longer than the %s for which commits may wait", maxPause)
	}
	if s.paused != nil {
		s.resume()
		l.metrics.pause.Observe(min(time.Since(s.pausedAt), maxPause).Seconds())
	}
	return inconsistent, nil
}

func (l *leader) startPacking(_ context.Context, r packRequest) (struct{}, error) {
	s, err := l.session(r.Time)
	if err == nil {
		select {
		case s.pack <- r:
		default:
		}
	}
	return struct{}{}, err
}

// page returns a part of the result, which the ledgers of queues can make too large for one call.
func (l *leader) page(ctx context.Context, r pageRequest) (resultPage, error) {
	s, err := l.session(r.Time)
	if err != nil {
		return resultPage{}, err
	}
	select {
	case <-s.done:
		rest := s.result[min(r.At, uint(len(s.result))):]
		return resultPage{Total: len(s.result), Bytes: rest[:min(len(rest), pageBytes)]}, s.err
	case <-time.After(resultWait):
		return resultPage{}, nil
	case <-ctx.Done():
		return resultPage{}, ctx.Err()
	}
}

// finish is step 5. It returns a part.
func (l *leader) finish(ctx context.Context, s *session, r packRequest) (_ []byte, err error) {
	s.mu.Lock()
	ends, p := s.ends.Logs, part{Offsets: s.offsets, Omitted: s.omitted}
	s.offsets = nil // the session outlasts the cut
	s.mu.Unlock()
	// A topic that had records in step 4 was created before this listing.
	topics, err := l.cfg.Topics.ListLed(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range slices.DeleteFunc(topics, isRestoring) {
		p.Topics = append(p.Topics, manifest.Topic{
			Name: t.Name, ID: t.ID.String(), Partitions: t.Partitions, Config: t.Config,
			Margins: t.Margins, Boundaries: t.Boundaries(), FormerIDs: t.Import.Lineage(),
		})
		if t.Import.IsRetired() {
			p.Retired = append(p.Retired, t.ID.String())
		}
	}
	if p.Settings, err = l.cfg.Groups.Settings(ctx); err != nil {
		return nil, err
	}
	for _, m := range r.Missing {
		l.cfg.Led.Recheck(m.LogID, m.Offset)
	}
	var parent cut.Cut
	if err := cut.Unmarshal(r.Previous, &parent.Logs); err != nil {
		return nil, err
	}
	packer := &packer{
		logs:     l.cfg.Led,
		packs:    cut.NewPacker(l.cfg.Store, l.cfg.cluster(), s.at, l.cfg.Self),
		check:    r.Check,
		checkLed: func(log topology.LogID) error { return l.checkLed(s, log) },
	}
	defer func() { l.metrics.packBytes.Add(float64(packer.packs.Bytes)) }()
	for _, log := range ends {
		if log.End == 0 {
			continue
		}
		id := log.LogID
		switch log, err = packer.add(ctx, log, parent.Log(id)); {
		case errors.As(err, new(uploadError)):
			return nil, err
		case l.cfg.Topics.IsDeleted(id.Topic):
			p.Omitted = append(p.Omitted, id.Topic)
		case err != nil:
			return nil, fmt.Errorf("log %s: %w", id, err)
		default:
			p.Logs = append(p.Logs, log)
		}
	}
	if err := packer.packs.Flush(ctx); err != nil {
		return nil, err
	}
	// A leader that was replaced may have missed any write, and an ended session no longer holds back
	// compaction (A13).
	if err := errors.Join(l.cfg.Ring.Confirm(ctx, s.generations), ctx.Err()); err != nil {
		return nil, err
	}
	return cut.Marshal(p)
}

// checkLed fails if a log's topic was deleted, or if one of the session's generations has ended.
func (l *leader) checkLed(s *session, log topology.LogID) error {
	if l.cfg.Topics.IsDeleted(log.Topic) {
		return errors.New("the topic was deleted")
	}
	open := map[topology.GenerationID]bool{}
	for _, g := range l.cfg.Ring.Generations() {
		open[g.ID()] = true
	}
	for _, id := range s.generations {
		if !open[id] {
			return fmt.Errorf("%w: a range changed its generation during the cut", topology.ErrUnavailable)
		}
	}
	return nil
}

// CompactionLimit returns how far, up to want, a log that this broker leads may be compacted. A record
// that an unfinished cut lacks must not replace one that the cut has yet to upload (A13).
func (s *Service) CompactionLimit(log topology.LogID, want topology.Offset) topology.Offset {
	session := s.leader.current.Load()
	if session == nil {
		return want
	}
	session.endsMu.Lock()
	defer session.endsMu.Unlock()
	if captured := session.ends.Log(log); captured.End > 0 && session.alive.Err() == nil {
		return min(want, captured.Stable())
	}
	return want
}

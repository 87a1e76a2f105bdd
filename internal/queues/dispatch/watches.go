package dispatch

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

const (
	// idleInterval is how often a leader counts without a reason. That finds a deleted topic, and shows
	// the queue's status that workers are waiting.
	idleInterval = 10 * time.Second
	// offerRetryDelay is how long a broker is left out after an offer to it has failed.
	offerRetryDelay = 250 * time.Millisecond
	// ownJobsTime is how long a broker that has jobs of its own is offered only those that no other broker
	// can take. A job that stays at its leader reaches a worker two round trips sooner.
	ownJobsTime = time.Second
)

// watchSet holds the watches that brokers have left at this one.
type watchSet struct {
	cfg       Config
	pool      *fair.Pool
	backlogs  *backlogSet
	offerCall call.Call[offerRequest, offerResult]

	mu    sync.Mutex // also guards the lists and their watches
	byKey map[Key]*watchList
}

// watchList holds the watches of one Key. It has a goroutine, which ends with the last of them.
type watchList struct {
	key     Key
	share   fair.Lease    // of the principal that caused the first watch
	poked   chan struct{} // tells the goroutine that the remaining fields have changed
	watches []*watch      // the longest without an offer first

	offered int          // jobs that are kept for woken receivers
	lapse   time.Time    // when all of those are free again
	backoff wait.Backoff // for jobs that the woken receivers cannot take
}

type watch struct {
	broker  topology.Ordinal
	want    int  // the jobs that its receivers could take when it last reported
	paused  bool // as the broker was told
	expires time.Time
	calling bool // an offer is in flight
	renewed bool // since that offer was sent, so its response is out of date

	lastUntil time.Time // it comes after the other watches until then; see ownJobsTime
}

type probeRequest struct {
	Key
	Want      int    `json:"want"`
	Watch     bool   `json:"watch,omitempty"` // if no job is ready
	Principal string `json:"principal,omitempty"`
}

type probeResult struct {
	Ready    int  `json:"ready,omitempty"`
	Led      int  `json:"led"`
	Paused   bool `json:"paused,omitempty"`
	Watching bool `json:"watching,omitempty"`
	// SinceTurn is the time since the leader last served a receive. It is 0 if unknown, or without jobs.
	SinceTurn time.Duration `json:"sinceTurn,omitempty"`
}

func (ws *watchSet) handleProbe(ctx context.Context, from topology.Ordinal, r probeRequest) (probeResult, error) {
	count, err := ws.cfg.Count(ctx, r.Key, r.Want)
	if err != nil {
		return probeResult{}, err
	}
	result := probeResult{Ready: count.Ready, Led: count.Led, Paused: count.Paused}
	if count.Ready > 0 {
		result.SinceTurn = ws.backlogs.sinceOwnTurn(r.Key)
	} else if r.Watch {
		result.Watching = ws.add(from, r, count.Paused)
	}
	return result, nil
}

// add adds or renews a watch. It returns false if the principal has used up its share.
func (ws *watchSet) add(broker topology.Ordinal, r probeRequest, paused bool) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	list := ws.byKey[r.Key]
	if list == nil {
		list = &watchList{
			key: r.Key, share: ws.pool.Lease(r.Principal), poked: make(chan struct{}, 1),
			backoff: wait.Backoff{Min: time.Millisecond, Max: offerTime},
		}
		if list.share.Grow(1) != nil {
			return false
		}
		if !ws.cfg.Start(func(ctx context.Context) { ws.serve(ctx, list) }) {
			list.share.Release()
			return false
		}
		ws.byKey[r.Key] = list
	}
	i := slices.IndexFunc(list.watches, func(w *watch) bool { return w.broker == broker })
	if i < 0 {
		i = len(list.watches)
		list.watches = append(list.watches, &watch{broker: broker})
	}
	w := list.watches[i]
	w.want = r.Want
	w.paused = paused
	w.expires = time.Now().Add(watchTime + call.Timeout)
	w.renewed = true
	wait.Signal(list.poked)
	return true
}

// serve offers the jobs of a list's Key until it has no watch, or ctx ends.
func (ws *watchSet) serve(ctx context.Context, list *watchList) {
	for ctx.Err() == nil {
		changed := ws.cfg.Cluster.Changed()
		// Read offered first. A job that is leased in between then counts as offered instead of free.
		want, offered, ok := ws.demand(list)
		if !ok {
			return
		}
		counting, cancel := context.WithTimeout(ctx, call.Timeout)
		count, err := ws.cfg.Count(counting, list.key, want)
		cancel()

		delay := ws.distribute(list, count.Ready-offered, count.Paused, err != nil)
		if count.Blocked || err != nil {
			delay = min(delay, recheckInterval)
		}
		select {
		case <-count.Changed:
		case <-list.poked:
		case <-changed:
		case <-time.After(delay):
		case <-ctx.Done():
		}
	}
}

// demand drops what has expired, and returns how many jobs are worth counting. If no watch is left, it
// removes the list and returns false.
func (ws *watchSet) demand(list *watchList) (want, offered int, ok bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	now := time.Now()
	list.watches = slices.DeleteFunc(list.watches, func(w *watch) bool { return now.After(w.expires) })
	if len(list.watches) == 0 {
		delete(ws.byKey, list.key)
		list.share.Release()
		return 0, 0, false
	}
	if !now.Before(list.lapse) {
		if list.offered > 0 { // the preferred brokers have left jobs, so all take turns again
			for _, w := range list.watches {
				w.lastUntil = time.Time{}
			}
		}
		list.offered = 0
	}
	want = list.offered
	for _, w := range list.watches {
		want += w.want
	}
	return min(want, core.MaxReceipts), list.offered, true
}

// distribute offers the free jobs to the brokers in turn, and returns when to count again. A broker that
// must no longer take silence for an empty, unchanged queue gets an offer of nothing, which ends its watch.
func (ws *watchSet) distribute(list *watchList, free int, paused, failed bool) time.Duration {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	var called []*watch
	for _, w := range list.inOfferOrder() {
		outdated := failed || w.paused != paused
		switch {
		case w.calling:
		case outdated:
			ws.startOffer(list, w, 0)
			called = append(called, w)
		case free > 0:
			jobs := min(free, w.want)
			free -= jobs
			ws.startOffer(list, w, jobs)
			called = append(called, w)
		}
	}
	skipped := slices.DeleteFunc(list.watches, func(w *watch) bool { return slices.Contains(called, w) })
	list.watches = append(skipped, called...)
	if list.offered > 0 {
		return time.Until(list.lapse)
	}
	return idleInterval
}

// inOfferOrder returns the watches in turn, but those of brokers with jobs of their own last. It requires
// watchSet.mu.
func (list *watchList) inOfferOrder() []*watch {
	now := time.Now()
	var first, last []*watch
	for _, w := range list.watches {
		if now.Before(w.lastUntil) {
			last = append(last, w)
		} else {
			first = append(first, w)
		}
	}
	return append(first, last...)
}

// startOffer requires ws.mu.
func (ws *watchSet) startOffer(list *watchList, w *watch, jobs int) {
	if list.offered == 0 { // otherwise steady traffic would keep a lost offer from lapsing
		list.lapse = time.Now().Add(offerTime)
	}
	list.offered += jobs
	w.calling = true
	w.renewed = false
	ws.cfg.Start(func(ctx context.Context) { ws.offer(ctx, list, w, jobs) })
}

func (ws *watchSet) offer(ctx context.Context, list *watchList, w *watch, jobs int) {
	result, err := ws.offerCall.At(ctx, w.broker, offerRequest{list.key, jobs})
	ws.edit(list, func() {
		declined := jobs - result.Accepted
		list.offered = max(0, list.offered-declined)
		w.calling = err != nil
		switch {
		case err != nil: // the broker may still rely on its watch
		case result.Accepted > 0:
			w.want = result.Want
			if result.HasOwnJobs && w.broker != ws.cfg.Self {
				w.lastUntil = time.Now().Add(ownJobsTime)
			}
		case !w.renewed:
			list.watches = slices.DeleteFunc(list.watches, func(other *watch) bool { return other == w })
		}
	})
	if err != nil {
		wait.Sleep(ctx, offerRetryDelay)
		ws.edit(list, func() { w.calling = false })
	}
}

// edit changes a list, and tells its goroutine.
func (ws *watchSet) edit(list *watchList, change func()) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	change()
	wait.Signal(list.poked)
}

func (ws *watchSet) served(key Key, jobs int) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	list := ws.byKey[key]
	if list == nil || list.offered == 0 {
		return
	}
	if jobs > 0 {
		list.offered = max(0, list.offered-jobs)
		list.backoff.Reset()
	} else {
		// The receiver may lack the job's partition. Without a pause, a job that none can take would spin.
		soon := time.Now().Add(list.backoff.Next(0))
		if soon.Before(list.lapse) {
			list.lapse = soon
		}
	}
	wait.Signal(list.poked)
}

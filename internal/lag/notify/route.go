package notify

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/lag"
)

// Sender carries a message out.
type Sender interface {
	// Send fills in the message and delivers it. over tells that the incident has ended. An error is a reason to try again, but for ErrNotToAll.
	Send(ctx context.Context, m *Message, over bool) error
}

// Route says which groups somebody is told about, and when.
type Route struct {
	Name     string         // its own; what it has told is kept under it
	Clusters *regexp.Regexp // nil: all
	Allow    *regexp.Regexp // groups; nil: all
	Deny     *regexp.Regexp // groups; nil: none

	Threshold lag.Status    // lag.OK, Warn or Err: groups that are better are left out; default Warn
	LeastLag  int64         // so are those with less records to read
	LeastAge  time.Duration // or whose oldest record is younger
	Once      bool          // one message for an incident
	Again     time.Duration // otherwise it is told of again after this long
	Close     bool          // tell of the end too

	Extras map[string]string
	Sender Sender
}

func (r *Route) wants(g *lag.GroupStatus) bool {
	return (r.Clusters == nil || r.Clusters.MatchString(g.Cluster)) &&
		(r.Allow == nil || r.Allow.MatchString(g.Group)) && (r.Deny == nil || !r.Deny.MatchString(g.Group))
}

// told is what a route has said of a group.
type told struct {
	Last     time.Time `json:"last"`               // zero: nothing
	Incident string    `json:"incident,omitempty"` // that it was about
	tries    int       // to tell of its end
}

// due reports whether r should send a message about a group now, and whether that message resolves
// the incident. incident is empty if the group has none.
func (r *Route) due(g *lag.GroupStatus, incident string, t told, now time.Time) (send, over bool) {
	if !r.wants(g) {
		return false, false
	}
	if g.Status == lag.OK && incident != "" && r.Close && t.Incident == incident {
		return true, true
	}
	minor := g.Status < cmp.Or(r.Threshold, lag.Warn) || g.Lag < r.LeastLag || g.Seconds < r.LeastAge.Seconds()
	repeated := !t.Last.IsZero() && (r.Once && t.Incident == incident || now.Sub(t.Last) <= r.Again)
	return !minor && !repeated, false
}

// Config configures a Router. All fields but Logger are required.
type Config struct {
	Routes []*Route
	Look   func() []lag.GroupStatus // all groups now
	Unread func() []string          // clusters of which not all is known yet: incidents there stay as they are; asked before Look
	Every  time.Duration            // between two looks
	Lease  lag.Lease                // an [Alone] for the only monitor
	Logger zerolog.Logger

	// Partial returns the clusters of which Look may omit groups. It is called after Unread and before Look.
	Partial func() []string
}

// Router looks at all groups and has routes tell of them.
type Router struct {
	cfg       Config
	incidents map[key]*incident
	noted     []byte // what the memo of the lease holds
}

type key struct{ cluster, group string }

type incident struct {
	id    string // empty when the group is OK
	start time.Time
	told  map[string]told // by the name of the route
	// failed says of a route that its last message about the group could not be sent.
	failed map[*Route]bool
}

// New makes a Router.
func New(cfg Config) *Router { return &Router{cfg: cfg, incidents: map[key]*incident{}} }

// leaseAgain is how long a monitor waits before it asks again for a lease that it could not have.
const leaseAgain = 10 * time.Second

// Run notifies while it holds the lease, until ctx ends.
func (r *Router) Run(ctx context.Context) error {
	for ctx.Err() == nil {
		if err := r.cfg.Lease.Hold(ctx, r.watch); err != nil && ctx.Err() == nil {
			r.cfg.Logger.Warn().Err(err).Msg("cannot acquire notifier lease; retrying")
			wait.Sleep(ctx, leaseAgain)
		}
	}
	return nil
}

func (r *Router) watch(held context.Context, memo lag.Memo) {
	tick := time.Tick(r.cfg.Every)
	for known := false; ; {
		if !known {
			err := r.recall(held, memo)
			if known = err == nil; !known && held.Err() == nil {
				r.cfg.Logger.Warn().Err(err).Msg("cannot load incident state; alerts are paused")
			}
		}
		select {
		case <-held.Done():
			return
		case <-tick:
			if known {
				r.look(held)
				r.note(held, memo)
			}
		}
	}
}

// message is one that is due.
type message struct {
	route *Route
	Message
	over  bool
	at    *incident
	tried bool
	sent  bool
}

// overTries is how often a route tries to tell of an end: nobody waits for it for ever.
const overTries = 10

// look takes one look at all groups and has what is due sent, all routes at the same time. What could not be sent is due again with the next look.
func (r *Router) look(ctx context.Context) {
	now := time.Now()
	byRoute := map[*Route][]*message{}
	seen := map[key]bool{}
	unread := r.cfg.Unread()
	mayLackGroups := slices.Concat(unread, r.cfg.Partial())
	var well []*incident
	for _, g := range r.cfg.Look() {
		if slices.Contains(unread, g.Cluster) {
			continue
		}
		k := key{g.Cluster, g.Group}
		seen[k] = true
		if g.CheckKnown() != nil { // an incident neither begins nor ends
			continue
		}
		if g.Incomplete && g.Status <= lag.OK { // the trouble may be in a topic that was not read
			continue
		}
		i := r.incidents[k]
		if i == nil {
			i = &incident{told: map[string]told{}, failed: map[*Route]bool{}}
			r.incidents[k] = i
		}
		for _, m := range r.due(i, &g, now) {
			byRoute[m.route] = append(byRoute[m.route], m)
		}
		if g.Status <= lag.OK {
			well = append(well, i)
		}
	}
	// The incident of a deleted group needs no resolution.
	maps.DeleteFunc(r.incidents, func(k key, _ *incident) bool { return !seen[k] && !slices.Contains(mayLackGroups, k.cluster) })
	var wg sync.WaitGroup
	for _, list := range byRoute {
		wg.Go(func() { r.sendAll(ctx, list) })
	}
	wg.Wait()
	owed := map[*incident]bool{}
	for _, list := range byRoute {
		for _, m := range list {
			if m.tried {
				m.at.failed[m.route] = !m.sent
			}
			switch t := m.at.told[m.route.Name]; {
			case m.over && !m.tried:
				owed[m.at] = true
			case m.over && !m.sent && t.tries+1 < overTries:
				t.tries++
				m.at.told[m.route.Name], owed[m.at] = t, true
			case m.over:
				delete(m.at.told, m.route.Name)
			case m.sent:
				m.at.told[m.route.Name] = told{Last: now, Incident: m.Incident}
			}
		}
	}
	for _, i := range well {
		if !owed[i] {
			i.id, i.start = "", time.Time{}
			r.forget(i, now)
		}
	}
}

// forget lets go what was told of incidents that are over, once it keeps nobody from telling of the next one.
func (r *Router) forget(i *incident, now time.Time) {
	maps.DeleteFunc(i.told, func(name string, t told) bool {
		n := slices.IndexFunc(r.cfg.Routes, func(route *Route) bool { return route.Name == name })
		return n < 0 || t.Incident != "" && now.Sub(t.Last) > r.cfg.Routes[n].Again
	})
}

// due brings an incident up to date, and lists what there is to say of it.
func (r *Router) due(i *incident, g *lag.GroupStatus, now time.Time) (list []*message) {
	if i.id == "" && g.Status > lag.OK {
		i.id, i.start = uuid.NewString(), now
	}
	soon := now.Add(r.cfg.Every / 10) // looks come a little early or late: a reminder that is due just after one does not wait for the next
	for _, route := range r.cfg.Routes {
		if send, over := route.due(g, i.id, i.told[route.Name], soon); send {
			m := Message{Incident: i.id, Start: i.start, Extras: route.Extras, Group: g}
			list = append(list, &message{route: route, Message: m, over: over, at: i})
		}
	}
	return list
}

// sendAll has one route send its messages, those that failed with the last look after the others. All routes wait for the next look: where
// a target hangs, or is slow, what was not begun within Every is left for that.
func (r *Router) sendAll(ctx context.Context, list []*message) {
	slices.SortStableFunc(list, func(a, b *message) int {
		switch failed := a.at.failed[a.route]; {
		case failed == b.at.failed[b.route]:
			return 0
		case failed:
			return 1
		}
		return -1
	})
	begun := time.Now()
	for n, m := range list {
		if ctx.Err() != nil {
			return
		}
		if n > 0 && time.Since(begun) >= r.cfg.Every {
			r.cfg.Logger.Warn().Str("notifier", m.route.Name).Int("messages", len(list)-n).Msg("notifier is slow; deferring alerts to the next evaluation")
			return
		}
		m.tried, m.sent = true, r.send(ctx, m)
	}
}

// send delivers a message, or writes to the log what nobody was told.
func (r *Router) send(ctx context.Context, m *message) bool {
	err := m.route.Sender.Send(ctx, &m.Message, m.over)
	if errors.Is(err, ErrNotToAll) {
		r.cfg.Logger.Warn().Err(err).Str("notifier", m.route.Name).Str("incident", m.Incident).Msg("alert did not reach all recipients")
		return true
	}
	if err != nil {
		r.cfg.Logger.Error().Err(err).Str("notifier", m.route.Name).Str("cluster", m.Group.Cluster).Str("group", m.Group.Group).
			Stringer("status", m.Group.Status).Str("cause", m.Group.Cause).Str("incident", m.Incident).Bool("over", m.over).
			Msg("cannot send alert; retrying at the next evaluation")
	}
	return err == nil
}

package sharegroups

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core/topology"
)

// Heartbeats do not show that a member fetches. Its application may hang, or crash and return under a new
// id. The jobs of its leaders would then wait beside idle members.
//
// A survey therefore asks the brokers who fetches. A member is working if it does, and is not new.
// The working members divide all leaders among themselves. The others get the leaders that they would
// have if everyone counted, so that a group which has just started is divided too.

// surveyTimeout bounds the delay of a heartbeat. The members of a broker that misses it only get help.
const surveyTimeout = 500 * time.Millisecond

// survey updates which members of a group are working, if that is due at a member's heartbeat.
func (co *Coordinator) survey(ctx context.Context, group, id string, heartbeatInterval time.Duration) {
	if !co.claimSurvey(group, id, heartbeatInterval) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	active := co.cfg.ActiveWorkers(ctx, group)

	co.mu.Lock()
	defer co.mu.Unlock()
	for memberID, m := range co.groups[group] {
		m.working = active[topology.WorkerName(memberID)] && !m.isNew(heartbeatInterval)
	}
}

func (m *member) isNew(heartbeatInterval time.Duration) bool {
	return time.Since(m.joined) < heartbeatInterval/2
}

// claimSurvey reports whether a member's heartbeat must run a survey. A group has about one per interval.
func (co *Coordinator) claimSurvey(group, id string, heartbeatInterval time.Duration) bool {
	co.mu.Lock()
	defer co.mu.Unlock()
	members := co.groups[group]
	sender := members[id]
	if sender == nil || len(members) == 1 {
		return false
	}
	now := time.Now()
	if sender.isNew(heartbeatInterval) || now.Sub(sender.surveyed) < heartbeatInterval {
		return false
	}
	for _, m := range members {
		m.surveyed = now
	}
	return true
}

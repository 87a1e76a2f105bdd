package groupadmin

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/google/uuid"

	"github.com/skeinmq/skein/internal/interbroker/call"
)

// A leader knows the groups of a topic from their offsets. It may hold none of a group's, if its
// partitions were added or the cluster has grown since the group last ran. It therefore asks the
// other leaders: whenever leaders, partitions or groups have changed, and otherwise rarely.

const (
	remoteGroupsInterval = time.Minute
	remoteGroupsRetry    = time.Second
	remoteGroupsTimeout  = 500 * time.Millisecond // a request for a group's lag may be waiting
)

// remoteGroups holds, by topic, the groups whose offsets are all at other leaders, and since when
// this broker has known them, in Unix ms. It is immutable.
type remoteGroups map[uuid.UUID]map[string]int64

// findRemoteGroups returns those of the topics of which this broker leads a part.
func (ad *Admin) findRemoteGroups(ctx context.Context) remoteGroups {
	now := ad.cfg.Now().UnixMilli()
	before := *ad.remote.Load()
	if now < ad.remoteDue.Load() {
		return before
	}
	due := now + remoteGroupsInterval.Milliseconds()
	ad.remoteDue.Store(due) // first, so that a change during the call is not lost

	ctx, cancel := context.WithTimeout(ctx, remoteGroupsTimeout)
	defer cancel()
	gathered := ad.totals.Gather(ctx, call.All, nil, 0)
	if gathered.Err() != nil {
		ad.remoteDue.CompareAndSwap(due, now+remoteGroupsRetry.Milliseconds())
		return before
	}

	led := call.LedBy(ad.cfg.Ring, ad.cfg.Cluster.Self)
	found := remoteGroups{}
	var local []topicTotal
	for _, part := range gathered.Parts {
		if part.Broker == ad.cfg.Cluster.Self {
			local = part.Value
			continue
		}
		for _, total := range part.Value {
			if found[total.Topic] == nil {
				found[total.Topic] = map[string]int64{}
			}
			found[total.Topic][total.Group] = cmp.Or(before[total.Topic][total.Group], now)
		}
	}
	for _, total := range local {
		delete(found[total.Topic], total.Group)
	}
	for id, groups := range found {
		t, exists := ad.cfg.Cluster.Topics.ByID(id)
		if len(groups) == 0 || !exists || !led.HoldPartOf(&t) {
			delete(found, id)
		}
	}
	if !maps.EqualFunc(found, before, maps.Equal) { // a group may be half created or half deleted
		ad.remoteDue.CompareAndSwap(due, now+remoteGroupsRetry.Milliseconds())
	}
	ad.remote.Store(&found)
	return found
}

// PartitionsAdded makes Progress look for the groups of a topic that has grown. It does not block.
func (ad *Admin) PartitionsAdded() { ad.expireRemoteGroups() }

func (ad *Admin) expireRemoteGroups() { ad.remoteDue.Store(0) }

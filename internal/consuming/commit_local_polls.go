package consuming

import (
	"context"
	"slices"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// A consumer that polls with local=true has a last response at each broker that it polls. A commit
// without an ack refers to all of them, so it must fail if one of those brokers is gone (D6):
//
//  1. Before its first local poll, a broker adds itself to session.localBrokers at every broker.
//  2. A commit collects these lists, and fails unless each listed broker knows its last response.
//  3. That failure supersedes all responses, so that a retry fails too until the consumer has polled.
//
// Whatever ends the last responses also empties the lists: step 3, a poll without local=true, a
// release or a registration. A consumer that only polls locally thus costs one broadcast per broker.

// localPollRequest reports that a broker serves local polls of a consumer.
type localPollRequest struct {
	consumerKey
	Epoch  int64            `json:"life"` // see session.observeEpoch
	Broker topology.Ordinal `json:"broker"`
}

// announceLocalPoll is step 1. It is enough that one of the brokers in step 2 has received it.
func (ar *ackRouter) announceLocalPoll(ctx context.Context, ses *session) {
	if ses.explicit.Load() {
		return
	}
	isFirst := ses.addLocalBroker(ar.cluster.Self)
	if isFirst {
		r := localPollRequest{ses.key(), ses.currentEpoch(), ar.cluster.Self}
		clusterview.Notify(ctx, ar.cluster, ar.calls.localPoll, r)
	}
}

func (ar *ackRouter) handleLocalPoll(_ context.Context, r localPollRequest) (call.None, error) {
	if ses, err := ar.members.findForPeer(r.consumerKey); err == nil {
		ses.observeEpoch(r.Epoch)
		ses.addLocalBroker(r.Broker)
	}
	return call.None{}, nil
}

// lacksLocalResponse is step 2.
func (all *settlement) lacksLocalResponse() bool {
	return slices.ContainsFunc(all.localBrokers, func(broker topology.Ordinal) bool {
		return !slices.Contains(all.knowLast, broker)
	})
}

// addLocalBroker reports whether broker is new in the list.
func (ses *session) addLocalBroker(broker topology.Ordinal) bool {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.peersSettled.Store(false)
	if slices.Contains(ses.localBrokers, broker) {
		return false
	}
	ses.localBrokers = append(ses.localBrokers, broker)
	return true
}

func (ses *session) listLocalBrokers() []topology.Ordinal {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	return slices.Clone(ses.localBrokers)
}

func (ses *session) clearLocalBrokers() {
	ses.group.mu.Lock()
	defer ses.group.mu.Unlock()
	ses.localBrokers = nil
}

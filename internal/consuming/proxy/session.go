package proxy

import (
	"sync/atomic"
	"time"

	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/core/topology"
)

// RoutedSession is a session with the state of its requests that span brokers.
type RoutedSession struct {
	*leader.LocalSession

	// Self-synchronized.
	parked       parkedPolls
	peersSettled atomic.Bool // the last poll came here and left no response at a peer; see sendSettle

	// Guarded by the group's lock.
	polling          int                           // polls that the client sent to this broker, and that are in progress
	lastParallelPoll time.Time                     // when the client was last seen polling this broker and a peer at once
	allDirectAt      time.Time                     // when all peers last reported that the client polls them directly
	AtTail           bool                          // the last response was small and had to be waited for
	rotation         Rotation                      // selects the broker to ask first
	lastTurn         time.Time                     // when a poll through this broker last advanced the rotation
	polledPeers      map[topology.Ordinal]struct{} // peers that may have a response to a poll through this broker
}

// Attach is the members.Config.Attach of a broker.
func Attach(ses *members.Session) members.Attachment {
	return &RoutedSession{
		LocalSession: leader.NewLocalSession(ses),
		parked:       parkedPolls{byPeer: map[topology.Ordinal]*parkedPoll{}, reports: map[topology.Ordinal]*time.Timer{}},
		polledPeers:  map[topology.Ordinal]struct{}{},
	}
}

// SessionOf returns what Attach has made for ses.
func SessionOf(ses *members.Session) *RoutedSession { return ses.Attachment.(*RoutedSession) }

// Cancel implements members.Attachment.
func (ses *RoutedSession) Cancel() { ses.parked.cancelAll() }

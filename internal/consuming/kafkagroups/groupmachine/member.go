package groupmachine

import (
	"bytes"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// member is a member of a group. Its exported fields are stored.
type member struct {
	ID               string               `json:"id"`
	InstanceID       string               `json:"instanceId,omitempty"`
	ClientID         string               `json:"clientId"`
	ClientHost       string               `json:"clientHost"`
	SessionTimeout   time.Duration        `json:"sessionTimeout"`
	RebalanceTimeout time.Duration        `json:"rebalanceTimeout"`
	Protocols        []core.KafkaProtocol `json:"protocols"`
	Assignment       []byte               `json:"assignment,omitempty"`
	Joined           int64                `json:"joined"` // Unix ms

	lastSeen time.Time
	owesSync bool // has not asked for its assignment in this generation
	// Waiting requests. A member's session does not expire while it has one.
	join Reply[core.KafkaJoined]
	sync Reply[core.KafkaSynced]
}

// update copies the settings of r, whose buffers belong to the caller.
func (mb *member) update(r *core.KafkaJoin) {
	mb.ClientID, mb.ClientHost = r.ClientID, r.ClientHost
	mb.SessionTimeout, mb.RebalanceTimeout = r.SessionTimeout, r.RebalanceTimeout
	mb.Protocols = slices.Clone(r.Protocols)
	for i := range mb.Protocols {
		mb.Protocols[i].Metadata = bytes.Clone(mb.Protocols[i].Metadata)
	}
}

func (mb *member) size() int {
	return settingsSize(mb.ClientID, mb.InstanceID, mb.Protocols) + len(mb.Assignment)
}

func settingsSize(clientID, instanceID string, protocols []core.KafkaProtocol) int {
	n := memberOverhead + len(clientID) + len(instanceID)
	for _, p := range protocols {
		n += len(p.Name) + len(p.Metadata)
	}
	return n
}

func (mb *member) metadata(protocol string) (_ []byte, supported bool) {
	for _, p := range mb.Protocols {
		if p.Name == protocol {
			return p.Metadata, true
		}
	}
	return nil, false
}

func (mb *member) hasProtocols(protocols []core.KafkaProtocol) bool {
	return slices.EqualFunc(mb.Protocols, protocols, func(a, b core.KafkaProtocol) bool {
		return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
	})
}

func (mb *member) hasJoined() bool { return mb.join != nil }

func (mb *member) isWaiting() bool { return mb.join != nil || mb.sync != nil }

func (mb *member) expiry() time.Time { return mb.lastSeen.Add(mb.SessionTimeout) }

func (mb *member) failWaiting(err error) {
	if mb.join != nil {
		mb.join(core.KafkaJoined{}, err)
	}
	if mb.sync != nil {
		mb.sync(core.KafkaSynced{}, err)
	}
	mb.join, mb.sync = nil, nil
}

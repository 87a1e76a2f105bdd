package interbroker

import (
	"errors"
	"fmt"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
)

// GenerationProposeMessage carries both steps of a proposer: a Propose where the generations have the status proposed (O1),
// an Accept with a decision where they are accepted (O2). It is possible to set two generations in one transaction.
type GenerationProposeMessage struct {
	Generation  *topology.Generation `json:"gen"`
	Generation2 *topology.Generation `json:"gen2"`
	ExpectedTx  *uuid.UUID           `json:"tx,omitempty"`

	More     []topology.Generation `json:"more,omitempty"` // further ones: genesis sets all of the ring (O11)
	Closing  []topology.Generation `json:"closing,omitempty"`
	Ballot   *topology.Ballot      `json:"ballot,omitempty"`
	Size     int                   `json:"size,omitempty"`
	Epoch    int64                 `json:"epoch,omitempty"`
	Missing  []byte                `json:"missing,omitempty"`
	Forced   bool                  `json:"forced,omitempty"`
	Decision *topology.Decision    `json:"decision,omitempty"` // of an Accept
}

// GenerationCommitMessage tells that a transaction is decided (O3).
type GenerationCommitMessage struct {
	Tx     uuid.UUID        `json:"tx"`
	Token1 token.Token      `json:"token1"`
	Token2 *token.Token     `json:"token2,omitempty"`
	Origin topology.Ordinal `json:"origin"` // the ordinal of the originator of the transaction

	Decision *topology.Decision `json:"decision,omitempty"`
}

var errMessage = errors.New("malformed message")

// proposeMessage puts p on the wire.
func proposeMessage(p topology.Propose) (GenerationProposeMessage, error) {
	m := GenerationProposeMessage{ExpectedTx: p.ExpectedTx, Closing: p.Closing, Ballot: &p.Ballot, Size: p.Size, Epoch: p.Epoch, Missing: p.Missing, Forced: p.Forced}
	if len(p.Closing) == 0 {
		return m, fmt.Errorf("%w: proposal closes no generation", errMessage)
	}
	if len(p.Next) > 0 {
		m.Generation = &p.Next[0]
	}
	if len(p.Next) > 1 {
		m.Generation2, m.More = &p.Next[1], p.Next[2:]
	}
	return m, nil
}

// propose is the inverse of proposeMessage.
func (m GenerationProposeMessage) propose() (topology.Propose, error) {
	p := topology.Propose{Closing: m.Closing, ExpectedTx: m.ExpectedTx, Size: m.Size, Epoch: m.Epoch, Missing: m.Missing, Forced: m.Forced}
	if m.Ballot == nil || len(m.Closing) == 0 || m.Generation == nil && m.Generation2 != nil || m.Generation2 == nil && len(m.More) > 0 {
		return p, fmt.Errorf("%w: proposal requires a ballot and the generations to close", errMessage)
	}
	p.Ballot = *m.Ballot
	if m.Generation != nil {
		p.Next = append(p.Next, *m.Generation)
	}
	if m.Generation2 != nil {
		p.Next = append(p.Next, *m.Generation2)
	}
	p.Next = append(p.Next, m.More...)
	return p, nil
}

// acceptMessage puts a on the wire. The generations are those of the decision.
func acceptMessage(a topology.Accept) GenerationProposeMessage {
	return GenerationProposeMessage{Closing: a.Closing, Decision: &a.Decision}
}

// accept is the inverse of acceptMessage.
func (m GenerationProposeMessage) accept() (topology.Accept, error) {
	if m.Decision == nil || len(m.Closing) == 0 {
		return topology.Accept{}, fmt.Errorf("%w: accept requires a decision and the generations to close", errMessage)
	}
	return topology.Accept{Closing: m.Closing, Decision: *m.Decision}, nil
}

// commitMessage puts c on the wire.
func commitMessage(c topology.Commit, origin topology.Ordinal) GenerationCommitMessage {
	m := GenerationCommitMessage{Tx: c.Decision.Tx, Origin: origin, Decision: &c.Decision}
	if n := c.Decision.Next; len(n) > 0 {
		m.Token1 = n[0].Start
		if len(n) > 1 {
			m.Token2 = &n[1].Start
		}
	}
	return m
}

// Package proxy lets a consumer use any broker. It takes polls, acks, commits and nacks to the leaders of
// the consumer's partitions, where package leader serves them.
//
//	Poller  polls the leaders, relays one response and has the others released
//	Acks    routes an ack, commit or nack to the broker that delivered the records
//	Peers   sends those requests, with deadlines and bounded memory
//
// A poll id names the broker that issued it, so most acks need one call. On PolarStreams' port, a request
// may name no response, and then involves all brokers. The files implicit_*.go implement that, and
// members/implicit_mode.go introduces it.
package proxy

import (
	"time"

	"github.com/rs/zerolog"

	"github.com/skeinmq/skein/internal/consuming/clusterview"
	"github.com/skeinmq/skein/internal/consuming/leader"
	"github.com/skeinmq/skein/internal/consuming/members"
	"github.com/skeinmq/skein/internal/consuming/read"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// Config has the dependencies and limits of a Proxy. All fields are required. consuming.Config describes
// the limits.
type Config struct {
	Cluster   *clusterview.View
	Calls     *call.Set // New adds its peer calls
	Forwarder Forwarder
	Reads     *read.Service
	Members   members.Members
	Leader    leader.Leader

	AppendTimeout time.Duration
	AckGrace      time.Duration

	Now    func() time.Time
	Logger zerolog.Logger
}

// Proxy assembles the parts of this package. They are safe for concurrent use.
type Proxy struct {
	Poller *Poller
	Acks   *Acks
	Peers  *Peers
}

// env is shared by the parts. It does not change after New.
type env struct {
	cfg Config
	// Shorthands for fields of cfg.
	table      *members.Table
	registrar  *members.Registrar
	dispatcher *leader.Dispatcher
	commits    *leader.Committer

	settleCall call.Call[settleRequest, call.Raw] // returns JSON whose type depends on the request
	openCall   call.Call[members.Key, openResponses]
}

// New returns a Proxy. It starts no goroutine.
func New(cfg Config) Proxy {
	e := &env{cfg: cfg, table: cfg.Members.Table, registrar: cfg.Members.Registrar, dispatcher: cfg.Leader.Dispatcher, commits: cfg.Leader.Committer}
	peers := &Peers{env: e}
	acks := &Acks{env: e, peers: peers}
	e.settleCall = call.New(cfg.Calls, "consumers/settle", acks.handleSettle).WithTimeout(cfg.AppendTimeout)
	e.openCall = call.New(cfg.Calls, "consumers/open", acks.handleOpen)
	return Proxy{Poller: &Poller{env: e, peers: peers, acks: acks}, Acks: acks, Peers: peers}
}

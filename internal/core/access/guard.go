package access

import (
	"cmp"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"
	"github.com/rs/zerolog"
	"github.com/skeinmq/skein/internal/base/fair"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"golang.org/x/time/rate"
)

// Config configures a Guard.
type Config struct {
	// Policy returns the current policy, and the same pointer until it changes. It is called for
	// every request. While it fails, only the superuser is served.
	Policy func() (*core.Policy, error)
	// AutoCreate states whether producing to a missing topic creates it.
	AutoCreate bool
	// Connections gives a share to each principal without a connection quota. It may be nil.
	Connections *fair.Pool
	// TopicName returns the name of the topic with an ID, or "" if this broker knows none.
	TopicName func(id uuid.UUID) string
	// IsUser reports whether a principal has an account in this cluster. If it is nil, none has.
	IsUser func(principal string) bool
	// Audit receives the audit log, regardless of its level.
	Audit zerolog.Logger
}

// Guard implements core.Authorizer and wraps the core interfaces.
type Guard struct {
	cfg   Config
	audit *auditLog

	index    atomic.Pointer[index]
	indexing sync.Mutex // lets one request rebuild the index

	produced, fetched byteMeter
	feeds             byteMeter // by the key of a feed token; see feedQuotaDivisor
	conns             connCounter
}

// New returns a Guard. It needs no goroutine of its own.
func New(cfg Config) *Guard {
	g := &Guard{
		cfg:      cfg,
		produced: byteMeter{name: "produce quota", buckets: map[string]*rate.Limiter{}},
		fetched:  byteMeter{name: "fetch quota", buckets: map[string]*rate.Limiter{}},
		feeds:    byteMeter{buckets: map[string]*rate.Limiter{}},
		conns:    connCounter{pool: cfg.Connections, open: map[string]map[core.Conn]fair.Lease{}},
	}
	g.audit = newAuditLog(cfg.Audit, g.NamedGroups)
	return g
}

// Wrap returns b with every operation checked.
func (g *Guard) Wrap(b core.Broker, subs Subscriptions) core.Broker {
	members := consumers{g, b.Groups, b.Offsets, subs}
	return core.Broker{
		Appender:      appender{g, b.Appender},
		Outbox:        outbox{g, b.Outbox, members},
		Fetcher:       fetcher{g, b.Fetcher},
		Logs:          logs{g, b.Logs},
		Streams:       streams{g, b.Streams},
		Groups:        members,
		Offsets:       members,
		Blocked:       blockedRecords{g, b.Blocked, members},
		Queues:        queues{g, b.Queues, b.Fetcher},
		DeadLetters:   deadLetters{g, b.DeadLetters, b.Queues, b.GroupAdmin},
		KafkaGroups:   kafkaGroups{g, b.KafkaGroups},
		ShareGroups:   shareGroups{g, b.ShareGroups, b.Queues},
		Jobs:          jobs{g, b.Jobs, b.Queues},
		SQSQueues:     sqsQueues{g, b.SQSQueues},
		QueueLeases:   queueLeases{g, b.QueueLeases},
		Schedules:     schedules{g, b.Schedules},
		Transactions:  transactions{g, b.Transactions},
		Metadata:      metadata{g, b.Metadata},
		TopicAdmin:    topicAdmin{g, b.TopicAdmin},
		GroupAdmin:    groupAdmin{g, b.GroupAdmin, b.Fetcher},
		ClusterAdmin:  clusterAdmin{g, b.ClusterAdmin},
		SecurityAdmin: securityAdmin{g, b.SecurityAdmin, b.Fetcher},
	}
}

// Authorize implements core.Authorizer. Without a policy it returns topology.ErrUnavailable.
func (g *Guard) Authorize(c core.Caller, op core.Operation, resource core.ResourceType, name string) error {
	_, err := g.require(c, op, resource, name)
	return err
}

// Permits implements core.Authorizer.
func (g *Guard) Permits(c core.Caller, op core.Operation, resource core.ResourceType, name string) bool {
	gr, err := g.grantsOf(c)
	return err == nil && gr.on(resource, name).has(op)
}

// administer runs a change that needs alter on the cluster, and audits it.
func (g *Guard) administer(c core.Caller, action, name string, detail any, change func() error) error {
	if err := g.Authorize(c, core.OpAlter, core.ResourceCluster, ""); err != nil {
		return err
	}
	err := change()
	g.audit.changed(c, action, name, detail, err)
	return err
}

// delete runs a deletion that needs delete on its resource, and audits it.
func (g *Guard) delete(c core.Caller, action string, resource core.ResourceType, name string, deletion func() error) error {
	if err := g.Authorize(c, core.OpDelete, resource, name); err != nil {
		return err
	}
	err := deletion()
	g.audit.changed(c, action, name, nil, err)
	return err
}

// require is like Authorize, and also returns the caller's grants.
func (g *Guard) require(c core.Caller, op core.Operation, resource core.ResourceType, name string) (grants, error) {
	gr, err := g.grantsOf(c)
	if err == nil && !gr.on(resource, name).has(op) {
		err = g.deny(c, op, resource, name)
	}
	return gr, err
}

// requireList returns the grants that filter a list. An anonymous caller without any ACL is asked
// for credentials, because an empty list would mislead.
func (g *Guard) requireList(c core.Caller, resource core.ResourceType) (grants, error) {
	gr, err := g.grantsOf(c)
	if err == nil && c.Principal == "" && gr.own == nil && gr.narrow == nil {
		err = g.deny(c, core.OpDescribe, resource, "*")
	}
	return gr, err
}

func (g *Guard) authorizeRead(c core.Caller, topics ...string) error {
	for _, topic := range topics {
		if err := g.Authorize(c, core.OpRead, core.ResourceTopic, topic); err != nil {
			return err
		}
	}
	return nil
}

func (g *Guard) authorizeConsume(c core.Caller, group string, topics ...string) error {
	if err := g.Authorize(c, core.OpRead, core.ResourceGroup, group); err != nil {
		return err
	}
	return g.authorizeRead(c, topics...)
}

// deny audits a denial and returns its error.
func (g *Guard) deny(c core.Caller, op core.Operation, resource core.ResourceType, name string) error {
	g.audit.denied(c, op, resource, name)
	if resource == core.ResourceCluster {
		return fmt.Errorf("%w: %s needs %s on the cluster", denialOf(c), principalOf(c), op)
	}
	return fmt.Errorf("%w: %s needs %s on %s %q", denialOf(c), principalOf(c), op, resource, truncate(name))
}

// denialOf asks an anonymous caller for credentials.
func denialOf(c core.Caller) error {
	if c.Principal == "" {
		return topology.ErrUnauthenticated
	}
	return topology.ErrForbidden
}

var errNoPolicy = fmt.Errorf("%w: this broker has not loaded the current ACLs", topology.ErrUnavailable)

func (g *Guard) grantsOf(c core.Caller) (grants, error) {
	if c.Principal == core.Superuser { // needs no policy, so that it can recover a lost quorum
		return grants{superuser: true}, nil
	}
	x, err := g.currentIndex()
	if err != nil {
		return grants{}, err
	}
	gr := x.grantsOf(principalOf(c), c.Origin)
	if c.Via != nil {
		gr.quota = core.Quota{}
	}
	return gr, nil
}

func (g *Guard) currentIndex() (*index, error) {
	p, err := g.cfg.Policy()
	if err != nil || p == nil {
		return nil, errNoPolicy
	}
	x := g.index.Load()
	if x == nil || x.source != p {
		x = g.reindex(p)
	}
	return x, nil
}

func (g *Guard) reindex(p *core.Policy) *index {
	g.indexing.Lock()
	defer g.indexing.Unlock()
	x := g.index.Load()
	if x == nil || x.source != p {
		x = newIndex(p)
		g.index.Store(x)
	}
	return x
}

func principalOf(c core.Caller) string { return cmp.Or(c.Principal, core.Anonymous) }

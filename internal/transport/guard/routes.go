package guard

import "github.com/skeinmq/skein/internal/core"

// Permission is what a route requires. Without an operation, any principal is admitted.
type Permission struct {
	Public    bool // credentials are ignored
	Operation core.Operation
	Resource  core.ResourceType
	// Alternative also admits the request. Core then checks which of the two the body needs.
	Alternative core.Operation
	// PathValue is the path wildcard that names the resource. If it is empty, only core checks
	// the operation, because that takes the body, the consumer's registration or the topic catalog.
	PathValue string
	// Feeds also admits a feed token of the topic. The handler must apply core.Caller.Feed.
	Feeds bool
}

var (
	// Authenticated admits any principal, and anonymous clients if an ACL grants them anything.
	Authenticated = Permission{}
	// Produce is the permission to append to a topic.
	Produce = topic(core.OpWrite)

	public  = Permission{Public: true}
	create  = Permission{Operation: core.OpCreate, Resource: core.ResourceTopic}
	consume = Permission{Operation: core.OpRead, Resource: core.ResourceGroup}

	viewJobs = Permission{Operation: core.OpDescribe, Alternative: core.OpRead, Resource: core.ResourceGroup, PathValue: "queue"}
)

func topic(op core.Operation) Permission {
	return Permission{Operation: op, Resource: core.ResourceTopic, PathValue: "topic"}
}

func group(op core.Operation) Permission {
	return Permission{Operation: op, Resource: core.ResourceGroup, PathValue: "group"}
}

func queue(op core.Operation) Permission {
	return Permission{Operation: op, Resource: core.ResourceGroup, PathValue: "queue"}
}

func transaction(op core.Operation) Permission {
	return Permission{Operation: op, Resource: core.ResourceTransactionalID, PathValue: "id"}
}

func subject(op core.Operation) Permission {
	return Permission{Operation: op, Resource: core.ResourceSubject, PathValue: "subject"}
}

func burrowGroup(op core.Operation) Permission {
	return Permission{Operation: op, Resource: core.ResourceGroup, PathValue: "consumer"}
}

func cluster(op core.Operation) Permission {
	return Permission{Operation: op, Resource: core.ResourceCluster}
}

const streamRoute = "GET /v1/topic/{topic}/stream"

// Routes declares the permission of every HTTP route on every port. Lists of topics and groups
// contain only the entries that the caller may describe. It must not be modified.
var Routes = map[string]Permission{
	"GET /healthz/live":    public,
	"GET /healthz/ready":   public,
	"GET /metrics":         public,
	"GET /v1/openapi.yaml": public,
	"GET /status":          Authenticated,
	"GET /v1/brokers":      Authenticated,

	"POST /v1/topic/{topic}/messages": Produce,
	"POST /v1/topic/{topic}/writes":   Produce,
	"GET /v1/topic/{topic}/messages":  Authenticated, // always 405
	"POST /v1/topic/messages":         Authenticated, // always 400

	"POST /v1/transactions": {Operation: core.OpWrite, Resource: core.ResourceTopic},

	"GET /v1/topic/{topic}/partitions/{partition}/records": topic(core.OpRead),
	streamRoute: {Operation: core.OpRead, Resource: core.ResourceTopic, PathValue: "topic", Feeds: true},

	"PUT /v1/consumer/register":   consume,
	"POST /v1/consumer/register":  consume,
	"POST /v1/consumer/poll":      consume,
	"POST /v1/consumer/commit":    consume,
	"POST /v1/consumer/nack":      consume,
	"POST /v1/consumer/heartbeat": consume,
	"POST /v1/consumer/goodbye":   consume,

	"POST /v1/queues/{queue}/receive": queue(core.OpRead),
	"POST /v1/queues/{queue}/ack":     queue(core.OpRead),
	"POST /v1/queues/{queue}/nack":    queue(core.OpRead),
	"POST /v1/queues/{queue}/extend":  queue(core.OpRead),
	"GET /v1/queues":                  Authenticated,
	"GET /v1/queues/{queue}":          queue(core.OpDescribe),
	"GET /v1/queues/{queue}/records":  queue(core.OpDescribe),
	"PUT /v1/queues/{queue}":          queue(core.OpAlter),
	"PATCH /v1/queues/{queue}":        queue(core.OpAlter),
	"DELETE /v1/queues/{queue}":       queue(core.OpDelete),

	"GET /v1/queues/{queue}/jobs":              viewJobs,
	"GET /v1/queues/{queue}/jobs/{id}":         viewJobs,
	"POST /v1/queues/{queue}/jobs/{id}/cancel": queue(core.OpRead),
	"POST /v1/queues/{queue}/jobs/{id}/retry":  queue(core.OpRead),
	"POST /v1/queues/{queue}/purge":            queue(core.OpRead),
	"GET /v1/queues/{queue}/activity":          queue(core.OpDescribe),
	"GET /v1/topics/{topic}/retention":         topic(core.OpDescribe),
	"GET /v1/queues/{queue}/workers":           queue(core.OpDescribe),

	"GET /v1/queues/{queue}/dead-letters":          queue(core.OpDescribe),
	"GET /v1/queues/{queue}/dead-letters/errors":   queue(core.OpDescribe),
	"POST /v1/queues/{queue}/dead-letters/retry":   queue(core.OpRead),
	"POST /v1/queues/{queue}/dead-letters/discard": queue(core.OpRead),

	// A schedule has the ACLs of its topic, which only core knows.
	"GET /v1/schedules":             Authenticated,
	"GET /v1/schedules/{name}":      {Operation: core.OpDescribe, Resource: core.ResourceTopic},
	"PUT /v1/schedules/{name}":      {Operation: core.OpWrite, Resource: core.ResourceTopic},
	"PATCH /v1/schedules/{name}":    {Operation: core.OpAlter, Resource: core.ResourceTopic}, // or write, for its creator
	"POST /v1/schedules/{name}/run": {Operation: core.OpWrite, Resource: core.ResourceTopic}, // and alter, except for its creator
	"DELETE /v1/schedules/{name}":   {Operation: core.OpAlter, Resource: core.ResourceTopic}, // or write, for its creator

	"GET /v1/topics":            Authenticated,
	"POST /v1/topics":           create,
	"GET /v1/topics/{topic}":    topic(core.OpDescribe),
	"PUT /v1/topics/{topic}":    create, // or describe, if the topic exists
	"PATCH /v1/topics/{topic}":  {Operation: core.OpAlter, Alternative: core.OpAlterConfigs, Resource: core.ResourceTopic, PathValue: "topic"},
	"DELETE /v1/topics/{topic}": topic(core.OpDelete),

	"GET /v1/groups":                    Authenticated,
	"GET /v1/groups/{group}":            group(core.OpDescribe),
	"GET /v1/groups/{group}/lag":        group(core.OpDescribe),
	"GET /v1/groups/{group}/config":     group(core.OpDescribe),
	"PATCH /v1/groups/{group}/config":   group(core.OpAlter),
	"POST /v1/groups/{group}/seek":      group(core.OpRead),
	"POST /v1/groups/{group}/redeliver": group(core.OpRead),
	"GET /v1/groups/{group}/blocked":    group(core.OpDescribe),
	"POST /v1/groups/{group}/skip":      group(core.OpRead),
	"DELETE /v1/groups/{group}":         group(core.OpDelete),

	"DELETE /v1/groups/{group}/topics/{topic}": group(core.OpDelete),

	"GET /v1/groups/{group}/dead-letters":          group(core.OpDescribe),
	"GET /v1/groups/{group}/dead-letters/errors":   group(core.OpDescribe),
	"POST /v1/groups/{group}/dead-letters/retry":   group(core.OpRead),
	"POST /v1/groups/{group}/dead-letters/discard": group(core.OpRead),

	"GET /v1/transactions":             Authenticated,
	"GET /v1/transactions/{id}":        transaction(core.OpDescribe),
	"POST /v1/transactions/{id}/abort": transaction(core.OpWrite),

	"GET /v3/kafka":                    Authenticated,
	"GET /v3/kafka/{cluster}":          Authenticated,
	"GET /v3/kafka/{cluster}/topic":    Authenticated,
	"GET /v3/kafka/{cluster}/consumer": Authenticated,

	"GET /v3/kafka/{cluster}/topic/{topic}":                        topic(core.OpDescribe),
	"GET /v3/kafka/{cluster}/topic/{topic}/consumers":              topic(core.OpDescribe),
	"GET /v3/kafka/{cluster}/consumer/{consumer}":                  burrowGroup(core.OpDescribe),
	"GET /v3/kafka/{cluster}/consumer/{consumer}/status":           burrowGroup(core.OpDescribe),
	"GET /v3/kafka/{cluster}/consumer/{consumer}/lag":              burrowGroup(core.OpDescribe),
	"DELETE /v3/kafka/{cluster}/consumer/{consumer}":               burrowGroup(core.OpDelete),
	"DELETE /v3/kafka/{cluster}/consumer/{consumer}/topic/{topic}": burrowGroup(core.OpDelete),

	"GET /v1/cluster":          cluster(core.OpDescribe),
	"GET /v1/generations":      cluster(core.OpDescribe),
	"POST /v1/cluster/recover": cluster(core.OpAlter),
	"POST /v1/cluster/upgrade": cluster(core.OpAlter),

	"PUT /v1/cluster/repair-rate": cluster(core.OpAlter),

	"GET /v1/brokers/{ordinal}":                              cluster(core.OpDescribe),
	"GET /v1/brokers/{ordinal}/logs":                         cluster(core.OpDescribe),
	"GET /v1/brokers/{ordinal}/logs/{topic}/{partition}/sum": cluster(core.OpDescribe),

	"GET /v1/links":                  cluster(core.OpDescribe),
	"POST /v1/links/{link}/sync":     cluster(core.OpAlter),
	"POST /v1/links/{link}/promote":  cluster(core.OpAlter),
	"POST /v1/links/{link}/failover": cluster(core.OpAlter),

	"POST /v1/standby/export":                               Authenticated, // each part filters by its own permissions
	"GET /v1/standby/topics/{topic}/partitions/{partition}": cluster(core.OpDescribe),

	"POST /v1/backups":       cluster(core.OpAlter),
	"POST /v1/backups/adopt": cluster(core.OpAlter),

	"GET /v1/restore/accounts":                               cluster(core.OpAlter),
	"POST /v1/restore/metadata":                              cluster(core.OpAlter),
	"POST /v1/restore/topics/{topic}/partitions/{partition}": cluster(core.OpAlter),
	"POST /v1/restore/topics/{topic}/finish":                 cluster(core.OpAlter),

	// A schema id needs read on a subject that has it.
	"GET /registry":                           Authenticated,
	"GET /registry/contexts":                  Authenticated,
	"DELETE /registry/contexts/{context}":     cluster(core.OpAlter),
	"GET /registry/exporters":                 Authenticated,
	"POST /registry/exporters":                Authenticated,
	"GET /registry/schemas":                   Authenticated,
	"GET /registry/schemas/types":             Authenticated,
	"GET /registry/schemas/ids/{id}":          Authenticated,
	"GET /registry/schemas/ids/{id}/schema":   Authenticated,
	"GET /registry/schemas/ids/{id}/subjects": Authenticated,
	"GET /registry/schemas/ids/{id}/versions": Authenticated,
	"GET /registry/schemas/guids/{guid}":      Authenticated,
	"GET /registry/schemas/guids/{guid}/ids":  Authenticated,
	"GET /registry/subjects":                  Authenticated,

	"POST /registry/subjects/{subject}":                                  subject(core.OpRead),
	"DELETE /registry/subjects/{subject}":                                subject(core.OpDelete),
	"GET /registry/subjects/{subject}/metadata":                          subject(core.OpRead),
	"GET /registry/subjects/{subject}/versions":                          subject(core.OpRead),
	"POST /registry/subjects/{subject}/versions":                         subject(core.OpWrite),
	"GET /registry/subjects/{subject}/versions/{version}":                subject(core.OpRead),
	"DELETE /registry/subjects/{subject}/versions/{version}":             subject(core.OpDelete),
	"GET /registry/subjects/{subject}/versions/{version}/schema":         subject(core.OpRead),
	"GET /registry/subjects/{subject}/versions/{version}/referencedby":   subject(core.OpRead),
	"POST /registry/compatibility/subjects/{subject}/versions":           subject(core.OpRead),
	"POST /registry/compatibility/subjects/{subject}/versions/{version}": subject(core.OpRead),

	"GET /registry/config":              Authenticated,
	"PUT /registry/config":              cluster(core.OpAlter),
	"DELETE /registry/config":           cluster(core.OpAlter),
	"GET /registry/config/{subject}":    subject(core.OpDescribe),
	"PUT /registry/config/{subject}":    subject(core.OpAlter),
	"DELETE /registry/config/{subject}": subject(core.OpAlter),
	"GET /registry/mode":                Authenticated,
	"PUT /registry/mode":                cluster(core.OpAlter),
	"DELETE /registry/mode":             cluster(core.OpAlter),
	"GET /registry/mode/{subject}":      subject(core.OpDescribe),
	"PUT /registry/mode/{subject}":      subject(core.OpAlter),
	"DELETE /registry/mode/{subject}":   subject(core.OpAlter),

	"GET /v1/whoami":          Authenticated,
	"GET /v1/users":           cluster(core.OpAlter),
	"PUT /v1/users/{user}":    cluster(core.OpAlter),
	"DELETE /v1/users/{user}": cluster(core.OpAlter),
	"GET /v1/tokens":          cluster(core.OpAlter),
	"POST /v1/tokens/import":  cluster(core.OpAlter),
	"POST /v1/tokens":         Authenticated, // core requires alter on the cluster, except for an own or a feed token
	"DELETE /v1/tokens/{id}":  cluster(core.OpAlter),
	"GET /v1/acls":            cluster(core.OpAlter),
	"POST /v1/acls":           cluster(core.OpAlter),
	"POST /v1/acls/remove":    cluster(core.OpAlter),
	"GET /v1/quotas":          cluster(core.OpAlter),
	"PUT /v1/quotas":          cluster(core.OpAlter),

	"POST /v1/accounts/approve": cluster(core.OpAlter),

	// Profiles reveal the command line and slow the broker down.
	"GET /debug/pprof":           cluster(core.OpAlter),
	"GET /debug/pprof/{profile}": cluster(core.OpAlter),
	"GET /debug/pprof/symbol":    cluster(core.OpAlter),
	"POST /debug/pprof/symbol":   cluster(core.OpAlter),
}

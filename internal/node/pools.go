package node

import (
	"net/http"
	"strings"

	"github.com/skeinmq/skein/internal/fair"
	"github.com/skeinmq/skein/internal/httpd"
	"github.com/skeinmq/skein/internal/transport/guard"
	"github.com/skeinmq/skein/internal/transport/kafka"
)

// pools are the resources that the clients of all listeners share.
type pools struct {
	http          httpd.Pools
	kafka         kafka.Pools
	produceBodies *fair.Pool
	binaryBuffers *fair.Pool
}

// Floors for the pools whose limits follow from settings.
const (
	minPoolBytes       = 16 << 20
	minPoolRequests    = 1000
	minUnauthenticated = 256
)

func (n *node) newPool(name string, limit int64) *fair.Pool {
	p := fair.NewPool(name, limit)
	p.Register(n.registry)
	return p
}

// connectionLimit returns the most connections that one client port can have.
func (n *node) connectionLimit() int64 { return n.files.clients.Limit(int64(n.cfg.MaxConnections)) }

func (n *node) newPools() pools {
	connections, bytes := n.connectionLimit(), max(n.cfg.MemoryBudget, minPoolBytes)
	p := pools{
		produceBodies: n.newPool("produce_body_bytes", n.cfg.MemoryBudget),
		binaryBuffers: n.newPool("binary_buffer_bytes", bytes/2),
		http: httpd.Pools{
			Pending:   httpd.NewPendingConns(int(max(connections/4, minUnauthenticated)), bytes/2, n.registry),
			Requests:  n.newPool("http_requests", int64(max(n.cfg.MaxConnections, minPoolRequests))),
			Bodies:    n.newPool("request_body_bytes", bytes),
			Responses: n.newPool("http_response_bytes", bytes),
		},
	}
	p.kafka = kafka.Pools{
		Logins: p.http.Pending, Bodies: p.http.Bodies, ProduceBodies: p.produceBodies,
		Decoding:  n.newPool("kafka_decode_bytes", bytes),
		Fetches:   n.newPool("kafka_fetch_request_bytes", bytes),
		Pending:   n.newPool("kafka_pending_request_bytes", bytes),
		Responses: n.newPool("kafka_response_bytes", bytes),

		FetchSessions: n.newPool("kafka_fetch_session_bytes", bytes),
	}
	return p
}

// admitHTTP charges the requests of a route to their principal. Health checks and metrics are exempt.
func (n *node) admitHTTP(route string, next http.Handler) http.Handler {
	if guard.Routes[route].Public {
		return next
	}
	estimate := n.responseEstimate(route)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := httpd.Admit(w, r, httpd.CallerOf(r).Principal, estimate(r)); err != nil {
			httpd.RefuseError(w, err)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// describedPartitionBytes is the memory that describing one partition takes.
const describedPartitionBytes = 1 << 10

// responseEstimate returns the memory needed to build the responses of a route. Records have the
// read budget.
func (n *node) responseEstimate(route string) func(*http.Request) int64 {
	switch route {
	case "GET /v1/topics/{topic}", "PUT /v1/topics/{topic}":
		return func(r *http.Request) int64 {
			t, _ := n.catalogue.Lookup(r.PathValue("topic"))
			return int64(t.Partitions) * describedPartitionBytes
		}
	case "GET /v1/topics", "GET /v1/groups", "GET /v1/groups/{group}", "GET /v1/groups/{group}/lag", "POST /v1/groups/{group}/seek",
		"GET /v1/brokers/{ordinal}/logs", "GET /v1/users", "GET /v1/tokens", "GET /v1/acls", "GET /v1/quotas":
	default:
		if !strings.HasPrefix(route, "GET /v3/") {
			return func(*http.Request) int64 { return 0 }
		}
	}
	return func(*http.Request) int64 { return fair.Unknown }
}

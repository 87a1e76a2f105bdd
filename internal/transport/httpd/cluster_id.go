package httpd

import (
	"fmt"
	"net/http"
	"time"

	"github.com/google/uuid"
)

// ClusterIDHeader carries the broker's cluster id in a response, and the id that the client expects
// in a request.
const ClusterIDHeader = "Skein-Cluster-Id"

// ReasonClusterMismatch is the reason for rejecting a request that is meant for another cluster.
const ReasonClusterMismatch = "cluster-mismatch"

// RequireCluster adds the cluster id to each response, and rejects a request that expects another
// id before next sees it. Host names do not identify a cluster: two clusters can share them, and a
// cluster can be replaced at the same address. clusterID returns uuid.Nil until the broker joins.
//
// The status is 412 rather than 409, which tells a consumer to register again.
func RequireCluster(clusterID func() uuid.UUID, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		own := clusterID()
		if own != uuid.Nil {
			w.Header().Set(ClusterIDHeader, own.String())
		}
		text := r.Header.Get(ClusterIDHeader)
		if text == "" {
			next.ServeHTTP(w, r)
			return
		}
		switch expected, err := uuid.Parse(text); {
		case err != nil:
			Refuse(w, http.StatusBadRequest, fmt.Sprintf("invalid %s %.100q: must be a UUID", ClusterIDHeader, text))
		case own == uuid.Nil:
			RefuseRetry(w, http.StatusServiceUnavailable, "the broker has not joined a cluster yet", time.Second, ReasonUnavailable)
		case expected != own:
			w.Header().Set(ReasonHeader, ReasonClusterMismatch)
			Refuse(w, http.StatusPreconditionFailed, fmt.Sprintf("the broker belongs to cluster %s, but the request is for cluster %s", own, expected))
		default:
			next.ServeHTTP(w, r)
		}
	})
}

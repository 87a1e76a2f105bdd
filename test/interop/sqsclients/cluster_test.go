//go:build cluster || ecosystem

package sqsclients

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// A cluster is three brokers that require signatures, behind one address. As with a Kubernetes
// Service, each connection goes to the next broker that accepts it.
type cluster struct {
	*harness.Cluster
	url    string
	caFile string // empty for plaintext
}

// startCluster starts a cluster with TLS. A test can have one, since it listens on localhost: the
// only name that the certificates of all brokers share.
func startCluster(t *testing.T) *cluster {
	t.Helper()
	security := harness.NewSecurity(t)
	return &cluster{
		Cluster: startBrokers(t, harness.ClusterOptions{Security: security, Env: map[string]string{"SKEIN_SQS_ENCRYPTED_VOLUMES": "true"}}),
		url:     fmt.Sprintf("https://localhost:%d", harness.AdminPort),
		caFile:  security.CAFile,
	}
}

// startPlaintextCluster is startCluster for clients that cannot easily trust a private CA.
func startPlaintextCluster(t *testing.T) *cluster {
	t.Helper()
	options := harness.ClusterOptions{
		Security: harness.NewSecurity(t),
		Env:      map[string]string{"SKEIN_TLS_MODE": "optional"},
	}
	return &cluster{
		Cluster: startBrokers(t, options),
		url:     fmt.Sprintf("http://localhost:%d", harness.AdminPort),
	}
}

func startBrokers(t *testing.T, options harness.ClusterOptions) *harness.Cluster {
	t.Helper()
	requireIsolation(t)
	brokers := harness.StartCluster(t, options)
	harness.StartRoundRobinOn(t, "127.0.0.1", brokers.Hosts...)
	return brokers
}

// A grant allows an operation on the topics or groups whose names have a prefix.
type grant struct{ resource, prefix, operation string }

// addUser creates a user who has only the given grants.
func (c *cluster) addUser(t *testing.T, user string, grants ...grant) {
	t.Helper()
	broker := c.Live()[0]
	broker.Must(t, http.StatusNoContent, "PUT", harness.AdminPort, "/v1/users/"+user, `{"password":"long enough"}`)
	for _, g := range grants {
		acl := fmt.Sprintf(`{"acls":[{"principal":%q,"resource":%q,"name":%q,"prefix":true,"operation":%q}]}`,
			user, g.resource, g.prefix, g.operation)
		broker.Must(t, http.StatusNoContent, "POST", harness.AdminPort, "/v1/acls", acl)
	}
}

// newKey returns the endpoint with a new access key of a user, such as admin.
func (c *cluster) newKey(t *testing.T, user string) endpoint {
	t.Helper()
	request := fmt.Sprintf(`{"user":%q,"sqs":true}`, user)
	response := c.Live()[0].Must(t, http.StatusCreated, "POST", harness.AdminPort, "/v1/tokens", request)
	var key struct{ AccessKeyID, SecretAccessKey string }
	check(t, json.Unmarshal([]byte(response.Body), &key))
	return endpoint{url: c.url, accessKey: key.AccessKeyID, secretKey: key.SecretAccessKey, caFile: c.caFile}
}

// killLeader sends SIGKILL to the leader of a queue's only partition, and returns its ordinal.
func (c *cluster) killLeader(t *testing.T, queue string) int {
	t.Helper()
	leader := c.Live()[0].Topic(t, queue).Logs[0].Leader
	c.Kill(leader)
	return leader
}

package source

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestM14OnlyProofCountsAsADeletion(t *testing.T) {
	cluster := uuid.UUID{1}
	brokers, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.ClusterID(KafkaClusterID(cluster)), kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	defer brokers.Close()
	kafka, err := kgo.NewClient(kgo.SeedBrokers(brokers.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	defer kafka.Close()
	metadata, err := kmsg.NewPtrMetadataRequest().RequestWith(t.Context(), kafka)
	if err != nil {
		t.Fatal(err)
	}
	atBrokers := uuid.UUID(metadata.Topics[0].TopicID)
	mirror := topology.Topic{Name: "t", ID: uuid.UUID{2}, Created: time.Date(2027, 1, 1, 0, 1, 0, 0, time.UTC)}
	mirror.Import = topology.TopicImport{SourceID: uuid.UUID{3}.String(), SourceCluster: KafkaClusterID(cluster)}
	topic := func(id uuid.UUID, copyOf string) string {
		return fmt.Sprintf(`{"id":%q,"partitions":1,"created":"2027-01-01T00:00:00Z","import":{"sourceId":%q}}`, id, copyOf)
	}

	for name, c := range map[string]struct {
		cluster            uuid.UUID
		status             int
		reason, body, want string
	}{
		"deleted":            {cluster, 404, "unknown-topic", "", "true <nil>"},
		"recreated":          {cluster, 200, "", topic(atBrokers, ""), "true <nil>"},
		"an older topic":     {cluster, 200, "", strings.Replace(topic(atBrokers, ""), "2027", "2026", 1), "false " + manifest.ErrNeverExisted.Error()},
		"unchanged":          {cluster, 200, "", topic(uuid.UUID{3}, ""), "false <nil>"},
		"a proxy":            {cluster, 404, "", "", "false Not Found"},
		"no permission":      {cluster, 403, "", "", "false Forbidden"},
		"no quorum":          {cluster, 503, "", "", "false Service Unavailable"},
		"another cluster":    {uuid.UUID{9}, 404, "unknown-topic", "", "false http-servers belong to another cluster"},
		"a broker is behind": {cluster, 200, "", topic(uuid.UUID{4}, ""), "false the source's brokers disagree"},
		"a link back":        {cluster, 200, "", topic(atBrokers, mirror.ID.String()), "false the source's topic is a copy"},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Skein-Cluster-Id", c.cluster.String())
			if strings.HasPrefix(r.URL.Path, "/v1/standby/") { // the topic has existed
				w.WriteHeader(http.StatusConflict)
				return
			}
			w.Header().Set("Skein-Reason", c.reason)
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		}))
		client, err := apiclient.New(apiclient.Config{Brokers: server.URL})
		if err != nil {
			t.Fatal(err)
		}
		_, _ = client.WhoAmI(t.Context()) // pins the client, as connectHTTP does
		s := &Source{Client: kafka}
		s.share(client)
		if got := fmt.Sprint(s.HasDeleted(t.Context(), &mirror)); !strings.HasPrefix(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		client.Close()
		server.Close()
	}
}

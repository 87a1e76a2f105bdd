package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// HasDeleted reports whether a Skein source has deleted the topic of a mirror (M14). An error means that
// this is unknown, except for manifest.ErrNeverExisted.
//
// A list of topics proves nothing: it omits those that the link may not describe, and a broker's view
// can be behind. A broker reports a single topic as unknown only to a caller who may describe it, and
// after a quorum has confirmed that (P12).
func (s *Source) HasDeleted(ctx context.Context, mirror *topology.Topic) (bool, error) {
	client, err := s.sharedClient(ctx)
	if err != nil {
		return false, err
	}
	cluster, _ := uuid.Parse(client.ClusterID()) // brokers of any other cluster reject this client
	if KafkaClusterID(cluster) != mirror.Import.SourceCluster {
		s.shared.CompareAndSwap(client, nil)
		return false, errors.New("http-servers belong to another cluster")
	}
	current, _, err := client.Topic(ctx, mirror.Name)
	switch {
	case isUnknownTopic(err):
		return confirmExisted(ctx, client, mirror)
	case err != nil:
		s.shared.CompareAndSwap(client, nil) // the next request reads the credentials again
		client.Close()
		return false, err
	case current.ID == mirror.Import.SourceUUID() && current.Partitions >= mirror.Partitions:
		return false, nil
	case current.ID == mirror.Import.SourceUUID():
		return false, cmp.Or(s.confirmEverywhere(ctx, mirror, current.ID, current.Partitions), manifest.ErrNeverExisted)
	case current.HasOffsetsOf(mirror.ID.String()):
		return false, errors.New("the source's topic is a copy of this mirror; remove one of the two links")
	}
	if err := s.confirmEverywhere(ctx, mirror, current.ID, current.Partitions); err != nil {
		return false, err
	}
	if mirror.Created.Sub(current.Created) > time.Hour { // a successor would be younger, give or take the clocks
		return false, manifest.ErrNeverExisted
	}
	return confirmExisted(ctx, client, mirror)
}

// confirmExisted tells a deletion from a rollback to before the topic was created (M6).
func confirmExisted(ctx context.Context, client *apiclient.Client, mirror *topology.Topic) (bool, error) {
	path := fmt.Sprintf("/v1/standby/topics/%s/partitions/0?topicId=%s", mirror.Name, mirror.Import.SourceUUID())
	_, err := client.Call(ctx, http.MethodGet, path, nil, nil)
	rejected, ok := errors.AsType[*apiclient.Error](err)
	isFinal := ok && (rejected.Status == http.StatusConflict || rejected.Status == http.StatusForbidden)
	switch {
	case !isFinal:
		return false, cmp.Or(err, errors.New("a broker of the source still has it"))
	case rejected.Reason == "unknown-topic":
		return false, manifest.ErrNeverExisted
	}
	return true, nil
}

// isUnknownTopic is false for the 404 of a proxy.
func isUnknownTopic(err error) bool {
	rejected, ok := errors.AsType[*apiclient.Error](err)
	return ok && rejected.Status == http.StatusNotFound && rejected.Reason == "unknown-topic"
}

// confirmEverywhere fails unless all running brokers have that id and size under the mirror's name. One
// alone may be behind, and still have an earlier topic than the mirror's, or fewer partitions.
func (s *Source) confirmEverywhere(ctx context.Context, mirror *topology.Topic, id uuid.UUID, partitions int) error {
	describe := func(at kmsg.Requestor) (*kmsg.MetadataResponse, error) {
		req := kmsg.NewPtrMetadataRequest()
		req.Topics = []kmsg.MetadataRequestTopic{{Topic: &mirror.Name}}
		resp, err := req.RequestWith(ctx, at)
		switch {
		case err != nil:
			return nil, err
		case resp.ClusterID == nil || *resp.ClusterID != mirror.Import.SourceCluster:
			return nil, errors.New("servers belong to another cluster")
		case len(resp.Topics) != 1:
			return nil, errors.New("the response omits the topic")
		case resp.Topics[0].ErrorCode != 0:
			return nil, kerr.ErrorForCode(resp.Topics[0].ErrorCode)
		case resp.Topics[0].TopicID != id || len(resp.Topics[0].Partitions) != partitions:
			return nil, errors.New("the source's brokers disagree on the topic")
		}
		return resp, nil
	}
	first, err := describe(s.Client)
	if err != nil {
		return err
	}
	for _, b := range first.Brokers {
		_, err := describe(s.Client.Broker(int(b.NodeID)))
		if err != nil {
			return fmt.Errorf("broker %d: %w", b.NodeID, err)
		}
	}
	return nil
}

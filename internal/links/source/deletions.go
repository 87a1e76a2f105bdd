package source

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// HasDeleted reports whether a Skein source has deleted the topic of a mirror (M14). An error means that
// this is unknown. It uses only requests that every release with standbys serves.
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
		return true, nil
	case err != nil:
		s.shared.CompareAndSwap(client, nil) // the next request reads the credentials again
		client.Close()
		return false, err
	case current.ID == mirror.Import.SourceUUID():
		return false, nil
	case current.HasOffsetsOf(mirror.ID.String()):
		return false, errors.New("the source's topic is a copy of this mirror; remove one of the two links")
	}
	err = s.confirmReplacement(ctx, mirror, current.ID)
	return err == nil, err
}

// isUnknownTopic is false for the 404 of a proxy.
func isUnknownTopic(err error) bool {
	rejected, ok := errors.AsType[*apiclient.Error](err)
	return ok && rejected.Status == http.StatusNotFound && rejected.Reason == "unknown-topic"
}

// confirmReplacement fails unless all running brokers have the topic id under the mirror's name. One
// alone may be behind, and still have an earlier topic than the mirror's.
func (s *Source) confirmReplacement(ctx context.Context, mirror *topology.Topic, id uuid.UUID) error {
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
		case resp.Topics[0].TopicID != id:
			return nil, errors.New("the source's brokers disagree on the topic's id")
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

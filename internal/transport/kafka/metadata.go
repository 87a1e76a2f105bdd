package kafka

import (
	"context"
	"encoding/base64"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Unknown topics are looked up at their leaders, or created, within these limits.
const (
	metadataTimeout     = 5 * time.Second
	metadataConcurrency = 16
)

var metadataErrors = errorMap{
	{topology.ErrInvalid, kerr.InvalidTopicException},
	{topology.ErrConflict, kerr.PolicyViolation},
}

func serveMetadata(ctx context.Context, c *call, req *kmsg.MetadataRequest) kmsg.Response {
	topics, err := resolveTopics(ctx, c, req)
	if err != nil {
		c.login.disconnect(err) // the response has no error code, and an empty list would mislead
		return nil
	}
	if c.response.Held() > 0 { // the size is known now, and the next step may wait
		c.response.Resize(int64(len(topics)*entryBytes + metadataSize(topics)))
	}
	var inSync map[topology.GenerationID][]topology.Ordinal
	if len(topics) > 0 {
		inSync = c.cfg.Cluster.InSync()
	}
	brokers, cutOff := listBrokers(c)
	if brokers == nil {
		return nil
	}
	resp := kmsg.NewPtrMetadataResponse()
	resp.ClusterID, resp.ControllerID = new(clusterID(c.cfg)), controller(brokers)
	live := make(map[topology.Ordinal]bool, len(brokers))
	for _, b := range brokers {
		live[b.Ordinal] = true
	}
	if len(req.Topics) > 0 && c.losesCoordinator() {
		brokers = appendDown(c.cfg, brokers)
	}
	for _, b := range brokers {
		resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: int32(b.Ordinal), Host: b.Host, Port: b.Port, Rack: nullIfEmpty(b.Zone)})
	}
	if cutOff { // the last known leaders show clients the way to the other brokers
		live[c.cfg.Self], inSync = false, nil
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = c.authorizedOperations(core.ResourceCluster, "")
	}
	for _, t := range topics {
		if t.operations = math.MinInt32; req.IncludeTopicAuthorizedOperations && t.err == nil {
			t.operations = c.authorizedOperations(core.ResourceTopic, t.Name)
		}
	}
	ranges := map[topology.GenerationID]*kmsg.MetadataResponseTopicPartition{}
	partition := func(t *topology.Topic, p topology.Partition) *kmsg.MetadataResponseTopicPartition {
		route, _ := c.cfg.Cluster.Route(t.PartitionToken(p))
		id := route.Generation.ID()
		if ranges[id] == nil {
			ranges[id] = new(describeRange(route.Generation, live, inSync[id]))
		}
		return ranges[id]
	}
	return &metadataResponse{*resp, topics, partition}
}

func wantsAllTopics(req *kmsg.MetadataRequest) bool {
	return req.Topics == nil || req.Version == 0 && len(req.Topics) == 0
}

// resolvedTopic has only the requested name or ID if err is set.
type resolvedTopic struct {
	topology.Topic
	err        error
	operations int32 // the authorized ones
}

// isInternal also covers retired topics, so that links and subscriptions by pattern leave them out.
func (t resolvedTopic) isInternal() bool {
	if t.err != nil {
		return false
	}
	return topology.IsInternalTopic(t.Name) || t.Import.IsRetired()
}

// errorCode reports transient errors as LEADER_NOT_AVAILABLE, which every client retries.
func (t resolvedTopic) errorCode() int16 {
	code := metadataErrors.code(t.err)
	if code == kerr.NotLeaderForPartition.Code || code == kerr.RequestTimedOut.Code {
		return kerr.LeaderNotAvailable.Code
	}
	return code
}

// resolveTopics returns each requested topic once.
func resolveTopics(ctx context.Context, c *call, req *kmsg.MetadataRequest) (topics []*resolvedTopic, _ error) {
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	// Clients fail records for a partition that is not listed, such as one added during this broker's
	// downtime (T1). With a majority it has asked its peers, and a leaderless range must not hide the rest.
	if cutOff := c.cfg.Cluster.CutOff(); c.cfg.Cluster.CatchUp(ctx) != nil && cutOff {
		return nil, errCutOff
	}
	if wantsAllTopics(req) {
		all, err := c.listTopics(ctx)
		for _, t := range all {
			topics = append(topics, &resolvedTopic{Topic: t.Topic})
		}
		return topics, err
	}

	index := sync.OnceValues(func() (map[uuid.UUID]*topology.Topic, error) {
		all, err := c.knownTopics(ctx)
		if t, visible := c.offsetsTopic(); visible {
			all = append(all, core.TopicInfo{Topic: t})
		}
		byID := make(map[uuid.UUID]*topology.Topic, len(all))
		for i := range all {
			byID[all[i].ID] = &all[i].Topic
		}
		return byID, err
	})
	var lookups taskGroup
	lookups.SetLimit(metadataConcurrency)
	repeated := seenBefore[any]()
	for _, want := range req.Topics {
		t := &resolvedTopic{Topic: topology.Topic{ID: want.TopicID}}
		var key any = t.ID
		if t.ID == uuid.Nil && want.Topic != nil {
			t.Name, key = *want.Topic, *want.Topic
		}
		if repeated(key) {
			continue
		}
		topics = append(topics, t)
		lookups.Go(func() error {
			if t.ID == uuid.Nil {
				findByName(ctx, c, t, req.AllowAutoTopicCreation || req.Version < 4)
				return nil
			}
			byID, err := index()
			if found := byID[t.ID]; found != nil {
				t.Topic = *found
			} else {
				t.err = kerr.UnknownTopicID
			}
			return err
		})
	}
	return topics, lookups.Wait()
}

func findByName(ctx context.Context, c *call, t *resolvedTopic, create bool) {
	found, err := c.findTopic(ctx, t.Name)
	if errors.Is(err, topology.ErrUnknownTopic) && create {
		var info core.TopicInfo
		info, err = c.cfg.Core.Metadata.EnsureTopic(ctx, c.caller, t.Name)
		found = info.Topic
	}
	if t.err = err; err == nil {
		t.Topic = found
	}
}

// describeRange lists the replicas of g. The leader is missing from the ISR while it repairs its
// own copy.
func describeRange(g topology.Generation, live map[topology.Ordinal]bool, inSync []topology.Ordinal) kmsg.MetadataResponseTopicPartition {
	p := kmsg.MetadataResponseTopicPartition{Leader: int32(g.Leader), LeaderEpoch: int32(g.Version)}
	if g.Version == 0 || !live[g.Leader] {
		p.Leader, p.ErrorCode = -1, kerr.LeaderNotAvailable.Code
	}
	for _, r := range g.Replicas {
		p.Replicas = append(p.Replicas, int32(r.Ordinal))
		if !live[r.Ordinal] {
			p.OfflineReplicas = append(p.OfflineReplicas, int32(r.Ordinal))
		} else if slices.Contains(inSync, r.Ordinal) {
			p.ISR = append(p.ISR, int32(r.Ordinal))
		}
	}
	return p
}

// cutOffPatience is how long a broker without a majority serves Metadata on one connection.
const cutOffPatience = 3 * time.Second

var errCutOff = errors.New("this broker cannot reach a majority of the cluster")

// listBrokers returns the brokers for a response, or none if the client must ask elsewhere.
//
// A broker that is cut off never lists only itself, because clients would forget the others. It also
// closes a connection that keeps asking, because clients prefer an open connection to a new one.
func listBrokers(c *call) (brokers []Broker, cutOff bool) {
	brokers, cutOff = c.cfg.Cluster.Brokers(), c.cfg.Cluster.CutOff()
	switch {
	case !cutOff:
		c.cutOffSince = time.Time{}
	case len(brokers) == 1:
		c.login.disconnect(errCutOff)
		return nil, true
	case c.cutOffSince.IsZero():
		c.cutOffSince = time.Now()
	case time.Since(c.cutOffSince) > cutOffPatience:
		c.login.disconnect(errCutOff) // after this response
	}
	return brokers, cutOff
}

// appendDown appends the members that are down and not yet listed.
func appendDown(cfg *Config, brokers []Broker) []Broker {
	for _, b := range cfg.Cluster.DownBrokers() {
		if !slices.Contains(brokers, b) {
			brokers = append(brokers, b)
		}
	}
	return brokers
}

func describeCluster(_ context.Context, c *call, req *kmsg.DescribeClusterRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeClusterResponse()
	if req.EndpointType != resp.EndpointType {
		resp.ErrorCode, resp.ErrorMessage = kerr.MismatchedEndpointType.Code, new("Skein has no controllers")
		return resp
	}
	brokers, _ := listBrokers(c)
	if brokers == nil {
		return nil
	}
	resp.ClusterID, resp.ControllerID = clusterID(c.cfg), controller(brokers)
	live := len(brokers)
	if req.IncludeFencedBrokers {
		brokers = appendDown(c.cfg, brokers)
	}
	for i, b := range brokers {
		resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{NodeID: int32(b.Ordinal), Host: b.Host, Port: b.Port, Rack: nullIfEmpty(b.Zone), IsFenced: i >= live})
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = c.authorizedOperations(core.ResourceCluster, "")
	}
	return resp
}

// clusterID uses Kafka's notation for a UUID.
func clusterID(cfg *Config) string {
	id := cfg.Cluster.ID()
	return base64.RawURLEncoding.EncodeToString(id[:])
}

// controller picks the target of admin requests. Any broker can serve them.
func controller(brokers []Broker) int32 { return int32(brokers[0].Ordinal) }

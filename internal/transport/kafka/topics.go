package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Limits of one topic or config request. The client's timeout is not used: Kafka completes a change
// even if that is 0.
const (
	topicAdminTimeout     = 25 * time.Second
	topicAdminConcurrency = 64
)

const maxReplicationFactor = 3

// topicAdminErrors reports transient errors as NOT_CONTROLLER, which admin clients retry.
var topicAdminErrors = errorMap{
	{topology.ErrOutcomeUnknown, kerr.RequestTimedOut},
	{topology.ErrInvalid, kerr.InvalidConfig},
	{topology.ErrConflict, kerr.PolicyViolation},
	{topology.ErrNotLeader, kerr.NotController},
	{topology.ErrGenerationClosed, kerr.NotController},
	{topology.ErrShuttingDown, kerr.NotController},
	{topology.ErrUnavailable, kerr.NotController},
}

var errNamedTwice = withCode(kerr.InvalidRequest, errors.New("the request names this resource more than once"))

// codedError sets the Kafka code of an error without changing its text.
type codedError struct {
	error
	code *kerr.Error
}

func (e codedError) Unwrap() error { return e.code }

// withCode returns nil if err is nil.
func withCode(code *kerr.Error, err error) error {
	if err == nil {
		return nil
	}
	return codedError{err, code}
}

// eachResource runs fn concurrently, once for each distinct key, and returns the results in request
// order. fn gets errNamedTwice for a repeated key, and the context's error after the timeout.
func eachResource[In, Out any, K comparable](ctx context.Context, items []In, key func(In) K, fn func(context.Context, In, error) Out) []Out {
	ctx, cancel := context.WithTimeout(ctx, topicAdminTimeout)
	defer cancel()
	var distinct []In
	counts := map[K]int{}
	for _, item := range items {
		if counts[key(item)]++; counts[key(item)] == 1 {
			distinct = append(distinct, item)
		}
	}
	results := make([]Out, len(distinct))
	var running taskGroup
	running.SetLimit(topicAdminConcurrency)
	for i, item := range distinct {
		running.Go(func() error {
			err := ctx.Err()
			if counts[key(item)] > 1 {
				err = errNamedTwice
			}
			results[i] = fn(ctx, item, err)
			return nil
		})
	}
	_ = running.Wait() // errors are part of the results
	return results
}

func createTopics(ctx context.Context, c *call, req *kmsg.CreateTopicsRequest) kmsg.Response {
	name := func(t kmsg.CreateTopicsRequestTopic) string { return t.Topic }
	results := eachResource(ctx, req.Topics, name, func(ctx context.Context, in kmsg.CreateTopicsRequestTopic, err error) kmsg.CreateTopicsResponseTopic {
		out := kmsg.NewCreateTopicsResponseTopic()
		out.Topic = in.Topic
		var t core.TopicInfo
		if err == nil {
			t, err = createTopic(ctx, c, in, req.ValidateOnly)
		}
		if out.ErrorCode, out.ErrorMessage = topicAdminErrors.describe(err); err != nil {
			return out
		}
		out.TopicID, out.NumPartitions, out.ReplicationFactor = t.ID, int32(t.Partitions), int16(c.cfg.replicationFactor())
		for _, e := range c.cfg.topicConfigEntries(t.Config) {
			out.Configs = append(out.Configs, kmsg.CreateTopicsResponseTopicConfig{Name: e.Name, Value: e.Value, ReadOnly: e.ReadOnly, Source: int8(e.Source)})
		}
		return out
	})
	return &kmsg.CreateTopicsResponse{Topics: results}
}

func createTopic(ctx context.Context, c *call, in kmsg.CreateTopicsRequestTopic, validateOnly bool) (core.TopicInfo, error) {
	partitions, config, err := parseNewTopic(c.cfg, in)
	admin := c.cfg.Core.TopicAdmin
	var t core.TopicInfo
	isNew := true
	if err == nil {
		t, isNew, err = admin.ValidateCreateTopic(ctx, c.caller, in.Topic, partitions, config)
	}
	if err != nil && !errors.Is(err, topology.ErrForbidden) { // Kafka reports an existing topic first
		if _, missing, again := admin.ValidateCreateTopic(ctx, c.caller, in.Topic, 0, topology.TopicConfig{}); again == nil && !missing {
			isNew, err = false, nil
		}
	}
	if err == nil && isNew && !validateOnly {
		t, isNew, err = admin.CreateTopic(ctx, c.caller, in.Topic, partitions, config)
		if errors.Is(err, topology.ErrConflict) { // a concurrent creation, or the topic limit
			if _, missing := c.findTopic(ctx, in.Topic); missing == nil {
				err = nil
			}
		}
	}
	if err == nil && !isNew {
		// Scripts match Kafka's wording.
		err = withCode(kerr.TopicAlreadyExists, errors.New("Topic '"+in.Topic+"' already exists."))
	}
	return t, err
}

// parseNewTopic returns 0 partitions for the default.
func parseNewTopic(cfg *Config, in kmsg.CreateTopicsRequestTopic) (partitions int, _ topology.TopicConfig, err error) {
	switch factor := in.ReplicationFactor; {
	case len(in.ReplicaAssignment) > 0:
		partitions, err = len(in.ReplicaAssignment), checkNewAssignment(in)
	case factor != -1 && (factor < 1 || factor > maxReplicationFactor):
		err = withCode(kerr.InvalidReplicationFactor, fmt.Errorf("invalid replication factor %d: must be -1, or 1 to %d", factor, maxReplicationFactor))
	case in.NumPartitions != -1:
		partitions = int(in.NumPartitions)
		err = withCode(kerr.InvalidPartitions, topology.CheckPartitions(partitions))
	}
	var changes []configChange
	for _, e := range in.Configs {
		if e.Value == nil && err == nil {
			err = core.Invalid("config %.100q: the value is null", e.Name)
		}
		changes = append(changes, configChange{e.Name, e.Value})
	}
	patch, configErr := cfg.configPatch(topology.TopicConfig{}, changes)
	config := patch.Apply(topology.TopicConfig{Partitioner: new(cfg.TopicDefaults.Partitioner)})
	return partitions, config, cmp.Or(checkWritableName(in.Topic), err, configErr)
}

func checkWritableName(name string) error {
	return withCode(kerr.InvalidTopicException, topology.CheckTopicName(name, false))
}

func createPartitions(ctx context.Context, c *call, req *kmsg.CreatePartitionsRequest) kmsg.Response {
	name := func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic }
	results := eachResource(ctx, req.Topics, name, func(ctx context.Context, in kmsg.CreatePartitionsRequestTopic, err error) kmsg.CreatePartitionsResponseTopic {
		if err == nil {
			err = growTopic(ctx, c, in, req.ValidateOnly)
		}
		code, message := topicAdminErrors.describe(err)
		return kmsg.CreatePartitionsResponseTopic{Topic: in.Topic, ErrorCode: code, ErrorMessage: message}
	})
	return &kmsg.CreatePartitionsResponse{Topics: results}
}

func growTopic(ctx context.Context, c *call, in kmsg.CreatePartitionsRequestTopic, validateOnly bool) error {
	t, err := c.findExistingTopic(ctx, in.Topic)
	switch {
	case err != nil:
		return err
	case int(in.Count) <= t.Partitions:
		return withCode(kerr.InvalidPartitions, fmt.Errorf("topic %s already has %s; the new count must be higher",
			t.Name, units.Count(t.Partitions, "partition")))
	}
	if err := checkAddedAssignment(in.Assignment, int(in.Count)-t.Partitions); err != nil {
		return err
	}
	err = c.updateTopic(ctx, t.Name, topology.TopicPatch{Partitions: int(in.Count)}, validateOnly)
	if errors.Is(err, topology.ErrInvalid) {
		return withCode(kerr.InvalidPartitions, err)
	}
	return err
}

func deleteTopics(ctx context.Context, c *call, req *kmsg.DeleteTopicsRequest) kmsg.Response {
	type target struct {
		name string
		id   uuid.UUID
	}
	var targets []target
	for _, name := range req.TopicNames {
		targets = append(targets, target{name: name})
	}
	for _, t := range req.Topics {
		targets = append(targets, target{*cmp.Or(t.Topic, new("")), t.TopicID})
	}
	names := sync.OnceValues(func() (map[uuid.UUID]string, error) {
		all, err := c.cfg.Core.Metadata.ListTopics(ctx, c.caller)
		byID := make(map[uuid.UUID]string, len(all))
		for _, t := range all {
			byID[t.ID] = t.Name
		}
		return byID, err
	})
	results := eachResource(ctx, targets, func(t target) target { return t }, func(ctx context.Context, t target, err error) kmsg.DeleteTopicsResponseTopic {
		switch {
		case err != nil:
		case t.id == uuid.Nil && topology.CheckTopicName(t.name, true) != nil:
			err = kerr.UnknownTopicOrPartition
		case t.id == uuid.Nil:
			if err = checkWritableName(t.name); err == nil && req.Version >= 6 {
				found, _ := c.findTopic(ctx, t.name) // the deletion reports any error
				t.id = found.ID
			}
		case t.name != "":
			err = withCode(kerr.InvalidRequest, errors.New("specify a topic name or a topic ID, not both"))
		default:
			byID, listErr := names()
			if t.name = byID[t.id]; t.name == "" {
				err = cmp.Or[error](listErr, kerr.UnknownTopicID)
			}
		}
		if err == nil {
			err = c.cfg.Core.TopicAdmin.DeleteTopic(ctx, c.caller, t.name)
		}
		code, message := topicAdminErrors.describe(err)
		out := kmsg.DeleteTopicsResponseTopic{Topic: &t.name, TopicID: t.id, ErrorCode: code, ErrorMessage: message}
		if t.id != uuid.Nil {
			out.Topic = nullIfEmpty(t.name)
		}
		return out
	})
	return &kmsg.DeleteTopicsResponse{Topics: results}
}

func (c *call) updateTopic(ctx context.Context, name string, patch topology.TopicPatch, validateOnly bool) error {
	if err := checkWritableName(name); err != nil {
		return err
	}
	patch.FromKafka = true
	update := c.cfg.Core.TopicAdmin.UpdateTopic
	if validateOnly {
		update = c.cfg.Core.TopicAdmin.ValidateUpdateTopic
	}
	_, err := update(ctx, c.caller, name, patch)
	return err
}

// replicationFactor is the same for all topics.
func (cfg *Config) replicationFactor() int {
	route, _ := cfg.Cluster.Route(token.Min)
	return min(max(len(route.Generation.Replicas), 1), maxReplicationFactor)
}

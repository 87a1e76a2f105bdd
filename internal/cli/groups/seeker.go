package groups

import (
	"context"
	"fmt"
	"net/http"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core/preview"
	"github.com/skeinmq/skein/internal/core/topology"
)

// seeker is one run of "groups seek" or "queues seek".
type seeker struct {
	*command.Env
	client     *apiclient.Client
	kind, name string
	request    topology.SeekRequest
	maySkip    bool // a seek to a past time moves partitions forward too
	// previewed has the changes of each topic that confirm has counted. The seek skips no more.
	previewed map[string][]topology.PositionChange
}

// run applies the request once to each topic. With an error it returns the changes already made.
func (s *seeker) run(ctx context.Context, topics []string, yes bool) ([]topology.PositionChange, error) {
	mayAsk := !yes && s.request.To != topology.SeekEarliest
	if !s.request.DryRun && (mayAsk || len(topics) > 1) {
		planned := map[string][]topology.PositionChange{}
		err := command.CheckEach(topics, func(topic string) error {
			moved, err := s.seek(ctx, topic, true)
			planned[topic] = moved
			return err
		})
		if err == nil && mayAsk {
			err = s.confirm(ctx, planned)
		}
		if err != nil {
			return nil, err
		}
	}

	changes := []topology.PositionChange{}
	for _, topic := range topics {
		moved, err := s.seek(ctx, topic, s.request.DryRun)
		if err != nil {
			return changes, err
		}
		request := s.request
		request.Topic = topic
		for _, warning := range request.Warnings(moved) {
			s.Warn(warning)
		}
		changes = append(changes, moved...)
	}
	return changes, nil
}

func (s *seeker) seek(ctx context.Context, topic string, dryRun bool) ([]topology.PositionChange, error) {
	request := s.request
	request.Topic = topic
	request.DryRun = dryRun
	request.Previewed = map[topology.Partition]topology.Offset{}
	for _, c := range s.previewed[topic] {
		request.Previewed[c.Partition] = c.To
	}
	moved, err := s.client.Seek(ctx, s.name, request)
	hasTooManyPartitions := apiclient.StatusOf(err) == http.StatusRequestEntityTooLarge
	if hasTooManyPartitions && len(request.Previewed) > 0 {
		s.Warn("the broker rejected the previewed offsets, so the seek may also skip records that have arrived since")
		request.Previewed = nil
		moved, err = s.client.Seek(ctx, s.name, request)
	}
	if err == nil && s.maySkip {
		err = moveHeldBack(ctx, s.client, s.name, request, moved)
	}
	if err != nil {
		return nil, command.Explain(liveMembersHint(err, "or use --force unless it is a Kafka group"), s.kind+" "+s.name)
	}
	return moved, nil
}

// confirm asks whether to make the planned changes, if they drop jobs or skip records.
func (s *seeker) confirm(ctx context.Context, planned map[string][]topology.PositionChange) error {
	var skipped int64
	var isQueue, isUnknown bool
	for topic, changes := range planned {
		request := s.request
		request.Topic = topic
		seek := preview.SeekOf(ctx, command.PreviewSource{Client: s.client}, s.name, request, changes)
		skipped += seek.Total.Skipped
		isQueue = seek.IsQueue
		isUnknown = isUnknown || seek.RetriesUnknown
	}
	isReplay := s.request.To == topology.SeekTime && skipped == 0
	if !isReplay {
		s.previewed = planned
	}
	loss := "skips up to " + command.Count(skipped, "unfinished record")
	switch {
	case isUnknown:
		loss = "may skip an unknown number of unfinished records"
	case skipped == 0:
		return nil
	case isQueue:
		loss = "drops up to " + command.Count(skipped, "unfinished job")
	}
	return s.Confirm(ctx, false, fmt.Sprintf("This %s of %s %s. Seek?", loss, s.kind, command.PrintableID(s.name)))
}

// moveHeldBack moves the partitions that a seek has left behind its time, and updates their changes.
func moveHeldBack(ctx context.Context, client *apiclient.Client, group string, seek topology.SeekRequest, changes []topology.PositionChange) error {
	for i, c := range changes {
		if !seek.HeldBack(c) {
			continue
		}
		moved, err := client.Seek(ctx, group, topology.SeekRequest{
			Topic: c.Topic, Partition: &c.Partition, To: topology.SeekOffset, Offset: c.Requested, Force: seek.Force, DryRun: seek.DryRun,
		})
		if err != nil {
			return fmt.Errorf("partition %d and later ones may not have moved forward: %w", c.Partition, err)
		}
		copy(changes[i:i+1], moved)
	}
	return nil
}

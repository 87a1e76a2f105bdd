package sqs

import (
	"slices"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// Limits of a tag, in characters.
const (
	maxTagKey   = 128
	maxTagValue = 256
)

// parseTags returns the patch that sets the given tags.
func parseTags(tags map[string]string) (map[string]*string, error) {
	patch := map[string]*string{}
	for key, value := range tags {
		if key == "" || utf8.RuneCountInString(key) > maxTagKey {
			return nil, invalidValue("Tag key %.200q is invalid. Reason: Must have 1 to %d characters.", key, maxTagKey)
		}
		if utf8.RuneCountInString(value) > maxTagValue {
			return nil, invalidValue("The value of tag %q is invalid. Reason: Must have at most %d characters.", key, maxTagValue)
		}
		patch[key] = &value
	}
	return patch, nil
}

type tagRequest struct {
	queueRef
	Tags map[string]string
}

func tagQueue(c *call, r *tagRequest) (empty, error) {
	q, err := c.findQueue(r.queueRef)
	switch {
	case err != nil:
		return empty{}, err
	case len(r.Tags) == 0:
		return empty{}, missingParameter("Tags")
	case len(r.Tags) > topology.MaxSQSTags: // the coordinator checks the sum with the queue's tags
		return empty{}, invalidValue("Too many tags added for queue %s.", q.Name)
	}
	patch, err := parseTags(r.Tags)
	if err != nil {
		return empty{}, err
	}
	return empty{}, c.changeTags(q, patch)
}

type untagRequest struct {
	queueRef
	TagKeys []string
}

func untagQueue(c *call, r *untagRequest) (empty, error) {
	q, err := c.findQueue(r.queueRef)
	if err != nil {
		return empty{}, err
	}
	isTooLong := func(key string) bool { return utf8.RuneCountInString(key) > maxTagKey }
	if len(r.TagKeys) == 0 || slices.ContainsFunc(r.TagKeys, isTooLong) {
		return empty{}, invalidValue("Tag keys must be between 1 and %d characters in length.", maxTagKey)
	}
	patch := map[string]*string{}
	for _, key := range r.TagKeys {
		patch[key] = nil
	}
	return empty{}, c.changeTags(q, patch)
}

func (c *call) changeTags(q queue, patch map[string]*string) error {
	change := core.QueueChange{Name: q.Name, SQS: &topology.SQSChange{Tags: patch}}
	_, _, err := c.Broker.Queues.ChangeQueue(c.ctx, c.caller, change)
	return err
}

type listTagsResponse struct {
	Tags map[string]string `json:",omitempty"`
}

func listQueueTags(c *call, r *queueRef) (response listTagsResponse, _ error) {
	q, err := c.findQueue(*r)
	if err != nil {
		return response, err
	}
	// Tags are not for producers, so this checks the permission to describe the queue itself.
	definition, err := c.Broker.Queues.FindQueue(c.ctx, c.caller, q.Name)
	if err == nil && definition.SQS != nil {
		response.Tags = definition.SQS.Tags
	}
	return response, err
}

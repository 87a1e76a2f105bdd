package sqs

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// vanishingQueue is a queue that a DeleteQueue removes just after it was found without its topic.
type vanishingQueue struct {
	core.SQSQueues
	core.Queues
	core.TopicAdmin
	isCreated bool
}

func (*vanishingQueue) FindSQSQueue(_ context.Context, _ core.Caller, name string) (core.SQSQueue, error) {
	return core.SQSQueue{Queue: &topology.Queue{Name: name}}, nil
}

func (*vanishingQueue) CreateTopic(context.Context, core.Caller, string, int, topology.TopicConfig) (core.TopicInfo, bool, error) {
	return core.TopicInfo{}, true, nil
}

func (b *vanishingQueue) ChangeQueue(_ context.Context, _ core.Caller, r core.QueueChange) (topology.Queue, bool, error) {
	if r.Mode == core.QueueUpdate {
		return topology.Queue{}, false, topology.ErrUnknownGroup
	}
	b.isCreated = !r.ValidateOnly
	return topology.Queue{}, true, nil
}

func TestCreationDuringADeletion(t *testing.T) {
	b := new(vanishingQueue)
	c := &call{
		Config:  &Config{Broker: core.Broker{SQSQueues: b, Queues: b, TopicAdmin: b}, BaseURL: "http://broker"},
		session: &session{request: httptest.NewRequest(http.MethodPost, "/", nil)},
		ctx:     t.Context(),
	}
	_, err := createQueue(c, &createQueueRequest{QueueName: "jobs"})
	if err != nil || !b.isCreated {
		t.Errorf("got %v; the queue is created: %t", err, b.isCreated)
	}
}

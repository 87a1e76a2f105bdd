package sqs

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"slices"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const maxMovesPerSecond = 500

// taskHandle identifies a move task. As in SQS, clients get its JSON in base64.
type taskHandle struct {
	TaskID    uuid.UUID `json:"taskId"`
	SourceARN string    `json:"sourceArn"`
}

func (h taskHandle) String() string {
	text, _ := json.Marshal(h) // it cannot fail
	return base64.StdEncoding.EncodeToString(text)
}

// queueOfARN returns the queue that a parameter names.
func (c *call) queueOfARN(parameter, arn string) (queue, error) {
	if arn == "" {
		return queue{}, missingParameter(parameter)
	}
	name, ok := nameInARN(arn)
	if !ok {
		return queue{}, invalidValue("Value %.300q for parameter %s is invalid. Reason: Must be the ARN of a queue.", arn, parameter)
	}
	q, err := c.findQueue(queueRef{name})
	if isNoSuchQueue(err) {
		return q, errNoResource.withMessage("The resource that you specified for the %s parameter doesn't exist.", parameter)
	}
	return q, err
}

type startMoveRequest struct {
	SourceARN                    string `json:"SourceArn"`
	DestinationARN               string `json:"DestinationArn"`
	MaxNumberOfMessagesPerSecond *int64
}

type startMoveResponse struct{ TaskHandle string }

func startMoveTask(c *call, r *startMoveRequest) (response startMoveResponse, err error) {
	var options core.MoveOptions
	options.PerSecond, err = optionalInt("MaxNumberOfMessagesPerSecond", r.MaxNumberOfMessagesPerSecond, 1, maxMovesPerSecond, 0)
	if err != nil {
		return response, err
	}
	source, err := c.queueOfARN("SourceArn", r.SourceARN)
	if err != nil {
		return response, err
	}
	queues, err := c.Broker.SQSQueues.ListSQSQueues(c.ctx, c.caller, source.Name)
	if err != nil {
		return response, err
	}
	feedsSource := func(q topology.Queue) bool { return hasRedrivePolicy(&q) }
	if !slices.ContainsFunc(queues, feedsSource) {
		return response, invalidValue("Source queue must be configured as a Dead Letter Queue.")
	}
	if r.DestinationARN != "" {
		destination, err := c.queueOfARN("DestinationArn", r.DestinationARN)
		if err != nil {
			return response, err
		}
		if destination.Name == source.Name || destination.isFIFO() != source.isFIFO() {
			return response, invalidValue("The destination must be another queue of the same type as the source.")
		}
		options.Destination = destination.Name
	}

	task, err := c.Broker.SQSQueues.StartMove(c.ctx, c.caller, source.Name, options)
	if errors.Is(err, topology.ErrConflict) && !isOutcomeUnknown(err) {
		return response, invalidValue("There is already a task running. Only one active task is allowed for a source queue arn at a given time.")
	}
	return startMoveResponse{taskHandle{task.ID, queueARN(c.region, source.Name)}.String()}, err
}

type cancelMoveRequest struct{ TaskHandle string }

type cancelMoveResponse struct{ ApproximateNumberOfMessagesMoved int64 }

func cancelMoveTask(c *call, r *cancelMoveRequest) (response cancelMoveResponse, _ error) {
	if r.TaskHandle == "" {
		return response, missingParameter("TaskHandle")
	}
	var handle taskHandle
	text, err := base64.StdEncoding.DecodeString(r.TaskHandle)
	if err == nil {
		err = json.Unmarshal(text, &handle)
	}
	if err != nil || handle.SourceARN == "" {
		return response, invalidValue("Value for parameter TaskHandle is invalid.")
	}
	source, err := c.queueOfARN("SourceArn", handle.SourceARN)
	if err != nil {
		return response, err
	}
	task, err := c.Broker.SQSQueues.CancelMove(c.ctx, c.caller, source.Name, handle.TaskID)
	if errors.Is(err, topology.ErrNotFound) {
		return response, errNoResource.withMessage("Task does not exist.")
	}
	return cancelMoveResponse{task.Moved}, err
}

type listMovesRequest struct {
	SourceARN  string `json:"SourceArn"`
	MaxResults *int64
}

type listMovesResponse struct{ Results []moveResult }

type moveResult struct {
	TaskHandle                        string `json:",omitempty"` // only of a running task
	Status                            core.MoveStatus
	SourceARN                         string `json:"SourceArn"`
	DestinationARN                    string `json:"DestinationArn,omitempty"`
	MaxNumberOfMessagesPerSecond      int64  `json:",omitempty"`
	ApproximateNumberOfMessagesMoved  int64
	ApproximateNumberOfMessagesToMove int64
	FailureReason                     string `json:",omitempty"`
	StartedTimestamp                  int64  // Unix ms
}

func listMoveTasks(c *call, r *listMovesRequest) (response listMovesResponse, _ error) {
	limit, err := optionalInt("MaxResults", r.MaxResults, 1, core.MaxMoveTasks, 1)
	if err != nil {
		return response, err
	}
	source, err := c.queueOfARN("SourceArn", r.SourceARN)
	if err != nil {
		return response, err
	}
	tasks, err := c.Broker.SQSQueues.ListMoves(c.ctx, c.caller, source.Name)
	if err != nil {
		return response, err
	}
	response.Results = []moveResult{}
	for _, task := range tasks[:min(len(tasks), int(limit))] {
		result := moveResult{
			Status:                            task.Status,
			SourceARN:                         queueARN(c.region, source.Name),
			MaxNumberOfMessagesPerSecond:      task.PerSecond,
			ApproximateNumberOfMessagesMoved:  task.Moved,
			ApproximateNumberOfMessagesToMove: task.ToMove,
			FailureReason:                     task.Failure,
			StartedTimestamp:                  task.Started.UnixMilli(),
		}
		if task.Status == core.MoveRunning {
			result.TaskHandle = taskHandle{task.ID, result.SourceARN}.String()
		}
		if task.Destination != "" {
			result.DestinationARN = queueARN(c.region, task.Destination)
		}
		response.Results = append(response.Results, result)
	}
	return response, nil
}

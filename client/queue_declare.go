package client

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// QueueSettings are the settings for [Client.DeclareQueue]. A zero field keeps the queue's value, which
// is the default in a new queue. The fields for which zero is a setting are pointers.
type QueueSettings struct {
	From            string         `json:"from,omitempty"` // where it starts in a topic: earliest, latest or a time
	Lease           time.Duration  `json:"-"`
	MaxDeliveries   *int           `json:"maxDeliveries,omitempty"` // 0 is unlimited
	MaxLeased       int            `json:"maxLeased,omitempty"`     // per partition
	MaxPerKey       int            `json:"maxPerKey,omitempty"`     // running jobs with one key, up to 256
	MaxRate         string         `json:"maxRate,omitempty"`       // deliveries, such as "100/1m", or "none"
	RetryDelay      *time.Duration `json:"-"`                       // doubles with each delivery
	RetryDelayMax   time.Duration  `json:"-"`
	DeadLetterTopic *string        `json:"deadLetterTopic,omitempty"` // "" drops dead jobs, but only in a new queue
	Ordering        string         `json:"ordering,omitempty"`        // none, key, or latest to run only a key's latest job
	Delays          *bool          `json:"delays,omitempty"`
	Filter          []string       `json:"filter,omitempty"` // required headers, as NAME or NAME=VALUE
	Paused          *bool          `json:"paused,omitempty"`
}

// DeclareQueue creates a queue on a topic, or changes the given settings of an existing queue. A missing
// topic is created with the defaults. Changing Delays or Filter fails with status 409, and so does
// changing Ordering, unless nobody has chosen one and the queue has no unfinished job. topic can list
// several topics, as in [WorkConfig]. They are added to those that the queue already reads.
// Lowering a limit logs a warning with its old value. If nothing differs, the caller needs only the
// permission to describe the queue.
func (c *Client) DeclareQueue(ctx context.Context, queue, topic string, s QueueSettings) error {
	if err := errors.Join(checkName("queue", queue, 255), checkTopics(topic)); err != nil {
		return err
	}
	topics := strings.Split(topic, ",")
	settings := queueChange{QueueSettings: s, Lease: optionalDuration(s.Lease), RetryDelayMax: optionalDuration(s.RetryDelayMax)}
	if s.RetryDelay != nil {
		settings.RetryDelay = s.RetryDelay.String()
	}

	warnOfDeadLetters := sync.OnceFunc(func() {
		c.importantLog().Warn("the queue keeps its dead-letter topic, although none is declared", "queue", queue)
	})
	compare := func(current []byte) difference { return compareQueue(topics, settings, current, warnOfDeadLetters) }
	write := func() error { return c.writeQueue(ctx, queue, topics, settings) }
	return c.declare(ctx, queuePath(queue), compare, write)
}

// compareQueue calls onDeadLetters if the queue has a dead-letter topic that the settings would remove.
func compareQueue(topics []string, settings queueChange, description []byte, onDeadLetters func()) difference {
	current := map[string]any{"maxRate": "none"} // brokers omit it while it is unset
	if json.Unmarshal(description, &current) != nil {
		return difference{found: true}
	}
	deadLetterTopic, _ := current["deadLetterTopic"].(string)
	if settings.dropsDeadJobs() && deadLetterTopic != "" {
		onDeadLetters()
	}
	d := compareSettings(settings.forExistingQueue(), current)
	subscribed, _ := current["topics"].([]any)
	for _, name := range topics {
		d.found = d.found || !slices.Contains(subscribed, any(name))
	}
	return d
}

func (c *Client) writeQueue(ctx context.Context, queue string, topics []string, settings queueChange) error {
	creation := settings
	creation.Topics = topics
	err := c.sendCreatingTopics(ctx, jsonCall(http.MethodPut, queuePath(queue), creation), topics)
	if !isStatus(err, http.StatusConflict) {
		return err
	}

	change := settings.forExistingQueue()
	change.AddTopics = topics
	err = c.sendCreatingTopics(ctx, jsonCall(http.MethodPatch, queuePath(queue), change), topics)
	if isStatus(err, http.StatusNotFound) {
		// The conflict had another cause, such as the cluster's feature level. This reports it.
		return c.sendCreatingTopics(ctx, jsonCall(http.MethodPut, queuePath(queue), creation), topics)
	}
	return err
}

// queueChange is the body of a request that creates or changes a queue.
type queueChange struct {
	QueueSettings
	// Topics is only for a creation. In a change, it would remove a topic that another process has just added.
	Topics        []string `json:"topics,omitempty"`
	AddTopics     []string `json:"addTopics,omitempty"`
	Lease         string   `json:"lease,omitempty"`
	RetryDelay    string   `json:"retryDelay,omitempty"`
	RetryDelayMax string   `json:"retryDelayMax,omitempty"`
}

func (q queueChange) dropsDeadJobs() bool {
	return q.DeadLetterTopic != nil && *q.DeadLetterTopic == ""
}

// forExistingQueue leaves a dead-letter topic in place, because an operator may have added it to save jobs.
func (q queueChange) forExistingQueue() queueChange {
	if q.dropsDeadJobs() {
		q.DeadLetterTopic = nil
	}
	return q
}

// sendCreatingTopics creates the topics and repeats the request, if that fails for lack of one.
func (c *Client) sendCreatingTopics(ctx context.Context, request *call, topics []string) error {
	err := c.sendChange(ctx, request)
	if !errors.Is(err, ErrUnknownTopic) {
		return err
	}
	for _, name := range topics {
		err = c.DeclareTopic(ctx, name, TopicSettings{})
		if err != nil {
			return err
		}
	}
	return c.sendChange(ctx, request)
}

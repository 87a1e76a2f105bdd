package sqs

import (
	"cmp"
	"errors"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

const (
	// maxRecordBytes leaves space for the headers that describe a message of the largest size.
	maxRecordBytes = maxMessageBytes + 16<<10
	// adoptionWindow is how long a topic with exactly the settings that CreateQueue gives counts as the
	// work of a concurrent or failed attempt, and not as a topic that existed before.
	adoptionWindow = 10 * time.Minute
)

type createQueueRequest struct {
	QueueName  string
	Attributes map[string]string
	Tags       map[string]string `json:"tags"`
}

type queueURLResponse struct {
	QueueURL string `json:"QueueUrl"`
}

// createQueue succeeds for an existing queue, unless a given attribute differs.
func createQueue(c *call, r *createQueueRequest) (response queueURLResponse, _ error) {
	isFIFO := strings.EqualFold(r.Attributes[attrFIFO], "true")
	if err := checkQueueName(r.QueueName, isFIFO); err != nil {
		return response, err
	}
	attributes, err := parseAttributes(c.Config, r.Attributes, isFIFO)
	if err != nil {
		return response, err
	}
	tags, err := parseTags(r.Tags)
	if err != nil {
		return response, err
	}
	creation := creation{call: c, name: r.QueueName, attributes: attributes, tags: tags}
	if err := creation.run(); err != nil {
		return response, err
	}
	return queueURLResponse{c.queueURL(r.QueueName)}, nil
}

func checkQueueName(name string, isFIFO bool) error {
	base, hasSuffix := strings.CutSuffix(name, fifoSuffix)
	isValid := isSimpleName(base) && len(name) <= maxNameBytes && hasSuffix == isFIFO
	switch {
	case isValid:
		return topology.CheckTopicName(name, false)
	case isFIFO:
		return invalidValue("The name of a FIFO queue can only include alphanumeric characters, hyphens, or underscores, " +
			"must end with .fifo suffix and be 1 to 80 in length.")
	case hasSuffix:
		return invalidValue("A name that ends with .fifo needs the attribute FifoQueue=true.")
	}
	return invalidValue("Can only include alphanumeric characters, hyphens, or underscores. 1 to 80 in length")
}

// creation is a CreateQueue in progress. It validates everything, creates the topic, and then creates the queue.
// Each step can be repeated after a failure, and can race with other clients, such as a fleet of workers that
// start together.
type creation struct {
	*call
	name       string
	attributes *attributeChange
	tags       map[string]*string
}

func (c *creation) run() error {
	q, err := c.Broker.SQSQueues.FindSQSQueue(c.ctx, c.caller, c.name)
	switch {
	case isNoSuchQueue(err):
		err = c.create()
	case err != nil:
		return err
	case q.Topic == nil:
		err = c.replaceTopic(q.SQS)
		if isNoSuchQueue(err) { // a DeleteQueue has just finished
			err = c.create()
		}
	default:
		return c.compare(queue{q})
	}
	if !errors.Is(err, topology.ErrConflict) || isOutcomeUnknown(err) {
		return err
	}

	// Another client may have created the queue meanwhile.
	winner, findErr := c.findQueue(queueRef{c.name})
	switch {
	case isNoSuchQueue(findErr):
		return invalidValue("Cannot create the queue on a topic of the same name: %v.", err)
	case findErr != nil:
		return findErr
	}
	return c.compare(winner)
}

func (c *creation) compare(q queue) error {
	if name := c.attributes.firstDifference(c.call, q); name != "" {
		return errQueueExists.withMessage("A queue already exists with the same name and a different value for attribute %s", name)
	}
	return nil
}

// create creates the topic unless it exists, and the queue.
func (c *creation) create() error {
	change := c.definition()
	change.Mode = core.QueueCreate
	return c.apply(change)
}

// replaceTopic completes a queue whose topic is missing. If SQS created the queue, a DeleteQueue has stopped
// halfway, so its attributes and tags are replaced. A queue of another protocol keeps the settings that the request omits.
func (c *creation) replaceTopic(old *topology.SQSDefinition) error {
	if old == nil || old.Created.IsZero() {
		change := c.attributes.queueChange(c.name)
		change.SQS.Tags = c.tags
		return c.apply(change)
	}
	change := c.definition()
	removeOthers(change.SQS.Attributes, old.Attributes)
	removeOthers(change.SQS.Tags, old.Tags)
	return c.apply(change)
}

// removeOthers makes a patch remove the old entries that it does not set.
func removeOthers(patch map[string]*string, old map[string]string) {
	for name := range old {
		if _, isSet := patch[name]; !isSet {
			patch[name] = nil
		}
	}
}

// definition returns the change that gives a queue the request's attributes, and SQS's defaults.
func (c *creation) definition() core.QueueChange {
	defaults := map[string]any{
		"lease": "30s", "maxDeliveries": 0, "deadLetterTopic": "",
		"maxLeased": topology.MaxQueueEntries, // Celery holds its scheduled tasks under leases
	}
	if c.attributes.isFIFO {
		defaults["ordering"] = topology.OrderingKey
	}
	if c.attributes.stored[attrLegacy] == nil {
		c.attributes.stored[attrLegacy] = new("false")
	}
	for name, value := range defaults {
		if _, isGiven := c.attributes.settings[name]; !isGiven {
			c.attributes.settings[name] = value
		}
	}
	change := c.attributes.queueChange(c.name)
	change.SQS.Tags = c.tags
	return change
}

func (c *creation) apply(change core.QueueChange) error {
	if err := c.attributes.checkDeadLetterQueue(c.call, c.name); err != nil {
		return err
	}
	// The dry run cannot name a missing topic, so it does not check this. A later denial would leave the topic.
	if c.Guard != nil {
		if err := c.Guard.Authorizer.Authorize(c.caller, core.OpRead, core.ResourceTopic, c.name); err != nil {
			return err
		}
	}
	change.ValidateOnly = true
	if _, _, err := c.Broker.Queues.ChangeQueue(c.ctx, c.caller, change); err != nil {
		return err
	}
	owned, err := c.ensureTopic(change.SQS)
	if err != nil {
		return err
	}
	change.ValidateOnly = false
	change.AddTopics = []string{c.name}
	change.SQS.OwnedTopic = owned
	_, _, err = c.Broker.Queues.ChangeQueue(c.ctx, c.caller, change)
	return err
}

// ensureTopic returns the ID of the topic if it was created for the queue, and zero if it existed before.
func (c *creation) ensureTopic(change *topology.SQSChange) (owned uuid.UUID, _ error) {
	retentionMS := cmp.Or(c.attributes.retentionSeconds, defaultRetentionSeconds) * 1000
	config := topology.TopicConfig{RetentionMS: &retentionMS, MaxRecordBytes: new(maxRecordBytes)}
	// One partition gives full batches, and deduplication across the queue.
	t, isNew, err := c.Broker.TopicAdmin.CreateTopic(c.ctx, c.caller, c.name, 1, config)
	if err == nil {
		if isNew || time.Since(t.Created) < adoptionWindow {
			owned = t.ID
		}
		return owned, nil
	}
	if !isAny(err, topology.ErrConflict, topology.ErrForbidden, topology.ErrUnauthenticated) || isOutcomeUnknown(err) {
		return owned, err
	}

	t, describeErr := c.Broker.Metadata.DescribeTopic(c.ctx, c.caller, c.name)
	if errors.Is(describeErr, topology.ErrUnknownTopic) {
		return owned, err
	}
	if describeErr != nil {
		return owned, describeErr
	}
	existing := queue{core.SQSQueue{Queue: new(topology.Queue), Topic: &t.Topic, RetentionMS: core.RetentionOf(t.EffectiveConfig)}}
	if given := c.attributes.retentionSeconds; given != 0 && given != existing.retentionSeconds() {
		return owned, c.setRetention(existing, given, change)
	}
	return owned, nil
}

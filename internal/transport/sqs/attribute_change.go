package sqs

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

// attributeChange is the validated queue attributes of a request.
type attributeChange struct {
	cfg    *Config
	isFIFO bool // the queue's type

	values   map[string]string  // each given attribute, as queue.settableAttributes would return it
	settings map[string]any     // a patch for topology.QueueSettings
	stored   map[string]*string // a patch for topology.SQSDefinition.Attributes

	retentionSeconds int64  // 0 if it is not given
	deadLetterQueue  string // the target of a given RedrivePolicy
}

func parseAttributes(cfg *Config, given map[string]string, isFIFO bool) (*attributeChange, error) {
	a := &attributeChange{cfg: cfg, isFIFO: isFIFO, values: map[string]string{}, settings: map[string]any{}, stored: map[string]*string{}}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if err := a.add(name, given[name]); err != nil {
			return nil, err
		}
	}
	return a, nil
}

func (a *attributeChange) add(name, value string) error {
	switch name {
	case attrVisibility:
		return a.addVisibility(value)
	case attrRetention:
		seconds, err := a.addInt(name, value, 60, maxRetentionSeconds)
		a.retentionSeconds = seconds
		return err
	case attrDelay:
		return a.storeInt(name, value, 0, maxDelaySeconds)
	case attrWait:
		return a.storeInt(name, value, 0, maxWaitSeconds)
	case attrMaxSize:
		return a.storeInt(name, value, 1024, maxMessageBytes)
	case attrKeyReuse:
		return a.storeInt(name, value, 60, 24*60*60)
	case attrRedrive:
		return a.addRedrivePolicy(value)
	case attrFIFO:
		if !a.isFIFO && strings.EqualFold(value, "true") {
			return unknownAttribute(name)
		}
		if !strings.EqualFold(value, strconv.FormatBool(a.isFIFO)) {
			return invalidAttribute(name, value, "It is true for a name that ends with .fifo, false for others, and cannot be changed")
		}
		a.store(name, strings.ToLower(value))
		return nil
	case attrContentBased:
		return a.storeFIFOOption(name, strings.ToLower(value), "false", "true")
	case attrScope:
		return a.storeFIFOOption(name, value, scopeQueue, scopeMessageGroup)
	case attrThroughputLimit:
		return a.storeFIFOOption(name, value, "perQueue", "perMessageGroupId")
	case attrRedriveAllow:
		return a.addRedriveAllowPolicy(value)
	case attrPolicy:
		return a.addDisabled(name, value, useACLs)
	case attrKMSKey:
		return a.addDisabled(name, value, useEncryptedVolumes)
	case attrLegacy:
		return a.storeOption(name, strings.ToLower(value), "false", "true")
	case attrManagedSSE:
		return a.addManagedSSE(value)
	}
	return unknownAttribute(name)
}

const useEncryptedVolumes = "encrypt the brokers' volumes instead"

// addManagedSSE accepts true only on the operator's word, because the broker encrypts nothing itself.
func (a *attributeChange) addManagedSSE(value string) error {
	switch strings.ToLower(value) {
	case "false":
		a.values[attrManagedSSE] = "false"
		a.stored[attrManagedSSE] = nil
	case "true":
		if !a.cfg.EncryptedVolumes {
			return invalidAttribute(attrManagedSSE, value, "Skein does not encrypt messages. Encrypt the brokers' volumes, and set sqs-encrypted-volumes")
		}
		a.store(attrManagedSSE, "true")
	default:
		return invalidAttribute(attrManagedSSE, value, "Must be false or true")
	}
	return nil
}

func unknownAttribute(name string) error {
	return errAttributeName.withMessage("Unknown Attribute %.100s.", name)
}

func invalidAttribute(name, value, reason string) error {
	return errAttributeValue.withMessage("Invalid value for the parameter %s: %.300q. Reason: %s.", name, value, reason)
}

func (a *attributeChange) addInt(name, value string, low, high int64) (int64, error) {
	n, err := strconv.ParseInt(value, 10, 64)
	if err != nil || n < low || n > high {
		return 0, invalidAttribute(name, value, "Must be an integer between "+formatInt(low)+" and "+formatInt(high))
	}
	a.values[name] = formatInt(n)
	return n, nil
}

func (a *attributeChange) store(name, value string) {
	a.values[name] = value
	a.stored[name] = &value
}

func (a *attributeChange) storeInt(name, value string, low, high int64) error {
	n, err := a.addInt(name, value, low, high)
	if err != nil {
		return err
	}
	a.store(name, formatInt(n))
	return nil
}

// storeOption stores an attribute that has one of two values.
func (a *attributeChange) storeOption(name, value, defaultValue, otherValue string) error {
	if value != defaultValue && value != otherValue {
		return invalidAttribute(name, value, "Must be "+defaultValue+" or "+otherValue)
	}
	a.store(name, value)
	return nil
}

// storeFIFOOption lets a standard queue have only the default, which promises nothing.
func (a *attributeChange) storeFIFOOption(name, value, defaultValue, otherValue string) error {
	if value == otherValue && !a.isFIFO {
		return errAttributeName.withMessage("Unknown Attribute %s. Only FIFO queues have it.", name)
	}
	return a.storeOption(name, value, defaultValue, otherValue)
}

// addDisabled accepts an attribute that promises protection only with the value that turns it off.
func (a *attributeChange) addDisabled(name, value, advice string) error {
	if value != "" {
		return errAttributeValue.withMessage(`Skein does not support the attribute %s, so it must be ""; %s.`, name, advice)
	}
	a.values[name] = ""
	return nil
}

func (a *attributeChange) addVisibility(value string) error {
	seconds, err := a.addInt(attrVisibility, value, 0, maxVisibilitySeconds)
	if err != nil {
		return err
	}
	lease := topology.Duration(time.Duration(seconds) * time.Second)
	a.settings["lease"] = max(lease, topology.MinLease)
	a.stored[attrVisibility] = nil
	if seconds == 0 {
		a.store(attrVisibility, "0")
	}
	return nil
}

func (a *attributeChange) addRedrivePolicy(value string) error {
	if value == "" {
		a.values[attrRedrive] = ""
		a.stored[storedTargetARN] = nil
		a.settings["maxDeliveries"] = 0
		a.settings["deadLetterTopic"] = ""
		return nil
	}
	const maxARNBytes = 400
	policy := struct {
		DeadLetterTargetARN string      `json:"deadLetterTargetArn"`
		MaxReceiveCount     json.Number `json:"maxReceiveCount"` // it also takes a string
	}{MaxReceiveCount: "10"}
	if err := decodePolicy(value, &policy); err != nil {
		return invalidRedrivePolicy(value, "It must be a JSON object with deadLetterTargetArn and maxReceiveCount: "+err.Error())
	}
	target, ok := nameInARN(policy.DeadLetterTargetARN)
	if !ok || len(policy.DeadLetterTargetARN) > maxARNBytes {
		return invalidRedrivePolicy(value, "deadLetterTargetArn must be the ARN of a queue")
	}
	count, err := strconv.Atoi(policy.MaxReceiveCount.String())
	if err != nil || count < 1 || count > topology.MaxDeliveries {
		return invalidRedrivePolicy(value, "maxReceiveCount must be between 1 and "+formatInt(topology.MaxDeliveries))
	}
	a.values[attrRedrive] = formatRedrivePolicy(policy.DeadLetterTargetARN, count)
	a.stored[storedTargetARN] = &policy.DeadLetterTargetARN
	a.settings["maxDeliveries"] = count
	a.settings["deadLetterTopic"] = target
	a.deadLetterQueue = target
	return nil
}

func invalidRedrivePolicy(value, reason string) error {
	return invalidValue("Value %.500s for parameter RedrivePolicy is invalid. Reason: %s.", value, reason)
}

// checkDeadLetterQueue checks the target of the RedrivePolicy for the named queue.
func (a *attributeChange) checkDeadLetterQueue(c *call, source string) error {
	if a.deadLetterQueue == "" {
		return nil
	}
	policy := a.values[attrRedrive]
	if a.deadLetterQueue == source {
		return invalidRedrivePolicy(policy, "A queue cannot be its own dead-letter queue")
	}
	target, err := c.findQueue(queueRef{a.deadLetterQueue})
	switch {
	case isNoSuchQueue(err):
		return invalidRedrivePolicy(policy, "Dead letter target does not exist")
	case err != nil:
		return err
	case target.isFIFO() != a.isFIFO:
		return invalidRedrivePolicy(policy, "Dead-letter queue must be same type of queue as the source")
	case !target.SQS.AllowsSource(source):
		return invalidRedrivePolicy(policy, "The RedriveAllowPolicy of the dead-letter queue does not allow this queue")
	}
	return nil
}

// firstDifference returns the name of a given attribute whose value the queue does not have, or "".
func (a *attributeChange) firstDifference(c *call, q queue) string {
	current := q.settableAttributes(c)
	for _, name := range slices.Sorted(maps.Keys(a.values)) {
		if a.values[name] != current[name] {
			return name
		}
	}
	return ""
}

// queueChange returns the change of the queue's definition. It does not include the retention.
func (a *attributeChange) queueChange(name string) core.QueueChange {
	change := core.QueueChange{Name: name, SQS: &topology.SQSChange{Attributes: a.stored}}
	if len(a.settings) > 0 {
		change.Settings, _ = json.Marshal(a.settings) // numbers, strings and durations always encode
	}
	return change
}

package topology

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
)

// Limits of an SQSDefinition.
const (
	MaxSQSTags  = 50
	MaxSQSBytes = 32 << 10 // of the names and values of its attributes and tags
)

// SQSDefinition is what SQS clients have set on a queue, besides its QueueSettings. It is
// immutable once it is stored.
type SQSDefinition struct {
	Attributes map[string]string `json:"attributes,omitempty"`
	Tags       map[string]string `json:"tags,omitempty"`
	Created    time.Time         `json:"created,omitzero"` // zero if another protocol created the queue
	Modified   time.Time         `json:"modified,omitzero"`
	// OwnedTopic is the ID of the topic that was created for the queue, and is deleted with it.
	OwnedTopic uuid.UUID `json:"ownedTopic,omitzero"`
}

// SQSChange is a merge patch for an SQSDefinition. A nil value removes an attribute or a tag.
type SQSChange struct {
	Attributes map[string]*string `json:"attributes,omitempty"`
	Tags       map[string]*string `json:"tags,omitempty"`
	OwnedTopic uuid.UUID          `json:"ownedTopic,omitzero"` // zero keeps it
}

// SQSAllowedSources is the attribute with the comma-separated queues whose dead letters a queue takes. Without
// it, the queue takes all.
const SQSAllowedSources = "allowedSources"

// CreatedQueue reports whether an SQS client has created the queue, and not only changed it. d may be nil.
func (d *SQSDefinition) CreatedQueue() bool { return d != nil && !d.Created.IsZero() }

// AllowsSource reports whether a queue takes the dead letters of another. d may be nil.
func (d *SQSDefinition) AllowsSource(queue string) bool {
	if d == nil {
		return true
	}
	names, isLimited := d.Attributes[SQSAllowedSources]
	return !isLimited || slices.Contains(strings.Split(names, ","), queue)
}

// Size returns the bytes of the attributes and tags. d may be nil.
func (d *SQSDefinition) Size() (bytes int) {
	if d == nil {
		return 0
	}
	for _, pairs := range []map[string]string{d.Attributes, d.Tags} {
		for name, value := range pairs {
			bytes += len(name) + len(value)
		}
	}
	return bytes
}

// Patched returns a copy of d after a change. d may be nil.
func (d *SQSDefinition) Patched(change *SQSChange) (*SQSDefinition, error) {
	result := new(SQSDefinition)
	if d != nil {
		*result = *d
	}
	result.Attributes = patchedMap(result.Attributes, change.Attributes)
	result.Tags = patchedMap(result.Tags, change.Tags)
	if change.OwnedTopic != uuid.Nil {
		result.OwnedTopic = change.OwnedTopic
	}
	if len(result.Tags) > MaxSQSTags {
		return nil, fmt.Errorf("%w tags: the queue would have %d; the limit is %d", ErrInvalid, len(result.Tags), MaxSQSTags)
	}
	if size := result.Size(); size > MaxSQSBytes {
		return nil, fmt.Errorf("%w tags and attributes: they would have %d bytes; the limit is %d", ErrInvalid, size, MaxSQSBytes)
	}
	return result, nil
}

// patchedMap returns nil for an empty result, which is how a stored one decodes.
func patchedMap(old map[string]string, patch map[string]*string) map[string]string {
	result := map[string]string{}
	maps.Copy(result, old)
	for name, value := range patch {
		if value == nil {
			delete(result, name)
		} else {
			result[name] = *value
		}
	}
	if len(result) == 0 {
		return nil
	}
	return result
}

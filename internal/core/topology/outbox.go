package topology

import "github.com/google/uuid"

// OutboxTopic is the internal log of HTTP transactions. No topic can have its name,
// and no API returns its records.
var OutboxTopic = Topic{
	Name:       "@outbox",
	ID:         uuid.MustParse("9d1f6c47-2b8e-5c31-a4d0-6e7b35c8f104"),
	Partitions: TopicsTopic.Partitions,
	State:      TopicActive,
}

package topology

import "github.com/google/uuid"

// SchemasTopic is the internal log of the schema registry, which uses only one of its partitions.
// No topic can have its name, so a link can mirror another registry's "_schemas".
var SchemasTopic = Topic{
	Name:       "@schemas",
	ID:         uuid.MustParse("5e0b7d19-84a3-5f62-9c1e-2d7a40b6e853"),
	Partitions: TopicsTopic.Partitions,
	State:      TopicActive,
}

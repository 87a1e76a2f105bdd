package topology

import "github.com/google/uuid"

// TransactionStateTopic is the internal log of the transaction coordinators. No API
// returns its records.
var TransactionStateTopic = Topic{
	Name:       "__transaction_state",
	ID:         uuid.MustParse("3c5b8a52-0d1c-5a0e-8f57-0b6c8f2f9a14"),
	Partitions: TopicsTopic.Partitions,
	State:      TopicActive,
}

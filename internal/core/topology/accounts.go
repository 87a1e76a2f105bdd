package topology

import (
	"errors"

	"github.com/google/uuid"
)

// AccountsTopic is the internal log of users, API tokens, ACLs and quotas. The catalog never
// resolves its name, so no read API can reach it. Its ID has version 5, like all internal logs.
var AccountsTopic = Topic{
	Name:       "__accounts",
	ID:         uuid.MustParse("3c5b8a52-0d1c-5a0e-8f57-0b6c8f2f9a02"),
	Partitions: 1,
	State:      TopicActive,
}

// ErrNotFound means that a user, token or ACL does not exist. HTTP 404.
var ErrNotFound = errors.New("not found")

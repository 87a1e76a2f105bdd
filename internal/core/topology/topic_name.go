package topology

import (
	"fmt"
	"strings"
)

// internalPrefix is the namespace for further internal topics.
const internalPrefix = "__skein."

// IsInternalTopic reports whether a name is reserved for an internal topic of Skein or of Kafka,
// whether or not that topic exists. Other names that begin with "__" belong to applications, such as
// Debezium.
func IsInternalTopic(name string) bool {
	switch name {
	case TopicsTopic.Name, AccountsTopic.Name, GroupsTopic.Name, TransactionStateTopic.Name, "__share_group_state", "__cluster_metadata":
		return true
	}
	return strings.HasPrefix(name, internalPrefix)
}

// CheckTopicName rejects an invalid topic name. It also rejects a reserved one, unless internal is
// set because the caller only reads.
func CheckTopicName(name string, internal bool) error {
	switch {
	case name == "":
		return fmt.Errorf("%w topic: the name is empty; must be 1 to 249 characters from A-Z a-z 0-9 . _ -", ErrInvalid)
	case len(name) > 249:
		return fmt.Errorf("%w topic: the name has %d characters; must have 1 to 249", ErrInvalid, len(name))
	case name == "." || name == "..":
		return fmt.Errorf("%w topic: %q is not allowed as a name", ErrInvalid, name)
	}
	for i := range len(name) {
		c := name[i]
		if (c < 'a' || c > 'z') && (c < 'A' || c > 'Z') && (c < '0' || c > '9') && c != '.' && c != '_' && c != '-' {
			return fmt.Errorf("%w topic: %q has a character outside A-Z a-z 0-9 . _ -", ErrInvalid, name)
		}
	}
	if !internal && IsInternalTopic(name) {
		return fmt.Errorf("%w topic: the name %q is reserved for an internal topic", ErrInvalid, name)
	}
	return nil
}

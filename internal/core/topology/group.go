package topology

// OffsetResetPolicy says where a group starts on a partition it has no position on. Its JSON form is the number of
// the client protocol: 0 latest, 1 earliest.
type OffsetResetPolicy int

const (
	StartFromLatest OffsetResetPolicy = iota
	StartFromEarliest
)

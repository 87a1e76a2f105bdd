package topology

import "fmt"

// OutOfRange is the error of a read outside the bounds of a log.
type OutOfRange struct{ Start, End Offset }

// Error implements error.
func (e *OutOfRange) Error() string {
	return fmt.Sprintf("offset is out of range: the log starts at %d and ends at %d", e.Start, e.End)
}

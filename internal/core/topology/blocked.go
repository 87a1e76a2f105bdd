package topology

import "time"

// BlockedRecord is a record that a group's member fails on, or has been handling for a long time. The
// rest of its partition waits.
type BlockedRecord struct {
	Topic     string    `json:"topic"`
	Partition Partition `json:"partition"`
	Offset    Offset    `json:"offset"`
	Records   int       `json:"records"`  // in the handler's call; Offset is the first
	Attempts  int       `json:"attempts"` // including a running one
	Since     time.Time `json:"since"`    // when the first attempt began
	Error     string    `json:"error,omitempty"`
	Location  string    `json:"location,omitempty"` // as in a Failure
	Member    string    `json:"member"`
	Host      string    `json:"host"`
}

// Truncate applies the limits of the texts, and detaches them from larger strings.
func (r *BlockedRecord) Truncate(maxError int) {
	r.Error = truncated(r.Error, maxError)
	r.Location = NormalLocation(r.Location)
	r.Host = truncated(r.Host, MaxWorkerName)
}

// End returns the offset after the records of the call. With gaps between them, it is too low.
func (r *BlockedRecord) End() Offset { return r.Offset + Offset(r.Records) }

// HasPassed reports whether the group no longer waits for a reported record, as after a skip. A member
// keeps reporting such a record until its call has ended.
func (g *GroupDetail) HasPassed(r *BlockedRecord) bool {
	for _, p := range g.Partitions {
		if p.Topic == r.Topic && p.Partition == r.Partition && p.Committed != nil {
			return r.End() <= *p.Committed && p.Retries == 0 // a retry can lie below the committed offset
		}
	}
	return false
}

// BlockedList holds what the members of a group have reported.
type BlockedList struct {
	Records []BlockedRecord `json:"blocked"` // ordered by topic and partition
	// Incomplete means that a broker was unreachable, keeps no reports, or had no space for one,
	// or that the caller may not read the topic of one.
	Incomplete bool `json:"incomplete,omitempty"`
}

// SkipRequest makes a group give up one record.
type SkipRequest struct {
	Topic      string    `json:"topic"`
	Partition  Partition `json:"partition"`
	Offset     Offset    `json:"offset"`
	DeadLetter bool      `json:"deadLetter,omitempty"` // also copy it to the group's dead-letter topic
}

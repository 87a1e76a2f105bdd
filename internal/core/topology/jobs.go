package topology

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// JobID identifies a job by the position of its record (Q12). Its text is TOPIC:PARTITION:OFFSET:TIMESTAMP.
type JobID struct {
	Topic     string
	Partition Partition
	Offset    Offset
	// Timestamp is the record's, in Unix ms. It tells a job from one at the same position of a topic that
	// was created again. Unlike the topic's ID, it survives a restore.
	Timestamp int64
	// HasTimestamp is set by ParseJobID if the text has one. A request may omit it.
	HasTimestamp bool
}

// Append appends the text of id, which never needs escaping in JSON or in a URL.
func (id JobID) Append(b []byte) []byte {
	b = append(b, id.Topic...)
	b = append(b, ':')
	b = strconv.AppendInt(b, int64(id.Partition), 10)
	b = append(b, ':')
	b = strconv.AppendInt(b, int64(id.Offset), 10)
	if id.HasTimestamp || id.Timestamp != 0 {
		b = append(b, ':')
		b = strconv.AppendInt(b, id.Timestamp, 10)
	}
	return b
}

func (id JobID) String() string { return string(id.Append(nil)) }

// NewJobID returns the id of a record.
func NewJobID(topic string, p Partition, offset Offset, timestamp int64) JobID {
	return JobID{Topic: topic, Partition: p, Offset: offset, Timestamp: timestamp, HasTimestamp: true}
}

// idPadding has the spaces and quotes that copying an id from JSON, a log or a chat adds.
const idPadding = " \t\r\n\u00a0\ufeff\"'`‘’“”"

// ParseJobID parses the text of an id, and ignores its padding.
func ParseJobID(text string) (JobID, error) {
	invalid := fmt.Errorf("%w job id %.300q: must be TOPIC:PARTITION:OFFSET:TIMESTAMP, such as images:4:17:1798268895947", ErrInvalid, text)
	text = strings.Trim(text, idPadding)
	parts := strings.Split(text, ":")
	if len(parts) < 3 || len(parts) > 4 || CheckTopicName(parts[0], false) != nil {
		return JobID{}, invalid
	}
	partition, err := strconv.ParseUint(parts[1], 10, 15)
	if err != nil {
		return JobID{}, invalid
	}
	offset, err := strconv.ParseUint(parts[2], 10, 62)
	if err != nil {
		return JobID{}, invalid
	}
	id := JobID{Topic: parts[0], Partition: Partition(partition), Offset: Offset(offset)}
	if len(parts) == 4 {
		id.HasTimestamp = true
		id.Timestamp, err = strconv.ParseInt(parts[3], 10, 64) // -1 in a Kafka record without one
		if err != nil {
			return JobID{}, invalid
		}
	}
	return id, nil
}

// The states that only a Job has. StateDead also stands for a job whose dead letter has been written.
const (
	StateBlocked  QueueState = "blocked" // by an earlier job of its key
	StateCanceled QueueState = "canceled"
	StateReplaced QueueState = "replaced" // skipped for a later job of its key
	StateAcked    QueueState = "acked"
	StateSettled  QueueState = "settled" // finished or skipped, with an outcome that is no longer known

	// StateRetrying is no job's state. In a list, it selects the unfinished jobs that have failed before.
	StateRetrying QueueState = "retrying"
	// These select jobs of any state.
	StateAll    QueueState = "all"
	StateRecent QueueState = "recent" // those whose deliveries ended last, newest first
)

// IsFinished reports whether a job in this state does not run again unless it is retried.
func (s QueueState) IsFinished() bool {
	return s == StateAcked || s == StateDead || s == StateCanceled || s == StateReplaced || s == StateSettled
}

// IsRunning reports whether a worker or its transaction has a job in this state.
func (s QueueState) IsRunning() bool { return s == StateLeased || s == StateHeld }

// ParseJobState parses the state that selects the jobs of a list. It also takes the names that the counts
// and other job queues use. The empty state selects all unfinished jobs.
func ParseJobState(text string) (QueueState, error) {
	switch state := QueueState(strings.ToLower(strings.TrimSpace(text))); state {
	case "", StateReady, StateLeased, StateWaiting, StateHeld, StateBlocked, StateRetrying, StateDead, StateCanceled, StateReplaced, StateAcked,
		StateAll, StateRecent:
		return state, nil
	case "delayed":
		return StateWaiting, nil
	case "running", "active":
		return StateLeased, nil
	case "cancelled":
		return StateCanceled, nil
	case "completed":
		return StateAcked, nil
	}
	return "", fmt.Errorf("%w state %.50q: must be ready, leased, waiting, held, blocked, retrying, dead, canceled, replaced, acked, recent or all", ErrInvalid, text)
}

// Job is a record as one queue sees it. Of a finished job, the ledger knows only the state. The other
// details come from its leader's history, or from its dead letter.
type Job struct {
	ID string `json:"id"`
	QueueEntry
	// Record is the record as a read returns it, if it was requested.
	Record json.RawMessage `json:"record,omitempty"`
	// Incomplete means that the job is dead, and that its letter could not be read.
	Incomplete bool `json:"incomplete,omitempty"`
	// ReplacedBy is the id of a later job of its key, because of which a retry would not run this finished
	// job (Q17). It is empty unless it was requested, and found in time.
	ReplacedBy string `json:"-"`
}

// JobPage is a part of a list of jobs.
type JobPage struct {
	Jobs []Job `json:"jobs"`
	// Next continues the list, and is empty at its end. A page can have it without having any job.
	Next string `json:"next,omitempty"`
	// Incomplete means that a list of StateRecent lacks the jobs of a broker that did not respond.
	Incomplete bool `json:"incomplete,omitempty"`
}

// Purge counts the jobs that a purge has found.
type Purge struct {
	Purged    int64 `json:"purged"`    // canceled, or in a dry run to be canceled
	Scheduled int64 `json:"scheduled"` // kept, because their delay has not ended
	Retrying  int64 `json:"retrying"`  // kept, because they were delivered before, or somebody has retried them
	Running   int64 `json:"running"`   // kept, because a worker has them
	// Snapshot identifies the jobs that a dry run has counted.
	Snapshot string `json:"snapshot,omitempty"`
}

// Add adds the counts of o.
func (p *Purge) Add(o Purge) {
	p.Purged += o.Purged
	p.Scheduled += o.Scheduled
	p.Retrying += o.Retrying
	p.Running += o.Running
}

// MaxWorkerName limits the name of a worker, in bytes.
const MaxWorkerName = 128

// Worker is a process that runs the jobs of a queue, or all processes that give the same name.
type Worker struct {
	Name   string `json:"name"`
	Leased int64  `json:"leased"` // jobs that it has now
	// LastReceive is when it last asked for jobs, or a Kafka member's last heartbeat. It is zero if that was
	// not recently.
	LastReceive time.Time `json:"lastReceive,omitzero"`
}

// WorkerName makes a worker's name of any text. A name only informs, so none is rejected.
func WorkerName(text string) string {
	text = text[:min(len(text), MaxWorkerName)]
	return strings.ToValidUTF8(text, "")
}

// Package receiver is the broker's side of a restore (A15-A18). The command reads the backup and
// sends metadata and record batches, so no request names a store, an address or a path.
//
// It keeps no state: the catalog says which topics are being restored, and each high watermark how
// far (M2). Every operation can be repeated.
package receiver

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/recordbatch"
	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing/importing"
)

const (
	// sourcePrefix starts the key of every cut, and no name of a link.
	sourcePrefix         = "cuts/"
	maxSourceBytes       = 200
	maxBackupRetentionMS = 365 * 24 * 3600 * 1000
)

// Catalog is the cluster's metadata.
type Catalog interface {
	// Target's ImportAccounts is rejected if the cluster may have removed an account (A15).
	manifest.Target
	AccountsState(ctx context.Context) (AccountsState, error)
	Find(ctx context.Context, name string) (topology.Topic, error)
	Renew(ctx context.Context, t *topology.Topic) (topology.Topic, error)
	AddMargins(ctx context.Context, t *topology.Topic, margins []topology.Margins) error
	FinishImport(ctx context.Context, t *topology.Topic, margins []topology.Margins) (topology.Topic, error)
}

// Service receives restores. Its fields must not change after the first call.
type Service struct {
	Catalog  Catalog
	Importer *importing.Importer
	Leader   func(token.Token) (topology.Ordinal, error)
	// MaxBytes limits the batches of one request.
	MaxBytes int64
	// KeepBackups raises the cluster's backup-retention to a number of milliseconds.
	KeepBackups func(ms int64) error
	// Guard is nil if authentication is off.
	Guard Guard
}

// Guard authorizes and audits restores.
type Guard interface {
	AuthorizeRestore(c core.Caller) error
	Restored(c core.Caller, action, name string, detail any, err error)
}

// Authorize returns an error unless c may restore. Every operation checks it, and a transport can do
// so before it reads a large request.
func (s *Service) Authorize(c core.Caller) error {
	if s.Guard == nil {
		return nil
	}
	return s.Guard.AuthorizeRestore(c)
}

func (s *Service) audit(c core.Caller, action, name string, detail any, err error) {
	if s.Guard != nil {
		s.Guard.Restored(c, action, name, detail, err)
	}
}

// AccountsState is what a plan must know about the cluster's accounts.
type AccountsState struct {
	// MayHaveRemovals means that the cluster may have removed a user, ACL or quota, so it takes no accounts.
	MayHaveRemovals bool `json:"mayHaveRemovals"`
	// These are the digests of auth.Removed, for the commands that compare a file or a link with the cluster.
	RemovedUsers []string `json:"removedUsers,omitempty"`
	RemovedACLs  []string `json:"removedAcls,omitempty"`
}

// DescribeAccounts returns the zero state if authentication is off.
func (s *Service) DescribeAccounts(ctx context.Context, c core.Caller) (AccountsState, error) {
	if err := s.Authorize(c); err != nil || s.Guard == nil {
		return AccountsState{}, err
	}
	return s.Catalog.AccountsState(ctx)
}

// Metadata is a part of a cut's document.
type Metadata struct {
	Source   string            `json:"source"` // the key of the cut; only a label here
	Document manifest.Document `json:"document"`
	// BackupRetentionMS raises the cluster's backup-retention, unless it is 0 (A22).
	BackupRetentionMS int64 `json:"backupRetentionMs,omitempty"`
}

// Applied is the result of ApplyMetadata.
type Applied struct {
	Topics []topology.Topic `json:"topics,omitempty"` // in the order of the document
	// ActiveGroups have members in this cluster, and were left alone.
	ActiveGroups []string `json:"activeGroups,omitempty"`
	// AccountsIgnored means that the document has accounts, but authentication is off.
	AccountsIgnored bool `json:"accountsIgnored,omitempty"`
}

// withReason marks the rejection of a part that a restore can skip.
func withReason(p manifest.Problem) error {
	reason := map[string]string{"accounts": topology.ReasonAccountsRejected, "schemas": topology.ReasonSchemasRejected}[p.Kind]
	isRejection := errors.Is(p, topology.ErrInvalid) || errors.Is(p, topology.ErrConflict)
	if reason == "" || !isRejection {
		return p
	}
	return topology.WithReason(reason, p)
}

// ApplyMetadata creates the document's topics, closed to writers, and adds everything else in it. It
// fails with topology.ErrConflict if a name belongs to another topic (A15).
func (s *Service) ApplyMetadata(ctx context.Context, c core.Caller, m Metadata) (a Applied, err error) {
	if err := s.Authorize(c); err != nil {
		return a, err
	}
	if !strings.HasPrefix(m.Source, sourcePrefix) || len(m.Source) > maxSourceBytes {
		return a, core.Invalid("source %.40q: must be the key of a cut", m.Source)
	}
	if m.BackupRetentionMS < 0 || m.BackupRetentionMS > maxBackupRetentionMS {
		return a, core.Invalid("backupRetentionMs %d: must be between 0 and 365 days", m.BackupRetentionMS)
	}
	doc := &m.Document
	for _, t := range doc.Topics {
		if err := topology.CheckTopicName(t.Name, false); err != nil {
			return a, err
		}
		if uuid.Validate(t.ID) != nil || t.Partitions < 1 {
			return a, core.Invalid("topic %s: needs its id in the backup and a partition count", t.Name)
		}
	}
	if s.Guard == nil && !doc.Accounts.IsZero() {
		doc.Accounts, a.AccountsIgnored = manifest.Accounts{}, true
	}
	defer func() {
		s.audit(c, "restore-metadata", m.Source, map[string]int{
			"topics": len(doc.Topics), "groups": len(doc.Groups), "users": len(doc.Accounts.Users), "acls": len(doc.Accounts.ACLs),
			"schedules": len(doc.Schedules),
		}, err)
	}()
	if err := s.KeepBackups(m.BackupRetentionMS); err != nil {
		return a, err
	}
	result := manifest.Apply(ctx, s.Catalog, m.Source, topology.ImportRestoring, doc)
	if len(result.Problems) > 0 {
		return a, withReason(result.Problems[0])
	}
	if len(result.Behind) > 0 { // a new leader may not know its high watermark yet
		return a, fmt.Errorf("%w: group %s has an offset above the end of its partition", topology.ErrUnavailable, result.Behind[0])
	}
	a.ActiveGroups = result.Active
	for _, want := range doc.Topics {
		t, err := s.Catalog.Find(ctx, want.Name)
		if err != nil {
			return a, err
		}
		if t.Import.Source != m.Source || t.Import.SourceID != want.ID {
			return a, fmt.Errorf("%w: topic %s exists, and is not a restore of this topic", topology.ErrConflict, t.Name)
		}
		a.Topics = append(a.Topics, t)
	}
	return a, nil
}

// find returns a topic that a restore created.
func (s *Service) find(ctx context.Context, name string, id uuid.UUID) (topology.Topic, error) {
	t, err := s.Catalog.Find(ctx, name)
	if err == nil && t.ID != id {
		t, err = s.Catalog.Renew(ctx, &t) // this broker may still know a deleted topic of that name
	}
	if err == nil && (t.ID != id || !strings.HasPrefix(t.Import.Source, sourcePrefix)) {
		err = fmt.Errorf("%w: topic %s is not the one that the restore created", topology.ErrConflict, name)
	}
	return t, err
}

// Span is a run of offsets of one partition.
type Span struct {
	Topic     string
	TopicID   uuid.UUID
	Partition topology.Partition
	// The request holds all records of [From, To). Its first batch may begin below From.
	From, To topology.Offset
	// Lost is how many offsets at the end of the span have lost their records in the backup.
	Lost topology.Offset
	// Start is the partition's first readable offset.
	Start topology.Offset
}

// Progress is the result of AppendRecords.
type Progress struct {
	// End is the high watermark. If it is below From, nothing was written.
	End topology.Offset `json:"end"`
}

// LeaderOf returns the broker that must receive a span.
func (s *Service) LeaderOf(ctx context.Context, c core.Caller, span Span) (topology.Ordinal, error) {
	t, err := s.restoring(ctx, c, span)
	if err != nil {
		return 0, err
	}
	return s.Leader(t.PartitionToken(span.Partition))
}

func (s *Service) restoring(ctx context.Context, c core.Caller, span Span) (topology.Topic, error) {
	if err := s.Authorize(c); err != nil {
		return topology.Topic{}, err
	}
	t, err := s.find(ctx, span.Topic, span.TopicID)
	switch {
	case err != nil:
	case t.Import.State != topology.ImportRestoring:
		err = fmt.Errorf("%w: the restore of topic %s has finished", topology.ErrConflict, t.Name)
	case span.Partition < 0 || int(span.Partition) >= t.Partitions:
		err = core.Invalid("partition %d: must be 0 to %d", span.Partition, t.Partitions-1)
	case span.From > span.To:
		err = core.Invalid("offsets: from %d is above to %d", span.From, span.To)
	case span.Lost > span.To-span.From:
		err = core.Invalid("lost %d: must not exceed the %d offsets of the request", span.Lost, span.To-span.From)
	}
	return t, err
}

// AppendRecords writes the part of a span that the partition lacks, on its leader. An empty span only
// reports the progress.
func (s *Service) AppendRecords(ctx context.Context, c core.Caller, span Span, batches []byte) (Progress, error) {
	t, err := s.restoring(ctx, c, span)
	if err != nil {
		return Progress{}, err
	}
	p, err := s.Importer.Open(t, span.Partition)
	if err != nil {
		return Progress{}, err
	}
	if p.Next() < span.From { // the offsets between would become a hole (A16)
		return Progress{p.Next()}, nil
	}
	gap := span.To - span.Lost
	skips := span.Lost > 0 && p.Next() <= gap
	if err := add(p, span, batches); err != nil {
		return Progress{}, err
	}
	if skips { // recorded first, so that no later run finishes the topic without knowing of it (A16)
		margins := make([]topology.Margins, span.Partition+1)
		margins[span.Partition] = topology.Margins{{gap, span.To}}
		if err := s.Catalog.AddMargins(ctx, &t, margins); err != nil {
			return Progress{}, err
		}
	}
	err = s.Importer.Flush(ctx, p)
	if _, raced := errors.AsType[*topology.OffsetMismatch](err); raced { // with an earlier attempt that is still in flight
		err = fmt.Errorf("%w: %v", topology.ErrUnavailable, err)
	}
	if err == nil {
		err = p.AdvanceStart(ctx, span.Start)
	}
	return Progress{p.Committed()}, err
}

func add(p *importing.Partition, span Span, batches []byte) error {
	for next := topology.Offset(0); len(batches) > 0; {
		h, err := recordbatch.Check(batches)
		switch {
		case err != nil:
			return core.Invalid("batch after offset %d: %v", max(next, span.From), err)
		case h.BaseOffset < next || h.Next() <= h.BaseOffset || h.Next() > span.To-span.Lost:
			return core.Invalid("batch at offset %d: batches must ascend, and end by offset %d", h.BaseOffset, span.To-span.Lost)
		case h.Control():
			return core.Invalid("batch at offset %d: it is a transaction marker", h.BaseOffset)
		}
		if err := p.Add(batches); err != nil {
			return err
		}
		next, batches = h.Next(), batches[h.Size():]
	}
	if span.Lost > 0 { // older records than the current time follow
		return p.SkipTo(span.To)
	}
	return p.SkipToNow(span.To)
}

// Completion names a restored topic, and the offset at which each partition must end.
type Completion struct {
	TopicID uuid.UUID          `json:"topicId"`
	Ends    []topology.Offset  `json:"ends"`
	Margins []topology.Margins `json:"margins,omitempty"` // by partition
}

// Finish opens a topic to clients, if all of its records have arrived (A17).
func (s *Service) Finish(ctx context.Context, c core.Caller, name string, done Completion) error {
	if err := s.Authorize(c); err != nil {
		return err
	}
	t, err := s.find(ctx, name, done.TopicID)
	if err != nil || t.Import.State == topology.ImportDone {
		return err
	}
	if len(done.Ends) != t.Partitions {
		return core.Invalid("ends: topic %s has %d partitions, not %d", name, t.Partitions, len(done.Ends))
	}
	if len(done.Margins) > t.Partitions {
		return core.Invalid("margins: topic %s has %d partitions, not %d", name, t.Partitions, len(done.Margins))
	}
	for p, m := range done.Margins {
		if err := m.Check(done.Ends[p]); err != nil {
			return fmt.Errorf("partition %d: %w", p, err)
		}
	}
	ends, err := s.Catalog.Ends(ctx, &t)
	if err != nil {
		return err
	}
	for p, want := range done.Ends {
		if p >= len(ends) || ends[p] < want {
			return fmt.Errorf("%w: partition %d of topic %s has not reached offset %d", topology.ErrUnavailable, p, name, want)
		}
	}
	if err := manifest.LowerBoundaries(ctx, s.Catalog, &t, done.Ends); err != nil {
		return err
	}
	_, err = s.Catalog.FinishImport(ctx, &t, done.Margins)
	s.audit(c, "restore-topic", name, t.Import.Source, err)
	return err
}

package links

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/google/uuid"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/links/report"
	"github.com/skeinmq/skein/internal/links/source"
)

// A link with "jobs" follows the deletion of a topic in these steps (M14):
//
//  1. Each standby topic records the cluster that it mirrors. No other cluster decides on it.
//  2. A sync notices that the source's list lacks the topic's ID, and asks the source for proof.
//  3. It moves the mirror to the state retiring. From here on the source is not needed, and no failover
//     or promotion can open the topic.
//  4. The topic's schedules and queues are removed. Once the name is free, a schedule would create it.
//  5. The mirror is renamed, with its records. If the source has a new topic of the name, the same sync
//     mirrors it like any other.
//  6. The retired topic is deleted when its retention ends.
//
// This file has steps 1 to 3, and retire.go the others.

// proofTimeout is how long one sync asks for proofs. The remaining topics wait for the next one.
const proofTimeout = 3 * time.Second

const undecided = "the source may have deleted it, but a failover would still open the mirror: %v"

// followDeletions retires the standby topics that the source has deleted, and sets the Cluster of the
// topics in d. It fails if d describes another cluster or an earlier state of this one (M6). Of the
// latter, it mirrors the new topics, and nothing else may be copied.
func (y *syncer) followDeletions(ctx context.Context, d *source.Description) (problems []report.TopicProblem, _ error) {
	if !y.Jobs {
		return nil, nil
	}
	listed := map[string]manifest.Topic{}
	for i := range d.Topics {
		listed[d.Topics[i].Name] = d.Topics[i]
		d.Topics[i].Cluster = d.ClusterID
	}
	var unlisted []topology.Topic
	for _, t := range y.s.topicsOf(y.Name) {
		if !t.Import.IsStandby() {
			continue
		}
		if known := t.Import.SourceCluster; known != "" && known != d.ClusterID {
			return nil, fmt.Errorf("servers belong to cluster %s, but topic %s mirrors cluster %s; nothing is copied until "+
				"that cluster is back, or its mirrors are failed over or deleted", d.ClusterID, t.Name, known)
		}
		isListed := listed[t.Name].ID == t.Import.SourceID && listed[t.Name].Partitions >= t.Partitions
		if t.Import.State == topology.ImportFollowing && !isListed {
			unlisted = append(unlisted, t)
		}
	}
	deleted, problems := y.findDeleted(ctx, unlisted)
	if err := awaitComparisons(ctx, func() error { return y.checkHistory(ctx, deleted) }); err != nil {
		known := map[string]bool{} // includes retired topics, whose deletion must not be undone
		for _, t := range y.s.cfg.Catalog.List() {
			known[cmp.Or(t.Import.FormerName, t.Name)] = true
		}
		d.Topics = slices.DeleteFunc(d.Topics, func(t manifest.Topic) bool { return known[t.Name] })
		var copied synced
		y.copyTopics(ctx, d, &copied)
		problems = append(problems, copied.TopicProblems...)
		if len(problems) > 0 { // it may be the cause
			err = fmt.Errorf("%w; %s", err, problems[0].Text)
		}
		return nil, err
	}
	concurrently(deleted, func(t topology.Topic) {
		if _, err := y.s.cfg.Catalog.MoveImport(ctx, &t, topology.ImportRetiring); err != nil {
			y.mu.Lock()
			defer y.mu.Unlock()
			problems = append(problems, report.ProblemOf(t.Name, undecided, err))
		}
	})
	for _, o := range y.s.finishRetirements(ctx, y.Name) {
		problems = append(problems, report.ProblemOf(o.Topic, "%s", o.Problem))
	}
	slices.SortFunc(problems, func(a, b report.TopicProblem) int { return cmp.Compare(a.Text, b.Text) })
	return problems, nil
}

// findDeleted performs step 2. It also records the topics that show a rollback of the source.
func (y *syncer) findDeleted(ctx context.Context, unlisted []topology.Topic) (deleted []topology.Topic, problems []report.TopicProblem) {
	// Topics that never get a proof must not use up the time of the others.
	rand.Shuffle(len(unlisted), func(i, j int) { unlisted[i], unlisted[j] = unlisted[j], unlisted[i] })
	ctx, cancel := context.WithTimeout(ctx, proofTimeout)
	defer cancel()
	signs := map[uuid.UUID]string{}
	concurrently(unlisted, func(t topology.Topic) {
		isDeleted, err := y.hasDeleted(ctx, &t)
		y.mu.Lock()
		defer y.mu.Unlock()
		switch {
		case errors.Is(err, manifest.ErrNeverExisted):
			signs[t.ID] = report.OfTopic(t.Name, "the source never had what is mirrored")
		case err != nil:
			signs[t.ID] = y.topicSigns[t.ID] // only an answer withdraws a sign
			problems = append(problems, report.ProblemOf(t.Name, undecided, err))
		case isDeleted:
			deleted = append(deleted, t)
		}
	})
	y.mu.Lock()
	defer y.mu.Unlock()
	y.topicSigns = signs
	return deleted, problems
}

// hasDeleted reports whether the source has deleted the topic of a mirror. An error means that this is
// unknown.
func (l *link) hasDeleted(ctx context.Context, t *topology.Topic) (bool, error) {
	switch {
	case !l.Topics.Match(t.Name): // which explains why it is not listed, and keeps the mirror
		return false, nil
	case ctx.Err() != nil:
		return false, errors.New("a later sync will ask the source")
	case t.Import.SourceCluster != "":
		return l.src.HasDeleted(ctx, t)
	}
	return false, errors.New("it went missing before the mirror had recorded the source's cluster; if it was deleted, delete its schedules, its queues and the mirror here")
}

// followsDeletionOf reports whether a sync decides on t if the source no longer shows it.
func (l *link) followsDeletionOf(t topology.TopicImport) bool {
	return l.Jobs && t.Jobs && t.SourceCluster != ""
}

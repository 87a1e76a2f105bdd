package queues

import (
	"context"

	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/interbroker/call"
)

// QueuesByTopic returns the sorted names of the queues that read each topic. It fails unless it
// reaches every coordinator.
func (j *Jobs) QueuesByTopic(ctx context.Context) (map[string][]string, error) {
	all, err := j.peers.list(ctx, inspectRequest{DefinitionsOnly: true})
	if err != nil {
		return nil, err
	}
	byTopic := map[string][]string{}
	for i := range all {
		for _, topic := range all[i].Topics {
			byTopic[topic] = append(byTopic[topic], all[i].Name)
		}
	}
	return byTopic, nil
}

// Entry is like Job, but returns only what the ledger knows.
func (j *Jobs) Entry(ctx context.Context, queue string, id topology.JobID) (topology.QueueEntry, error) {
	job, err := j.run(ctx, call.Read, queue, id, jobRequest{}, nil)
	return job.QueueEntry, err
}

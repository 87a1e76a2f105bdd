package bench

import (
	"context"
	"fmt"

	"github.com/skeinmq/skein/client"
)

// mostRecords is how many records a member of the library takes at a time, where they are there.
const mostRecords = 10_000

// libraryMember is a member that is a consumer of the client library, with connections of its own. It commits as that does by
// itself: an answer once all of it was taken.
func (c *Consumer) libraryMember(ctx context.Context, i int) error {
	lib, err := newClient(c.cfg.Servers, c.cfg.Credentials)
	if err != nil {
		return err
	}
	defer lib.Close()
	config := client.ConsumerConfig{Group: c.cfg.Group, Topics: []string{c.cfg.Topic}, ID: c.ids[i], MaxWait: drainWait, MaxBytes: c.cfg.MaxByte}
	if c.cfg.Latest {
		config.StartAt = client.Latest
	}
	k, err := lib.Consumer(config)
	if err != nil {
		return err
	}
	defer c.leaveLibrary(ctx, k)
	names := map[int32]string{}
	var run delivery
	for ctx.Err() == nil {
		records, err := k.Poll(ctx, mostRecords)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case len(records) == 0 && c.drained():
			c.enough()
		}
		for at, r := range records {
			if at > 0 && (r.Partition != records[at-1].Partition || r.Offset != records[at-1].Offset+1) {
				c.take(run)
				run.values = run.values[:0]
			}
			if len(run.values) == 0 {
				if names[r.Partition] == "" {
					names[r.Partition] = fmt.Sprintf("%s partition %d", r.Topic, r.Partition)
				}
				run.partition, run.first = names[r.Partition], r.Offset
			}
			run.values = append(run.values, r.Value)
		}
		if len(run.values) > 0 {
			c.take(run)
			run.values = run.values[:0]
		}
	}
	return nil
}

// leaveLibrary commits what the member took, and says goodbye.
func (c *Consumer) leaveLibrary(ctx context.Context, k *client.Consumer) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), byeLimit)
	defer cancel()
	if err := k.Commit(ctx); err != nil {
		c.countFailure("last commit: " + err.Error())
	}
	// A member that cannot say goodbye leaves when the broker notices.
	_ = k.Close(ctx)
}

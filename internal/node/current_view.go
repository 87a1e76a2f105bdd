package node

import (
	"context"
	"time"

	"github.com/skeinmq/skein/internal/core"
)

// electionWait is how long a request waits for the leader of the topic catalog.
const electionWait = 2 * time.Second

// currentMetadata rejects requests for log bounds while this broker is cut off.
type currentMetadata struct {
	core.Metadata
	quorum *quorumWatch
}

func (m currentMetadata) DescribeTopic(ctx context.Context, c core.Caller, name string) (core.TopicInfo, error) {
	if err := m.quorum.checkConnected(); err != nil {
		return core.TopicInfo{}, err
	}
	return m.Metadata.DescribeTopic(ctx, c, name)
}

// awaitTopics returns an error unless this broker soon knows the topics from before it started.
func (n *node) awaitTopics(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, electionWait)
	defer cancel()
	return n.catalogue.CatchUp(ctx)
}

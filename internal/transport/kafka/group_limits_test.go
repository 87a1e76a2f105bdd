//go:build integration

package kafka_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestExistingGroupOutlivesThrowawayGroups(t *testing.T) {
	integration.Test(t)
	t.Parallel()
	b := nodetest.Start(t, "--kafka-group-memory=1MiB")
	createOrders(t, b)
	existing := newGroupClient(t, b, "existing")
	existing.expect("commit", existing.commit(0, 1, ""), nil)

	throwaway := newGroupClient(t, b, "")
	for i, rejected := 0, 0; rejected < 60; i++ { // until all shards are full
		throwaway.group = fmt.Sprint("throwaway-", i)
		if code := throwaway.commit(0, 1, strings.Repeat("m", 4096)); code != 0 {
			throwaway.expect("commit to a full shard", code, kerr.InvalidCommitOffsetSize)
			rejected++
		} else if rejected = 0; i > 1000 {
			t.Fatal("no commit was rejected")
		}
	}
	existing.expect("join", existing.join(), nil)
	existing.expect("commit", existing.commit(0, 2, "metadata"), nil)
	existing.expectOffset(2, "metadata", nil)
}

//go:build integration

package kafka_test

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

func TestElectLeaders(t *testing.T) {
	t.Parallel()
	admin := kadm.NewClient(newClient(t, nodetest.Start(t)))
	if _, err := admin.CreateTopic(t.Context(), 1, -1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	got, err := admin.ElectLeaders(t.Context(), kadm.ElectPreferredReplica, kadm.TopicsSet{"orders": {0: {}, 1: {}}, "missing": {0: {}}})
	if err != nil || !errors.Is(got["orders"][0].Err, kerr.ElectionNotNeeded) ||
		!errors.Is(got["orders"][1].Err, kerr.UnknownTopicOrPartition) || !errors.Is(got["missing"][0].Err, kerr.UnknownTopicOrPartition) {
		t.Errorf("got %+v, %v", got, err)
	}
}

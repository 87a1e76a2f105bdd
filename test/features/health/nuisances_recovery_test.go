//go:build integration

package health

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/skeinmq/skein/internal/base/wait"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kadm"
)

const (
	recoveredTopic      = "recovered"
	recoveredGroups     = 24
	recoveredPartitions = 24
	recoveredOffset     = 7
)

// O8: after a recovery, the survivor serves the Kafka groups until the new brokers have copied their
// logs. Narrow links make that take a while.
func emptyBrokersAfterARecovery() nuisance {
	return nuisance{
		name:    "empty-brokers-after-a-recovery",
		brokers: 3,
		uses:    []string{usesQuorum, usesDisk, usesDNS, usesRestart},
		prepare: func(s *scene) {
			s.Broker(0).Create(recoveredTopic, recoveredPartitions)
			p := s.newProcess()
			defer p.kill()
			s.commitLargeOffsets(kadm.NewClient(p.kafka()))
			s.recoverFromBrokerZero()
			s.expect("serving Kafka alone", leadsOverKafka)
		},
		start: func(s *scene) {
			for group := range recoveredGroups {
				reader := s.newProcess() // one host with all readers would exceed its share of the connections
				defer reader.kill()
				admin := kadm.NewClient(reader.kafka())
				reader.run(func() {
					if outage := longestGroupOutage(reader.ctx, admin, fmt.Sprint(group)); outage > 3*time.Second {
						s.t.Errorf("group %d was unavailable for %s", group, outage)
					}
				})
			}
			for _, i := range []int{1, 2} {
				s.Throttle(i, 150_000, 0)
				s.ReplaceDisk(i)
			}
			s.AwaitSettled()
		},
		waits: failover, // the ranges move to the new brokers
		cure:  func(s *scene) { s.Network.Heal() },
	}
}

// commitLargeOffsets fills the logs of the groups with 2 MB that do not compress.
func (s *scene) commitLargeOffsets(admin *kadm.Client) {
	random := rand.NewChaCha8([32]byte{})
	metadata := make([]byte, 3000)
	for group := range recoveredGroups {
		var offsets kadm.Offsets
		for partition := range int32(recoveredPartitions) {
			_, _ = random.Read(metadata)
			offsets.Add(kadm.Offset{
				Topic: recoveredTopic, Partition: partition, At: recoveredOffset, LeaderEpoch: -1,
				Metadata: base64.StdEncoding.EncodeToString(metadata),
			})
		}
		s.must(admin.CommitAllOffsets(s.t.Context(), fmt.Sprint(group), offsets))
	}
}

// recoverFromBrokerZero kills the other brokers, and declares their disks lost.
func (s *scene) recoverFromBrokerZero() {
	lost := slices.DeleteFunc(s.status().Ranges[0].Generation.Replicas, func(r topology.Replica) bool { return r.Ordinal == 0 })
	time.Sleep(time.Second) // until the survivor has every commit
	for _, r := range lost {
		s.Kill(int(r.Ordinal))
	}
	time.Sleep(10 * time.Second) // until it has noticed
	body, err := json.Marshal(topology.Recover{Lost: lost})
	s.must(err)
	s.do("POST /v1/cluster/recover", string(body))
	s.AwaitReady()
}

// leadsOverKafka checks that Kafka's metadata names the survivor as the leader.
func leadsOverKafka(s *scene) error {
	p := s.newProcess()
	defer p.kill()
	topics, err := kadm.NewClient(p.kafka()).ListTopics(p.ctx, recoveredTopic)
	if err != nil {
		return err
	}
	partition, found := topics[recoveredTopic].Partitions[0]
	if !found || partition.Leader != 0 {
		return fmt.Errorf("the survivor does not lead the partition: %+v", partition)
	}
	return nil
}

// longestGroupOutage reads a group's offset until ctx ends, and returns the longest time from the
// start of a read until one succeeded.
func longestGroupOutage(ctx context.Context, admin *kadm.Client, group string) (longest time.Duration) {
	for {
		began := time.Now()
		for !hasRecoveredOffset(ctx, admin, group) && ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond)
		}
		longest = max(longest, time.Since(began))
		if !wait.Sleep(ctx, 3*time.Second) {
			return longest
		}
	}
}

func hasRecoveredOffset(ctx context.Context, admin *kadm.Client, group string) bool {
	offsets, err := admin.FetchOffsets(ctx, group)
	offset, found := offsets.Lookup(recoveredTopic, 0)
	return err == nil && found && offset.At == recoveredOffset
}

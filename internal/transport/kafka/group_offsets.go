package kafka

import (
	"cmp"
	"context"
	"errors"
	"reflect"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// groupOffsetErrors translates core.KafkaOffset.Err.
var groupOffsetErrors = errorMap{
	{core.ErrMetadataTooLarge, kerr.OffsetMetadataTooLarge},
	{core.ErrSubscribed, kerr.GroupSubscribedToTopic},
	{core.ErrOffsetsFull, kerr.InvalidCommitOffsetSize},
	{core.ErrUnstableOffset, kerr.UnstableOffsetCommit},
}

// maxRepeatedOffsets limits how many repeated partitions of a group OffsetFetch returns again, as
// Kafka does. Each can have 4 KiB of metadata.
const maxRepeatedOffsets = 256

func commitOffsets(ctx context.Context, c *call, req *kmsg.OffsetCommitRequest) kmsg.Response {
	var offsets []core.KafkaOffset
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			offsets = append(offsets, core.KafkaOffset{
				Topic: t.Topic, Partition: topology.Partition(p.Partition),
				Offset: topology.Offset(p.Offset), LeaderEpoch: p.LeaderEpoch, Metadata: emptyIfNull(p.Metadata),
			})
		}
	}
	from := groupSession(req.Group, req.Generation, req.MemberID, req.InstanceID)
	from.ClientID, from.ClientHost = c.clientID, c.clientHost()
	from.Legacy = req.Version < 9
	err := c.cfg.Core.KafkaGroups.CommitOffsets(ctx, c.caller, from, offsets)
	if req.Version < 9 && errors.Is(err, topology.ErrUnknownGroup) {
		err = core.ErrIllegalGeneration
	}
	resp := kmsg.NewPtrOffsetCommitResponse()
	for _, t := range req.Topics {
		out := kmsg.OffsetCommitResponseTopic{Topic: t.Topic}
		for _, o := range offsets[:len(t.Partitions)] {
			code := cmp.Or(groupOffsetErrors.code(o.Err), groupErrors.code(err))
			out.Partitions = append(out.Partitions, kmsg.OffsetCommitResponseTopicPartition{Partition: int32(o.Partition), ErrorCode: code})
		}
		resp.Topics, offsets = append(resp.Topics, out), offsets[len(t.Partitions):]
	}
	return resp
}

func fetchOffsets(ctx context.Context, c *call, req *kmsg.OffsetFetchRequest) kmsg.Response {
	resp := kmsg.NewPtrOffsetFetchResponse()
	if req.Version >= 8 {
		repeated, size := seenBefore[string](), 0
		for _, group := range req.Groups {
			if repeated(group.Group) {
				continue
			}
			out := kmsg.OffsetFetchResponseGroup{Group: group.Group, ErrorCode: groupErrors.code(errResponseFull)}
			if size < maxGroupsBytes {
				out = fetchGroupOffsets(ctx, c, req, group)
				size += 4 * encodedSize(reflect.ValueOf(out)) // offsets are larger in memory
			}
			resp.Groups = append(resp.Groups, out)
		}
		return resp
	}
	// Earlier versions hold one group, in different types.
	group := kmsg.OffsetFetchRequestGroup{Group: req.Group}
	if req.Topics != nil || req.Version < 2 {
		group.Topics = []kmsg.OffsetFetchRequestGroupTopic{}
	}
	for _, t := range req.Topics {
		group.Topics = append(group.Topics, kmsg.OffsetFetchRequestGroupTopic{Topic: t.Topic, Partitions: t.Partitions})
	}
	fetched := fetchGroupOffsets(ctx, c, req, group)
	resp.ErrorCode = fetched.ErrorCode
	for _, t := range fetched.Topics {
		out := kmsg.OffsetFetchResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.OffsetFetchResponseTopicPartition(p))
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

func fetchGroupOffsets(ctx context.Context, c *call, all *kmsg.OffsetFetchRequest, req kmsg.OffsetFetchRequestGroup) kmsg.OffsetFetchResponseGroup {
	var wanted []core.KafkaOffset
	if req.Topics != nil {
		wanted = []core.KafkaOffset{}
	}
	repeated, repeats := seenBefore[core.KafkaOffset](), 0
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			o := core.KafkaOffset{Topic: t.Topic, Partition: topology.Partition(p), Offset: -1, LeaderEpoch: -1}
			if repeated(o) {
				if repeats++; repeats > maxRepeatedOffsets {
					continue
				}
			}
			wanted = append(wanted, o)
		}
	}
	query := core.KafkaOffsetQuery{Group: req.Group, RequireStable: all.RequireStable, MemberID: emptyIfNull(req.MemberID), Epoch: req.MemberEpoch}
	offsets, err := c.cfg.Core.KafkaGroups.FetchOffsets(ctx, c.caller, query, wanted)
	if err != nil && all.Version < 2 { // the response has error codes only for partitions
		offsets = wanted
	}
	resp := kmsg.OffsetFetchResponseGroup{Group: req.Group, ErrorCode: groupErrors.code(err)}
	for _, run := range splitByTopic(offsets, isSameTopic) {
		out := kmsg.OffsetFetchResponseGroupTopic{Topic: run[0].Topic}
		for _, o := range run {
			if errors.Is(o.Err, core.ErrUnstableOffset) && c.librdkafkaSince(1, 6) && req.Topics != nil { // a consumer names its topics
				o.Offset = librdkafkaStoredOffset
			}
			out.Partitions = append(out.Partitions, kmsg.OffsetFetchResponseGroupTopicPartition{
				Partition: int32(o.Partition), Offset: int64(o.Offset), LeaderEpoch: o.LeaderEpoch, Metadata: &o.Metadata,
				ErrorCode: cmp.Or(resp.ErrorCode, groupOffsetErrors.code(o.Err)),
			})
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

func deleteOffsets(ctx context.Context, c *call, req *kmsg.OffsetDeleteRequest) kmsg.Response {
	var offsets []core.KafkaOffset
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			offsets = append(offsets, core.KafkaOffset{Topic: t.Topic, Partition: topology.Partition(p.Partition)})
		}
	}
	if err := c.cfg.Core.KafkaGroups.DeleteOffsets(ctx, c.caller, req.Group, offsets); err != nil {
		return &kmsg.OffsetDeleteResponse{ErrorCode: groupErrors.code(err)}
	}
	resp := kmsg.NewPtrOffsetDeleteResponse()
	for _, run := range splitByTopic(offsets, isSameTopic) {
		out := kmsg.OffsetDeleteResponseTopic{Topic: run[0].Topic}
		for _, o := range run {
			out.Partitions = append(out.Partitions, kmsg.OffsetDeleteResponseTopicPartition{Partition: int32(o.Partition), ErrorCode: groupOffsetErrors.code(o.Err)})
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp
}

func isSameTopic(a, b *core.KafkaOffset) bool { return a.Topic == b.Topic }

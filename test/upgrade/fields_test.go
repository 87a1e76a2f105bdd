package upgrade

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/queues/catalog"
)

// fate says why a restore and a link's failover leave a field out. An empty reason means that they carry
// it. Restarts and upgrades carry every field.
type fate struct{ restore, link string }

var carried fate

func leftOut(reason string) fate { return fate{reason, reason} }

var (
	ofTheCluster     = leftOut("describes the object in its own cluster")
	ofTheImport      = leftOut("each copy adds its own")
	checkedElsewhere = leftOut("test/features/backups and standby check that it is carried")
	tiering          = fate{link: "describes the source's storage; link check lists it"}
)

// fields has every stored field of a topic, a queue and a schedule, by its JSON name.
// TestReleasedFieldsSurvive checks each that is carried, and fails unless its data set gives it a value.
var fields = map[string]fate{
	"topic.name":              carried,
	"topic.partitions":        carried,
	"topic.state":             carried,
	"topic.kafkaLimits":       carried,
	"topic.id":                leftOut("a copy is another topic, and remembers the id in import"),
	"topic.creator":           leftOut("a copy counts against no principal's limits"),
	"topic.created":           ofTheCluster,
	"topic.updated":           ofTheCluster,
	"topic.initialPartitions": ofTheCluster,
	"topic.growths":           ofTheCluster,
	"topic.layout":            ofTheCluster,
	"topic.import":            ofTheImport,
	"topic.importEnds":        ofTheImport,
	"topic.keyOrder":          checkedElsewhere,
	"topic.margins":           ofTheImport,

	"topic.config.retentionMs":         carried,
	"topic.config.retentionBytes":      carried,
	"topic.config.maxRecordBytes":      carried,
	"topic.config.segmentBytes":        carried,
	"topic.config.segmentMs":           carried,
	"topic.config.partitioner":         carried,
	"topic.config.cleanupPolicy":       carried,
	"topic.config.deleteRetentionMs":   carried,
	"topic.config.minCompactionLagMs":  carried,
	"topic.config.timestampType":       carried,
	"topic.config.retainUnsettled":     carried,
	"topic.config.keepKeyOrder":        checkedElsewhere,
	"topic.config.kafka":               carried,
	"topic.config.remoteStorage":       tiering,
	"topic.config.localRetentionMs":    tiering,
	"topic.config.localRetentionBytes": tiering,

	"queue.name":            carried,
	"queue.topics":          carried,
	"queue.from":            carried,
	"queue.lease":           carried,
	"queue.maxDeliveries":   carried,
	"queue.maxLeased":       carried,
	"queue.retryDelay":      carried,
	"queue.retryDelayMax":   carried,
	"queue.deadLetterTopic": carried,
	"queue.ordering":        carried,
	"queue.delays":          carried,
	"queue.filter":          carried,
	"queue.push":            carried,
	"queue.paused":          carried,
	"queue.maxPerKey":       carried,
	"queue.maxRate":         carried,
	"queue.creator":         carried,
	"queue.kafka":           carried,
	"queue.kafkaConfigs":    carried,
	"queue.id":              {restore: "a restore can add topics to a queue that exists"},
	"queue.pushOwner":       {restore: "the queue is restored paused, and pushes for its creator"},
	"queue.configOnly":      leftOut("false for any queue that has a topic"),
	"queue.moves":           leftOut("a task runs in the cluster that started it, and its messages stay in their queue"),
	"queue.tombstone":       leftOut("only a deleted queue has one"),
	"queue.fromIsGiven":     leftOut("a copy only asks for from again when it gets a further topic"),
	"queue.revision":        ofTheCluster,
	"queue.subscriptions":   ofTheCluster,
	"queue.dropped":         ofTheCluster,
	"queue.deleted":         ofTheCluster,
	"queue.synced":          ofTheCluster,

	"queue.noOrderingIsChosen": leftOut("the ordering of every copy counts as chosen"),

	"queue.sqs.attributes": carried,
	"queue.sqs.tags":       carried,
	"queue.sqs.created":    carried,
	"queue.sqs.modified":   carried,
	"queue.sqs.ownedTopic": leftOut("becomes the id of the topic's copy"),

	"schedule.name":             carried,
	"schedule.topic":            carried,
	"schedule.key":              carried,
	"schedule.value":            carried,
	"schedule.headers":          carried,
	"schedule.every":            carried,
	"schedule.cron":             carried,
	"schedule.timeZone":         carried,
	"schedule.paused":           carried,
	"schedule.creator":          carried,
	"schedule.next":             carried,
	"schedule.last":             carried,
	"schedule.earlier":          carried,
	"schedule.skipped":          carried,
	"schedule.skipIfUnfinished": carried,
	"schedule.writing":          leftOut("the cluster that fired the tick writes it"),
}

// objects are the types whose fields the table lists.
var objects = map[string]reflect.Type{
	"topic":        reflect.TypeFor[topology.Topic](),
	"topic.config": reflect.TypeFor[topology.TopicConfig](),
	"queue":        reflect.TypeFor[catalog.Definition](),
	"queue.sqs":    reflect.TypeFor[topology.SQSDefinition](),
	"schedule":     reflect.TypeFor[core.Schedule](),
}

func TestEveryFieldIsCarriedOrLeftOut(t *testing.T) {
	unused := maps.Clone(fields)
	for object, structure := range objects {
		for _, field := range reflect.VisibleFields(structure) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			path := object + "." + name
			if field.Anonymous || objects[path] != nil {
				continue
			}
			_, isListed := fields[path]
			if !isListed {
				t.Errorf("the table lacks %s (%s); decide whether restores and links carry it", path, field.Name)
			}
			delete(unused, path)
		}
	}
	if len(unused) > 0 {
		t.Errorf("these fields do not exist: %v", slices.Sorted(maps.Keys(unused)))
	}
}

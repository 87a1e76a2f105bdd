//go:build integration

package twins

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/skeinmq/skein/internal/data"
)

// This file has everything that may differ between twins. A fault does not belong here: fix it.

// allowed lists the fields that may differ. A pattern matches the whole key of a fact without its
// brackets, and * matches any text.
var allowed = []struct {
	reason string
	after  []string // the steps that excuse it; nil means always
	fields *regexp.Regexp
}{
	{"is random", nil, anyOf("*/v1/tokens *.id", "*/v1/tokens .secret", "*.producerId")},
	{"says where a partition is served", nil, anyOf("*.generation", "*.leader", "*.token", "*.layout", "*.coordinator", "*.broker", "*.module.servers")},
	{"describes a broker, and not what it stores", nil, anyOf(
		"metric go_*", "metric process_*", "metric skein_*_connections", "metric skein_pool_used", "metric skein_disk_*_bytes",
		"metric skein_localdb_*", "metric skein_logs", "metric skein_log_open_files", "metric skein_log_tail_cache_bytes",
		"metric skein_scrub_*", "metric skein_produce_idempotency_keys", "metric skein_produce_producers", "metric skein_lag_windows",
		"metric skein_lag_ends_timestamp_seconds", "metric skein_compaction_pending_logs", "metric skein_consume_answers_in_flight_bytes",
		"metric skein_http_requests_running", "metric skein_topic_stored_bytes",
	)},
	{"describes the cluster's brokers", []string{threeBrokers, scale}, anyOf(
		"metric skein_cluster_brokers", "metric skein_peer_*", "metric skein_clock_offset_seconds", "metric skein_broker_impaired",
		"metric skein_ownership_ranges", "metric skein_replication_ranges", "metric skein_consume_groups", "metric skein_consume_members",
	)},
	{"describes the object store or the link", []string{withStore, useStandby}, anyOf(
		"metric skein_archive_*", "metric skein_backup_*", "metric skein_object_store_*", "metric skein_link_*",
	)},
	{"counts the neighbor", []string{busyNeighbor}, anyOf(
		"metric skein_topics", "metric skein_consume_groups", "metric skein_consume_members", "metric skein_group_retries",
	)},
	{"counts deleted topics", []string{createTwice}, anyOf("metric skein_topic_tombstones")},
	{"is the history of a topic's size", []string{createSmaller, restoreBackup, useStandby}, anyOf("*.initialPartitions", "*.growths*", "*.keyOrder.*")},
	{"is null for a partition that was added after its group stopped", []string{createSmaller}, anyOf("GET /v1/groups/* .partitions.updated")},
	{"is the time of the last request that set it", []string{setSameValues}, anyOf("* /v1/topics* *.updated")},
	{"includes the headers and the compression of batches", []string{otherBatchSize, otherFraming}, sizes},
	{"describes the largest partition, and sizes may differ or tie", []string{otherBatchSize, otherFraming, threeBrokers, scale}, anyOf(
		"*/retention .queues.job", "*/retention .queues.state", "*/retention .queues.due",
	)},
	{"includes transaction markers, which a restore leaves out", []string{restoreBackup}, backlogSizes},
	{"depends on when segments were rolled and removed", nil, anyOf("*.logs.segments", "*.logs.bytes")},
	{"includes the emptied batches that compaction happens to keep", []string{compactOnce}, sizes},
	{"is the age of such a batch", []string{compactOnce}, anyOf("*.logs.oldest", "*.seconds", "metric skein_lag_seconds")},
	{"can be omitted by a poll that several brokers serve; the lag has the loss", []string{threeBrokers, scale}, anyOf("skipped *")},
	{"depends on the order of dead letters", nil, anyOf("*.letter.offset")},
	{"depends on how far a queue has read ahead", nil, anyOf("*.successors", "*.lastReceive", "*.partitions*.keyStart", "*.partitions*.next")},
	{"is the run time of a job, which faults lengthen and a restore forgets", nil, anyOf("*.longestRunSeconds")},
	{"depends on which of the jobs that one operation leases came first", nil, anyOf("*.oldestLease.offset")},
	{"is a sample that the lag monitor has happened to take", nil, anyOf(
		"*/lag *.window.*", "*.complete", "GET /v3/* .topics.*.offsets.*", "GET /v3/* .status.*.start.*",
		"GET /v3/* *.end.lag", "GET /v3/* *.end.timestamp", "GET /v3/* *.end.observedAt",
		"*.desiredConsumers", "metric skein_lag_desired_consumers",
	)},
	{"repeats the cause of one partition, and ties are broken by time", nil, anyOf("GET /v1/groups/*/lag .cause", "GET /v3/* .status.maxlag.*")},
	{"is only in a broker's memory", leaderChanges, anyOf(
		"*.members.registered", "GET /v1/groups/* .epoch", "*/workers *", "*.lastUsed", "*.produceWarning.*",
		"*.recentDeadLetters", "metric skein_lag_recent_dead_letters",
	)},
	{"says when and how an object came to this cluster", moves, anyOf(
		"*.import.*", "*.importEnds", "*.created", "*.updated", "*.modified", "SQS attributes *Timestamp", "metric skein_topic_tombstones",
	)},
	{"is not copied, as the manual says", moves, anyOf("GET /v1/transactions*", "GET /v1/topics* *.creator", "*.protocolType", "Kafka group*")},
	{"keeps the retention in effect, which is compared", []string{shorterTarget}, anyOf("* /v1/topics* *.config.retentionMs")},
	{"is written out by the link", []string{useStandby}, anyOf("GET /v1/topics* *.config.*", "*.logs.oldest", "*.logs.newest")},
	{"depends on the batches that the link writes", []string{useStandby}, sizes},
	{"includes the margin of one offset that a failover leaves", []string{useStandby}, anyOf(
		"*.margins", "*/lag .partitions.retention", "metric skein_lag_retention_ratio",
	)},
}

// sizes are measurements of stored records. No setting is among them.
var sizes = anyOf(
	"*/lag *.bytes", "*.heldBytes", "*.deadBytes", "*.largestPartitionBytes", "metric skein_lag_bytes", "metric skein_topic_held_bytes",
	"metric skein_topic_held_limit_ratio",
)

var moves = []string{restoreBackup, useStandby}

var leaderChanges = []string{restartOne, restartAll, failOver, replaceDisk, scale, restoreBackup, useStandby}

// ages are numbers of seconds that may differ as much as times do.
var ages = anyOf("*.seconds", "*Seconds", "metric *_seconds")

// seriesOfFullWindows are absent until the monitor has ten samples of a partition, as in Burrow.
var seriesOfFullWindows = anyOf("metric burrow_kafka_consumer_current_offset", "metric burrow_kafka_topic_partition_status")

var timesOfLoss = anyOf("*.lostAt", "metric *_last_loss_timestamp_seconds")

// timesOfDeadLetters can be those of a retention pass, which dead-letters the retries that it deletes.
var timesOfDeadLetters = anyOf("GET /v1/topics/dlq.* .logs.oldest", "GET /v1/topics/dlq.* .logs.newest")

var sharesOfRetention = anyOf("*.retentionUsed", "metric *_retention_used_ratio")

var unobservedRoutes = anyOf(
	// These describe the brokers, which the changes change.
	"/v1/cluster", "/v1/brokers*", "/v1/generations", "/v1/links", "/status", "/debug/pprof*",
	// These show what a queue happens to have in memory.
	"/v1/queues/{queue}/records", "/v1/queues/{queue}/activity",
	// These read the same index as those of queues. The records of the dead-letter topics are compared.
	"/v1/groups/{group}/dead-letters*",
	// This describes the history of a cluster, which a move to a restore or a standby leaves behind.
	"/v1/restore/accounts",
	// These are constant.
	"/v1/openapi.yaml", "/v1/topic/{topic}/messages",
	// These show the same data as an observed route.
	"/ui*", "/registry*", "/v1/topic/{topic}/stream", "/v1/standby/*",
)

// hasFixedOrder reports whether the program decides the order of a topic's records. Dead letters and
// results are written in the order in which the partitions happen to be served.
func hasFixedOrder(topic string) bool {
	return !strings.HasPrefix(topic, "dlq.") && topic != resultsTopic
}

var (
	randomIDs     = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	jobTimestamps = regexp.MustCompile(`(:\d+:\d+):\d{13}`)
	letterIDs     = regexp.MustCompile(`"skein-dlq-(timestamp|sent-back|topic-id)","[^"]*"`)
	leaderNames   = regexp.MustCompile(`: reported by the range leader, broker \d+`)
	durations     = regexp.MustCompile(`\b(\d+h)?(\d+m)?[\d.]+m?s\b`)
)

// withoutIDs removes the random parts of ids, and the broker that a forwarded error names.
func withoutIDs(text string) string {
	if strings.Contains(text, "range leader") {
		text = leaderNames.ReplaceAllString(text, "")
	}
	if strings.Count(text, "-") >= 4 {
		text = randomIDs.ReplaceAllString(text, "UUID")
	}
	if strings.Count(text, ":") >= 3 {
		text = jobTimestamps.ReplaceAllString(text, "$1")
	}
	return text
}

var hungJobs = regexp.MustCompile(`:\d+ has been running`)

// withoutTiming removes the durations from a cause, and which job of a partition was leased first.
func withoutTiming(cause string) string {
	cause = hungJobs.ReplaceAllString(cause, " has been running")
	return durations.ReplaceAllString(cause, "")
}

func withoutLetterIDs(text string) string { return letterIDs.ReplaceAllString(text, `"$1"`) }

// mayDiffer reports whether a fact may have the values a and b. An absent fact is empty.
func (c comparison) mayDiffer(key, field, a, b string) bool {
	if strings.Contains(key, neighbor) || c.areCloseInTime(field, a, b) || isKnownFault(field, a, b) {
		return true
	}
	if c.isForgotten(key) || c.differsByDeadJobs(key, field) || c.differsByMarkers(key) || c.isUndercount(field, a, b) {
		return true
	}
	if c.differsByMargin(key, field, a, b) || c.differsByMemoryOfLoss(key, field) || c.isCopiedDefault(key, a, b) {
		return true
	}
	if c.isOmittedOffset(key, a, b) || c.isAgeOfAGap(key, field) || c.isLossOfAGap(key, field, a, b) {
		return true
	}
	if c.isLagOfAnAddedPartition(key, field) || c.isLossFoundAgain(key, field, a, b) || c.differsByPassedGap(key, field, a, b) {
		return true
	}
	if c.differsByUnreadRecords(key, field, a, b) || c.isTimeOfAnOmittedRecord(key, a, b) || c.isSizeWithoutMarkers(field, a, b) {
		return true
	}
	if c.isSizeWithMarkers(key, field, a, b) || c.differsByWaits(key, field, a, b) || c.isOldEndOfAnEmptyLog(key) {
		return true
	}
	if c.isShareSinceAMove(field, a, b) {
		return true
	}
	if seriesOfFullWindows.MatchString(field) && (a == "" || b == "") {
		return true
	}
	for _, rule := range allowed {
		applies := rule.after == nil || c.hasHad(rule.after)
		if applies && rule.fields.MatchString(field) {
			return true
		}
	}
	return false
}

func (c comparison) hasHad(steps []string) bool {
	return slices.ContainsFunc(steps, func(name string) bool { return c.history[name] })
}

var jobDetail = regexp.MustCompile(`^(.*/jobs.*)\.(startedAt|endedAt|worker|deliveries|reason|failure\.\w+)$`)

// isForgotten reports whether a fact describes a delivery that is over. The manual promises those
// only until the partition's leader changes.
func (c comparison) isForgotten(key string) bool {
	match := jobDetail.FindStringSubmatch(key)
	if match == nil || !c.hasHad(leaderChanges) {
		return false
	}
	job, detail := match[1], match[2]
	switch c.plain[job+".state"] {
	case "leased":
		return detail == "endedAt"
	case "ready", "waiting", "blocked":
		return detail == "startedAt" || detail == "endedAt" || detail == "worker"
	}
	return true
}

var (
	queueEnd        = regexp.MustCompile(`/queue-\d.*\.partitions\[(\S+ \d+)]\.(end|queue\.end|logEnd)$`)
	retentionField  = regexp.MustCompile(`/(queue-\d)/lag \.partitions\[(\S+ \d+)]\.retention$`)
	retentionSeries = regexp.MustCompile(`^metric skein_lag_retention_ratio.*"(queue-\d)",partition="(\d+)",topic="(\S+)"]$`)
)

// differsByMarkers reports whether a fact is a queue's end, or a share that is computed from it, and no
// record lies between the twins' ends. An end includes the markers and aborted records that the queue
// happens to have read.
func (c comparison) differsByMarkers(key string) bool {
	key = retentionField.ReplaceAllString(key, "/$1/lag .partitions[$2].logEnd")
	key = retentionSeries.ReplaceAllString(key, "GET /v1/groups/$1/lag .partitions[$3 $2].logEnd")
	match := queueEnd.FindStringSubmatch(key)
	if match == nil || c.plain[key] == c.changed[key] {
		return false
	}
	partition := match[1]
	var first, second, stable int
	numbers := c.plain[key] + " " + c.changed[key] + " " + c.plain["end of fetch ["+partition+"]"]
	if _, err := fmt.Sscan(numbers, &first, &second, &stable); err != nil {
		return false
	}
	for offset := min(first, second); offset < max(first, second); offset++ {
		if c.isRecord(partition, offset) || offset >= stable {
			return false
		}
	}
	return true
}

var backlogSizes = anyOf("*/lag *.bytes", "metric skein_lag_bytes")

// isSizeWithMarkers reports whether a fact is the size of a queue's backlog, which is estimated from ends
// that differ by markers. The estimates differ by no more than the size of those logs.
func (c comparison) isSizeWithMarkers(key, field, a, b string) bool {
	if !backlogSizes.MatchString(field) {
		return false
	}
	partitions := "GET /v1/groups/" + queueNames.FindString(key) + "/lag .partitions" + partitionOf(key)
	stored := 0
	for other := range c.plain {
		if strings.HasPrefix(other, partitions) && strings.HasSuffix(other, ".logEnd") && c.differsByMarkers(other) {
			topic, partition := splitPartition(partitionOf(other))
			stored += parse(c.plain["GET /v1/topics/"+topic+" .logs["+partition+"].bytes"]).number()
		}
	}
	return differsByAtMost(float64(stored), a, b)
}

// isSizeWithoutMarkers reports whether a restore has reduced a size, but not to nothing. It leaves out
// markers and aborted records.
func (c comparison) isSizeWithoutMarkers(field, plain, changed string) bool {
	before, _ := strconv.ParseFloat(plain, 64)
	after, _ := strconv.ParseFloat(changed, 64)
	return c.history[restoreBackup] && sizes.MatchString(field) && 0 < after && after < before
}

// isShareSinceAMove reports whether a move has lowered the share of its retention that a record has used.
// The manual says that the age of a copy counts from its creation.
func (c comparison) isShareSinceAMove(field, plain, changed string) bool {
	before, _ := strconv.ParseFloat(plain, 64)
	after, _ := strconv.ParseFloat(changed, 64)
	return c.hasHad(moves) && sharesOfRetention.MatchString(field) && after < before
}

// splitPartition splits an item such as "[orders 1]".
func splitPartition(item string) (topic, partition string) {
	topic, partition, _ = strings.Cut(strings.Trim(item, "[]"), " ")
	return topic, partition
}

var (
	readerNames     = regexp.MustCompile(`(queue|group)-\d`)
	statusesOrCause = anyOf("*.status", "*.cause", "metric *_status")
	listedIfNotOK   = anyOf("GET /v3/*/status .status.partitions.*")
)

// differsByWaits reports whether a fact says what a partition waits for at a boundary of key order, or is a
// verdict whose cause is such a wait. Waits may differ only where the positions that they are computed from may.
func (c comparison) differsByWaits(key, field, a, b string) bool {
	name := readerNames.FindString(key)
	if strings.Contains(field, ".waitsFor") {
		return c.mayWaitOtherwise(name, partitionOf(key))
	}
	isListedOnce := listedIfNotOK.MatchString(field) && (a == "" || b == "")
	if !isListedOnce && !statusesOrCause.MatchString(field) {
		return false
	}
	lag := "GET /v1/groups/" + name + "/lag .partitions"
	var hasOtherWait, isCausedByWait bool
	for _, twin := range []facts{c.plain, c.changed} {
		for other, text := range twin {
			if !strings.HasPrefix(other, lag) || c.plain[other] == c.changed[other] {
				continue
			}
			if strings.Contains(other, ".waitsFor") && c.mayWaitOtherwise(name, partitionOf(other)) {
				hasOtherWait = true
			}
			if strings.HasPrefix(other, lag+partitionOf(key)) && strings.Contains(text, "waits for") {
				isCausedByWait = true
			}
		}
	}
	return hasOtherWait && isCausedByWait
}

// mayWaitOtherwise reports whether a queue had examined more of a partition in one twin when it was paused, or
// a group's offsets in its topic lie on different sides of a gap. Waits are computed from those positions.
func (c comparison) mayWaitOtherwise(name, item string) bool {
	if httpGroupNames.MatchString(name) {
		topic, _ := splitPartition(item)
		return c.history[compactOnce] && c.gapsBetweenOffsets("GET /v1/groups/"+name+" .partitions["+topic+" ") > 0
	}
	queue := "GET /v1/queues/" + name
	next := queue + " .partitions" + item + ".next"
	return c.plain[queue+" .paused"] == "true" && c.plain[next] != c.changed[next]
}

var (
	queueStarts     = anyOf("GET /v1/queues/* .partitions.start", "*.partitions.queue.start", "*.partitions.committed")
	retentionRatios = anyOf("*/lag .partitions.retention", "metric skein_lag_retention_ratio")
)

// differsByUnreadRecords reports whether a fact is the start of a paused queue, or a share that is computed
// from it, and no job lies between the twins' starts. A paused queue stays before the records that were
// purged or that its filter rejects, unless it has happened to read them.
func (c comparison) differsByUnreadRecords(key, field, a, b string) bool {
	queue := "GET /v1/queues/" + queueNames.FindString(key)
	if c.plain[queue+" .paused"] != "true" {
		return false
	}
	item := partitionOf(key)
	start := queue + " .partitions" + item + ".start"
	isStart := queueStarts.MatchString(field) && a == c.plain[start] && b == c.changed[start]
	isShare := retentionRatios.MatchString(field) && differsByAtMost(1, a, b)
	if !isStart && !isShare {
		return false
	}
	topic, partition := splitPartition(item)
	var first, second, end int
	text := fmt.Sprintln(c.plain[start], c.changed[start], c.plain["end of fetch "+item])
	if _, err := fmt.Sscan(text, &first, &second, &end); err != nil || max(first, second) > end {
		return false
	}
	for offset := min(first, second); offset < max(first, second); offset++ {
		job := queue + "/jobs?limit=1000 .jobs" + fmt.Sprintf("[%s:%s:%d %[1]s %[2]s %[3]d].id", topic, partition, offset)
		if c.plain[job] != "" || c.changed[job] != "" {
			return false
		}
	}
	return first != second
}

var logOffset = regexp.MustCompile(`^(GET /v1/topics/\S+ \.logs\[\d+])\.(start|end|highWatermark)$`)

// isOldEndOfAnEmptyLog reports whether a fact is an offset of a log that is empty in both twins, and ends
// earlier in the changed one. A follower that has missed only deleted records keeps its end until the next write.
func (c comparison) isOldEndOfAnEmptyLog(key string) bool {
	match := logOffset.FindStringSubmatch(key)
	if match == nil || !c.history[failOver] {
		return false
	}
	log := match[1]
	for _, twin := range []facts{c.plain, c.changed} {
		end := twin[log+".end"]
		if end == "" || twin[log+".start"] != end || twin[log+".highWatermark"] != end {
			return false
		}
	}
	return parse(c.changed[key]).number() < parse(c.plain[key]).number()
}

var oldestRecord = regexp.MustCompile(`^(GET /v1/topics/(\S+) \.logs\[(\d+)])\.oldest$`)

// isTimeOfAnOmittedRecord reports whether a fact is the time of a log's oldest record, and is later because
// that record is aborted or a marker. A backup has neither (A1).
func (c comparison) isTimeOfAnOmittedRecord(key, plain, changed string) bool {
	match := oldestRecord.FindStringSubmatch(key)
	if match == nil || !c.history[restoreBackup] {
		return false
	}
	log, topic, partition := match[1], match[2], match[3]
	start := parse(c.plain[log+".start"]).number()
	return hasFixedOrder(topic) && !c.isRecord(topic+" "+partition, start) && isLater(changed, plain)
}

// isLater reports whether two facts are times, and the first is after the second.
func isLater(a, b string) bool {
	first, isTime := seconds("", a)
	second, isAlsoTime := seconds("", b)
	return isTime && isAlsoTime && first > second
}

var (
	offsetFields = anyOf(
		"*.start", "*.end", "*.highWatermark", "*.stableOffset", "*.next", "*.logStart", "*.logEnd", "*.committed",
		"*.end.offset", "*.offsets", "end of fetch*", "Kafka offset*", "metric burrow_*_offset",
	)
	jobLookups      = anyOf("*/jobs/* HTTP-status")
	partitionItem   = regexp.MustCompile(`\[(\S+ \d+)]`)
	partitionLabels = regexp.MustCompile(`.*partition="(\d+)",topic="(\S+)"]$`)
)

// differsByMargin reports whether a fact is an offset that has passed the margin of a failover, and no
// record. A job's id is gone if it names an offset in the margin, and unknown in the plain twin.
func (c comparison) differsByMargin(key, field, plain, changed string) bool {
	if !c.history[useStandby] {
		return false
	}
	if jobLookups.MatchString(field) {
		return plain == "" && firstWord(changed) == "410"
	}
	var before, after int
	_, err := fmt.Sscan(firstWord(plain)+" "+firstWord(changed), &before, &after)
	if err != nil || after != before+margin || !offsetFields.MatchString(field) {
		return false
	}
	item := partitionItem.FindStringSubmatch(partitionLabels.ReplaceAllString(key, "[$2 $1]"))
	return item == nil || !c.isRecord(item[1], before)
}

// isCopiedDefault reports whether a link has copied a default as the Kafka protocol reports it. The limit
// on size includes the 12 bytes before a batch, and two replicas are a majority.
func (c comparison) isCopiedDefault(key, plain, changed string) bool {
	topic, setting, _ := strings.Cut(key, ".effectiveConfig.")
	isSize := setting == "maxRecordBytes" && plain == "1048576" && changed == "1048588"
	isKafkaSize := setting == "kafka.max.message.bytes" && plain == "" && changed == c.changed[topic+".effectiveConfig.maxRecordBytes"]
	isMajority := setting == "kafka.min.insync.replicas" && plain == "" && changed == "2"
	isUnset := setting == "retainUnsettled" && plain == "false" && changed == ""
	return c.history[useStandby] && (isSize || isKafkaSize || isMajority || isUnset)
}

func firstWord(text string) string {
	word, _, _ := strings.Cut(text, " ")
	return word
}

// isRecord reports whether a partition, such as "orders 1", has a committed record at an offset.
func (c comparison) isRecord(partition string, offset int) bool {
	_, isFetched := c.plain[fmt.Sprintf("fetched [%s:%d]", partition, offset)]
	return isFetched
}

// isOmittedOffset reports whether a fact is the time of a group's offset 0, which only one twin has stored.
// A missing offset means the same. If a leader ends just after a partition was added, a later poll stores it.
func (c comparison) isOmittedOffset(key, plain, changed string) bool {
	partition, isTime := strings.CutSuffix(key, ".updated")
	if !isTime || c.plain[partition+".committed"] != "0" {
		return false
	}
	isStoredLater := c.history[growTopic] && c.hasHad(leaderChanges) && isLater(changed, plain)
	return plain == "" || changed == "" || isStoredLater
}

var backlogAges = anyOf("*/lag *.seconds", "*/lag *.method", "metric skein_lag_seconds")

// isAgeOfAGap reports whether a fact is the age of a group's backlog that begins with aborted records, or
// says how it was found. A copy lacks those records and their time, as the manual says.
func (c comparison) isAgeOfAGap(key, field string) bool {
	group := groupNames.FindString(key)
	if name := queueNames.FindString(key); c.plain["GET /v1/queues/"+name+" .name"] == "" {
		group = cmp.Or(group, name) // a seek of a deleted queue creates a group
	}
	if group == "" || !backlogAges.MatchString(field) || !c.hasHad(moves) {
		return false
	}
	own := partitionItem.FindString(key) // empty for the age of the whole group
	for other, offset := range c.plain {
		partition, isOffset := strings.CutSuffix(other, ".committed")
		if !isOffset || !strings.HasPrefix(other, "GET /v1/groups/"+group+" .partitions"+own) {
			continue
		}
		hasLag := parse(c.plain[partition+".lag"]).number() > 0
		if hasLag && !c.isRecord(partitionItem.FindStringSubmatch(other)[1], parse(offset).number()) {
			return true
		}
	}
	return false
}

var (
	lagOfKafkaGroup = anyOf("*"+kafkaGroup+"*lag*", "*"+kafkaGroup+"/status *", "metric *"+kafkaGroup+"*")
	burrowPartition = regexp.MustCompile(`.*\.topics\.(\w+)\[(\d+)].*`)
)

// isLagOfAnAddedPartition reports whether a fact includes the lag of a partition that was added after the
// Kafka group had stopped. A copy lacks the group's type, so it counts none there, as the manual says.
func (c comparison) isLagOfAnAddedPartition(key, field string) bool {
	const group = "GET /v1/groups/" + kafkaGroup + " "
	lacksType := c.hasHad(moves) && c.changed[group+".protocolType"] == ""
	isAboutLag := lagOfKafkaGroup.MatchString(key) || field == "metric burrow_kafka_topic_partition_offset"
	if !lacksType || !isAboutLag || !c.history[growTopic] {
		return false
	}
	own := partitionOf(key)
	for other, lag := range c.plain {
		partition, isLag := strings.CutSuffix(other, ".lag")
		if !isLag || !strings.HasPrefix(other, group+".partitions"+own) {
			continue
		}
		if c.plain[partition+".committed"] == "" && lag != "0" && c.changed[other] == "0" {
			return true
		}
	}
	return false
}

// partitionOf returns the partition that a fact describes, such as "[orders 1]". It is empty for a total.
func partitionOf(key string) string {
	key = partitionLabels.ReplaceAllString(key, "[$2 $1]")
	key = burrowPartition.ReplaceAllString(key, "[$1 $2]")
	return partitionItem.FindString(key)
}

var (
	httpGroupNames = regexp.MustCompile(`group-\d`)
	decimals       = regexp.MustCompile(`\d+(\.\d+)?`)
	offsetsAndLags = anyOf(
		"*.committed", "*.end.offset", "*.lag", "*.current-lag", "*.current_lag", "*.totallag", "*/lag *.retention", "*/lag *.cause",
		"metric burrow_kafka_consumer_current_offset", "metric burrow_kafka_consumer_*lag*",
		"metric skein_lag_records", "metric skein_lag_retention_ratio",
	)
)

const roundingError = 1e-9

// differsByPassedGap reports whether a fact is computed from a group's committed offsets, and differs by no
// more than the gaps between the twins' offsets. The manual says that an offset can stop on either side of a
// gap. At a boundary of key order, the side depends on the emptied batches that compaction happens to keep.
func (c comparison) differsByPassedGap(key, field, a, b string) bool {
	group := httpGroupNames.FindString(key)
	if group == "" || !offsetsAndLags.MatchString(field) || !c.history[compactOnce] {
		return false
	}
	partitions := "GET /v1/groups/" + group + " .partitions" + partitionOf(key)
	limit := float64(c.gapsBetweenOffsets(partitions))
	if strings.Contains(field, "retention") { // a share of the partition's offsets
		stored := parse(c.plain[partitions+".end"]).number() - parse(c.plain[partitions+".start"]).number()
		limit = limit/float64(max(1, stored)) + roundingError
	}
	return differsByAtMost(limit, durations.ReplaceAllString(a, ""), durations.ReplaceAllString(b, ""))
}

// gapsBetweenOffsets adds up gapBetweenOffsets for the partitions whose facts have a prefix.
func (c comparison) gapsBetweenOffsets(prefix string) (gaps int) {
	for key := range c.plain {
		item, isOffset := strings.CutSuffix(key, ".committed")
		if isOffset && strings.HasPrefix(item, prefix) {
			gaps += c.gapBetweenOffsets(item)
		}
	}
	return gaps
}

// gapBetweenOffsets returns the distance between the twins' committed offsets in a group's partition. It
// returns 0 if a record lies between them.
func (c comparison) gapBetweenOffsets(item string) int {
	var first, second, start, end int
	text := fmt.Sprintln(c.plain[item+".committed"], c.changed[item+".committed"], c.plain[item+".start"], c.plain[item+".end"])
	if _, err := fmt.Sscan(text, &first, &second, &start, &end); err != nil {
		return 0
	}
	partition := partitionItem.FindStringSubmatch(item)[1]
	from := min(first, second)
	to := max(first, second)
	deleted := min(to, start) - from
	if to > end || deleted > c.gaps[partition] {
		return 0
	}
	for offset := from; offset < to; offset++ {
		if c.isRecord(partition, offset) {
			return 0
		}
	}
	return to - from
}

// differsByAtMost reports whether two texts differ only in their numbers, and each by no more than limit.
func differsByAtMost(limit float64, a, b string) bool {
	if decimals.ReplaceAllString(a, "0") != decimals.ReplaceAllString(b, "0") {
		return false
	}
	others := decimals.FindAllString(b, -1)
	for i, number := range decimals.FindAllString(a, -1) {
		first, _ := strconv.ParseFloat(number, 64)
		second, _ := strconv.ParseFloat(others[i], 64)
		if math.Abs(first-second) > limit {
			return false
		}
	}
	return true
}

// isUndercount reports whether a new leader lacks some of a queue's count of resolved dead letters.
// The API says that it can be too low.
func (c comparison) isUndercount(field, plain, changed string) bool {
	isLower := parse(changed).number() < parse(plain).number()
	return strings.HasSuffix(field, ".resolved") && isLower && c.hasHad(leaderChanges)
}

var (
	queueNames = regexp.MustCompile(`queue-\d`)
	verdicts   = anyOf("*.status", "*.cause", "metric *_status", "GET /v3/*/status *")
)

// hasAwaitedJob reports whether a queue is flagged because a partition waits for a job in another.
func (w *twin) hasAwaitedJob() bool {
	for _, name := range w.get("/v1/queues").get("queues").each("name") {
		for _, cause := range w.get("/v1/groups/" + name + "/lag").get("partitions").each("cause") {
			if strings.Contains(cause, "has been the first unfinished one") {
				return true
			}
		}
	}
	return false
}

// differsByDeadJobs reports whether a fact is a verdict on a queue, and the twins differ only in the
// dead jobs that it counts. The manual says that a restart, a failover or scaling can end their count, and
// that it may or may not include the jobs that died around the last success.
func (c comparison) differsByDeadJobs(key, field string) bool {
	queue := queueNames.FindString(key)
	lag := "GET /v1/groups/" + queue + "/lag "
	hasDeadJobs := parse(c.plain[lag+".queue.dead"]).number() > 0
	if !hasDeadJobs || !verdicts.MatchString(field) {
		return false
	}
	isAmbiguous := c.history[mixedOutcomes(queue)]
	mayHaveEnded := isAmbiguous || c.hasHad(leaderChanges)
	differs := false
	for status := range c.plain {
		subject, isStatus := strings.CutSuffix(status, ".status") // the queue, or one of its partitions
		if !isStatus || !strings.HasPrefix(subject, lag) {
			continue
		}
		cause := subject + ".cause"
		hasSameCause := subject == lag || c.areCloseInTime(cause, c.plain[cause], c.changed[cause])
		if c.plain[status] == c.changed[status] && hasSameCause {
			continue
		}
		hasEnded := mayHaveEnded && countsMoreDeadJobs(c.plain, c.changed, lag, subject)
		hasAppeared := isAmbiguous && countsMoreDeadJobs(c.changed, c.plain, lag, subject)
		if !hasEnded && !hasAppeared {
			return false
		}
		differs = true
	}
	return differs
}

// stallFailures is the number of failures from which a queue without a success is stalled.
const stallFailures = 5

var causeOfStall = regexp.MustCompile(`(\d+) records have failed, and none has succeeded`)

// failuresInStall returns the number of failures that the cause of a stall names, or 0.
func failuresInStall(cause string) int {
	match := causeOfStall.FindStringSubmatch(cause)
	if match == nil {
		return 0
	}
	return parse(match[1]).number()
}

// countsMoreDeadJobs reports whether one twin's verdict is about failures, and the other's follows from
// leaving out some of the dead jobs. Jobs that are being retried count in both.
func countsMoreDeadJobs(one, other facts, lag, subject string) bool {
	isMild := other[subject+".status"] == "OK" || other[subject+".status"] == "WARN"
	if one[subject+".status"] == "WARN" {
		return isMild && strings.Contains(one[subject+".cause"], "more records fail than succeed")
	}
	counted := failuresInStall(one[subject+".cause"])
	withoutDead := counted - parse(one[lag+".queue.dead"]).number()
	if isMild {
		return counted > 0 && withoutDead < stallFailures
	}
	remaining := failuresInStall(other[subject+".cause"])
	return max(withoutDead, stallFailures) <= remaining && remaining < counted
}

var (
	groupNames = regexp.MustCompile(`group-\d|` + kafkaGroup)
	losses     = anyOf("*.lost", "metric skein_lag_lost_records")
)

// differsByMemoryOfLoss reports whether a fact is the warning of a group whose loss only one twin remembers.
// The manual says that removing several brokers at once can end it, and that a broker that has missed the
// group's deletion can bring it back.
func (c comparison) differsByMemoryOfLoss(key, field string) bool {
	group := groupNames.FindString(key)
	isWarning := verdicts.MatchString(field) || losses.MatchString(field) || timesOfLoss.MatchString(field)
	if group == "" || !isWarning {
		return false
	}
	isForgotten := c.history[removedSeveral] && hasHigherLoss(c.plain, c.changed, group)
	isRestored := c.history[missedDeletion(group)] && hasHigherLoss(c.changed, c.plain, group)
	return isForgotten || isRestored
}

// isLossFoundAgain reports whether a fact is the time of a loss that is later in the changed twin. The manual
// says that removing several brokers at once can start the warning anew, unless the group has moved on.
func (c comparison) isLossFoundAgain(key, field, plain, changed string) bool {
	mayFindAgain := c.history[behindAtRemoval(groupNames.FindString(key))]
	return mayFindAgain && timesOfLoss.MatchString(field) && isLater(changed, plain)
}

// hasHigherLoss reports whether one twin counts more lost records than the other, for a group or a partition of it.
func hasHigherLoss(one, other facts, group string) bool {
	for key, lost := range one {
		isLoss := strings.Contains(key, group) && losses.MatchString(itemNames.ReplaceAllString(key, ""))
		if isLoss && parse(other[key]).number() < parse(lost).number() {
			return true
		}
	}
	return false
}

var lostRecords = regexp.MustCompile(`retention deleted (\d+) records?`)

// isLossOfAGap reports whether a fact is a group's loss that differs by no more than the deleted markers and
// aborted records. The manual says that those count unless a sample has seen the group wait before them.
func (c comparison) isLossOfAGap(key, field, a, b string) bool {
	if strings.HasSuffix(field, ".cause") {
		first, second := lostRecords.FindStringSubmatch(a), lostRecords.FindStringSubmatch(b)
		if first == nil || second == nil || !c.areCloseInTime(field, strings.Replace(a, first[0], second[0], 1), b) {
			return false
		}
		a, b = first[1], second[1]
	} else if !losses.MatchString(field) {
		return false
	}
	own := partitionItem.FindStringSubmatch(partitionLabels.ReplaceAllString(key, "[$2 $1]")) // nil for a total
	gaps := 0
	for partition, n := range c.gaps {
		if own == nil || own[1] == partition {
			gaps += n
		}
	}
	difference := parse(a).number() - parse(b).number()
	return groupNames.MatchString(key) && gaps > 0 && max(difference, -difference) <= gaps
}

var jobStates = anyOf("*.state", "*.runs.states.*")

// isKnownFault matches a wrong result whose correction takes more state. Until a queue has read up to
// a job, it shows the job as ready or waiting even if its key blocks it.
func isKnownFault(field, a, b string) bool {
	states := []string{a, b}
	isUnread := slices.Contains(states, "ready") || slices.Contains(states, "waiting")
	return jobStates.MatchString(field) && isUnread && slices.Contains(states, "blocked")
}

// areCloseInTime allows for the time that an operation takes, and for the moments of samples.
func (c comparison) areCloseInTime(field, a, b string) bool {
	if strings.HasSuffix(field, ".cause") {
		return withoutTiming(a) == withoutTiming(b)
	}
	if sharesOfRetention.MatchString(field) { // they are rounded to 0.001, which is ten minutes
		first, _ := strconv.ParseFloat(a, 64)
		second, _ := strconv.ParseFloat(b, 64)
		return math.Abs(first-second) < 0.0015
	}
	first, isTime := seconds(field, a)
	second, isAlsoTime := seconds(field, b)
	areTicks := strings.HasSuffix(field, ".headers"+scheduledAt) && first == math.Trunc(first) && second == math.Trunc(second)
	if areTicks { // only a manual run has the time of its request
		return false
	}
	tolerance := c.tolerance
	isTimeOfExpiry := c.history[expire] && timesOfDeadLetters.MatchString(field)
	if isTimeOfExpiry || timesOfLoss.MatchString(field) { // the tolerance covers one pass
		tolerance += (retentionPasses - 1) * data.RetainInterval
	}
	return isTime && isAlsoTime && math.Abs(first-second) <= tolerance.Seconds()
}

// seconds converts an age, a date, or a Unix time in seconds or milliseconds.
func seconds(field, text string) (_ float64, ok bool) {
	if date, err := time.Parse(time.RFC3339, text); err == nil {
		return float64(date.UnixMilli()) / 1000, true
	}
	number, err := strconv.ParseFloat(text, 64)
	if number > 1e12 {
		return number / 1000, true
	}
	isAge := ages.MatchString(field) && (err == nil || text == "")
	return number, isAge || number > 1e9
}

func anyOf(patterns ...string) *regexp.Regexp {
	quoted := make([]string, len(patterns))
	for i, pattern := range patterns {
		quoted[i] = strings.ReplaceAll(regexp.QuoteMeta(pattern), `\*`, ".*")
	}
	return regexp.MustCompile("^(" + strings.Join(quoted, "|") + ")$")
}

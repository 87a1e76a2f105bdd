//go:build kafka

package kafkajvm

import (
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// tool returns the start of a command line for the class behind one of Kafka's shell scripts.
func (c *cluster) tool(class string) string {
	return toolsPackage + class + " --bootstrap-server " + c.bootstrap + " "
}

const noOutput = `\A\s*exit`

func TestTools(t *testing.T) {
	c := startCluster(t, harness.ClusterOptions{})
	l := launcher{c.java(allJars, "Launcher")}
	checkTopicTools(c, l)

	c.live().CreateTopic(t, "events", 1, "")
	l.produce(c.properties(), "events", "k=0", "k=1", "k=2", "k=3")
	checkGroupTool(c, l)
	checkOffsetTools(c, l)

	l.run(c.tool("FeatureCommand")+"describe", 0, `^Feature: skein.feature.level\s+SupportedMinVersion: 9\s.*FinalizedVersionLevel: \d`)
	l.run(c.tool("MetadataQuorumCommand")+"describe --status", 0, `^LeaderId: +\d`, `^MaxFollowerLag: +0`, `^CurrentVoters: +\[(\{"id": \d.*?\}(, *)?){3}\]`)
	l.run(c.tool("MetadataQuorumCommand")+"describe --replication", 0, `Leader\s*\n.*Follower\s*\n.*Follower`)
}

func checkTopicTools(c *cluster, l launcher) {
	topics, configs := c.tool("TopicCommand"), c.tool("ConfigCommand")
	l.run(topics+"--create --topic orders --partitions 5 --replication-factor 3 --config retention.ms=3600000", 0, "Created topic orders")
	l.run(topics+"--create --topic orders", 1, "already exists")
	l.run(topics+"--list", 0, "^orders$")
	l.run(topics+"--alter --topic orders --partitions 7", 0)
	l.run(topics+"--alter --topic orders --partitions 2", 1, "InvalidPartitionsException")
	l.run(topics+"--describe --topic orders", 0,
		`PartitionCount: 7\s+ReplicationFactor: 3\s+Configs: .*retention.ms=3600000`,
		`Partition: 6\s+Leader: \d\s+Replicas: \d,\d,\d\s+Isr: \d,\d,\d`)
	l.run(topics+"--describe --under-min-isr-partitions", 0, noOutput)

	l.run(configs+"--alter --topic orders --add-config cleanup.policy=[compact,delete] --delete-config retention.ms", 0, "Completed")
	l.run(configs+"--describe --topic orders", 0, "cleanup.policy=compact,delete")
	l.run(configs+"--describe --topic orders --all", 0, " retention.ms=604800000")
	l.run(configs+"--alter --topic orders --add-config retention.ms=soon", 1, "InvalidConfigurationException.*retention.ms")
	l.run(configs+"--describe --broker 1 --all", 0, "auto.create.topics.enable=true")

	l.run(topics+"--delete --topic orders", 0)
	l.run(topics+"--list --exclude-internal", 0, noOutput)
}

func checkGroupTool(c *cluster, l launcher) {
	groups, member := c.tool("consumer.group.ConsumerGroupCommand"), c.properties("group.id=audit", "client.id=auditor")
	l.consume(member, "events", "k=0", "k=1", "k=2", "k=3")
	l.run(groups+"--list --state", 0, "^audit +Empty")
	l.run(groups+"--describe --group audit", 0, "^audit +events +0 +4 +4 +0 ")
	l.run(groups+"--reset-offsets --group audit --topic events --to-datetime 2020-01-01T00:00:00.000 --execute", 0, "^audit +events +0 +0")
	l.run(groups+"--reset-offsets --group audit --all-topics --shift-by 3 --execute", 0, "^audit +events +0 +3")
	l.run(groups+"--describe --group audit", 0, "^audit +events +0 +3 +4 +1 ")

	active := c.java(clientJars, "Client", member, "consume", "events", "2")
	active.awaitOutput("record k=3")
	l.run(groups+"--describe --group audit --state", 0, "range +Stable +1")
	l.run(groups+"--describe --group audit --members --verbose", 0, "auditor +1 .*events:0")
	l.produce(member, "events", "k=4")
	active.wait()

	l.run(groups+"--delete-offsets --group audit --topic events", 0, "^events +0 +Successful")
	l.run(groups+"--delete --group audit", 0, "was successful")
	l.run(groups+"--list", 0, noOutput)
}

func checkOffsetTools(c *cluster, l launcher) {
	offsets := c.tool("GetOffsetShell") + "--topic events --time "
	l.run(offsets+"latest", 0, "^events:0:5$")
	l.run(offsets+"max-timestamp", 0, "^events:0:4$")
	request := tempFile(c.t, `{"version":1,"partitions":[{"topic":"events","partition":0,"offset":3}]}`)
	l.run(c.tool("DeleteRecordsCommand")+"--offset-json-file "+request, 0, `events-0\s+low_watermark: 3`)
	l.run(offsets+"earliest", 0, "^events:0:3$")
	l.consume(c.properties("group.id=late"), "events", "k=3", "k=4")
	l.run(c.tool("LogDirsCommand")+"--describe", 0, `"partition":"events-0"`)
}

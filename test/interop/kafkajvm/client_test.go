//go:build kafka

package kafkajvm

import (
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// produce sends KEY=VALUE records with the Java client.
func (l launcher) produce(properties, topic string, records ...string) {
	l.t.Helper()
	l.run(fmt.Sprintf("Client %s produce %s %s", properties, topic, strings.Join(records, " ")), 0)
}

// consume checks that a group receives exactly these KEY=VALUE records, in any order.
func (l launcher) consume(properties, topic string, want ...string) {
	l.t.Helper()
	var got []string
	for line := range strings.Lines(l.run(fmt.Sprintf("Client %s consume %s %d", properties, topic, len(want)), 0)) {
		if record, ok := strings.CutPrefix(line, "record "); ok {
			got = append(got, strings.TrimSpace(record))
		}
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		l.t.Errorf("consumed %q, want %q", got, want)
	}
}

func (c *cluster) curl(path string, args ...string) string {
	c.t.Helper()
	args = append(args, "-sS", "--fail-with-body", "--noproxy", "*", c.live().URL(harness.AdminPort, path))
	out, err := exec.CommandContext(c.t.Context(), "curl", args...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("curl %s: %v\n%s", path, err, out)
	}
	return string(out)
}

func TestClient(t *testing.T) {
	c := startCluster(t, harness.ClusterOptions{})
	l := launcher{c.java(clientJars, "Launcher")}
	defaults := c.properties("group.id=java")

	// Both protocols put a key in the same partition of a topic that Java created implicitly.
	l.produce(defaults, "orders", `ann={"from":"java"}`)
	c.curl("/v1/topic/orders/messages?partitionKey=ann", "-d", `{"from":"curl"}`)
	l.consume(defaults, "orders", `ann={"from":"java"}`, `ann={"from":"curl"}`)
	if records := c.records("orders"); len(records) != 2 || records[1].Offset != 1 {
		t.Errorf("got %+v, want two records in one partition", records)
	}
	c.curl("/v1/consumer/register?consumerId=c&group=curl&topic=orders", "-XPUT")
	l.Await("curl receives Java's record", func() bool {
		return strings.Contains(c.curl("/v1/consumer/poll?consumerId=c&ack=none&wait=5s", "-XPOST"), `{"from":"java"}`)
	})

	// The group resumes at its committed offsets.
	var sent []string
	for _, codec := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		var records []string
		for i := range 50 {
			records = append(records, fmt.Sprintf("%s-%d=%0200d", codec, i, i))
		}
		l.produce(c.properties("compression.type="+codec), "orders", records...)
		sent = append(sent, records...)
	}
	l.produce(c.properties("transactional.id=tx"), "orders", "in=transaction")
	l.consume(defaults, "orders", append(sent, "in=transaction")...)

	// It also resumes there with the consumer protocol.
	l.produce(defaults, "orders", "protocol=consumer")
	l.consume(c.properties("group.id=java", "group.protocol=consumer"), "orders", "protocol=consumer")
}

func TestTLSWithSCRAMAndACLs(t *testing.T) {
	const password = "correct horse battery"
	security := harness.NewSecurity(t)
	c := startCluster(t, harness.ClusterOptions{Security: security})
	l := launcher{c.java(allJars, "Launcher")}
	login := func(mechanism, user, password string) string {
		return c.properties("group.id=billing", "security.protocol=SASL_SSL", "sasl.mechanism="+mechanism,
			"ssl.truststore.type=PEM", "ssl.truststore.location="+security.CAFile,
			fmt.Sprintf("sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;", user, password))
	}
	c.live().CreateTopic(t, "orders", 3, "")
	c.live().Must(t, http.StatusNoContent, "PUT", harness.AdminPort, "/v1/users/ann", `{"password":"`+password+`"}`)
	sha256, sha512 := login("SCRAM-SHA-256", "ann", password), login("SCRAM-SHA-512", "ann", password)
	asAdmin := "--command-config " + login("SCRAM-SHA-512", "admin", security.AdminPassword)
	acls, configs := c.tool("AclCommand")+asAdmin, c.tool("ConfigCommand")+asAdmin

	l.run("Client "+login("SCRAM-SHA-256", "ann", "wrong")+" produce orders k=0", 1, "SaslAuthenticationException")
	l.run("Client "+sha256+" produce orders k=0", 1, "TopicAuthorizationException")

	l.run(acls+" --add --allow-principal User:ann --producer --consumer --topic orders --group billing", 0)
	l.run(acls+" --list", 0, "resourceType=GROUP, name=billing", `User:ann, host=\*, operation=WRITE, permissionType=ALLOW`)
	l.produce(sha256, "orders", "a=1", "b=2", "c=3")
	l.consume(sha512, "orders", "a=1", "b=2", "c=3")

	l.run(acls+" --remove --force --allow-principal User:ann --operation Write --topic orders", 0)
	l.run(acls+" --list --topic orders", 0, "operation=READ")
	l.run("Client "+sha512+" produce orders k=0", 1, "(Topic|Cluster)AuthorizationException")

	l.run(acls+" --add --allow-principal User:bob --allow-host 127.0.0.0/8 --producer --idempotent --topic orders", 0)
	l.run(configs+" --alter --user bob --add-config SCRAM-SHA-512=[iterations=5000,password=secret]", 0, "Completed")
	l.run(configs+" --alter --user bob --add-config producer_byte_rate=1000000", 0, "Completed")
	l.run(configs+" --alter --user-defaults --add-config consumer_byte_rate=2000000", 0, "Completed")
	l.run(configs+" --describe --entity-type users", 0, "'bob' are producer_byte_rate=1000000", "'bob' are SCRAM-SHA-512=iterations=5000", "default.*consumer_byte_rate=2000000")
	l.produce(login("SCRAM-SHA-512", "bob", "secret"), "orders", "d=4")
	l.run(configs+" --describe --entity-type clients", 0, noOutput)
	l.run(configs+" --alter --client c --add-config producer_byte_rate=1", 1, "quotas apply to users")
	l.run(configs+" --alter --user bob --delete-config SCRAM-SHA-512", 0, "Completed")
	l.run(configs+" --alter --user bob --delete-config producer_byte_rate", 0, "Completed")
	l.run(configs+" --describe --user bob", 0, noOutput)
}

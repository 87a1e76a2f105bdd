//go:build ecosystem

package ecosystem

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Flink's distribution and its SQL connector include snappy and lz4, but not zstd-jni. A job must
// therefore receive zstd only from a topic whose producer chose it. As on Kafka, the user adds the
// library to that job.
func TestFlinkSQL(t *testing.T) {
	stock, zstdJNI := installFlink(t), jars(t, "zstd")
	c := startCluster(t)
	kafka := func(name string, codec kgo.CompressionCodec) flinkCopy {
		return flinkCopy{name, name, produceTo(t, c.bootstrap, name, codec)}
	}
	pipes := c.startFlink("Flink", stock,
		kafka("none", kgo.NoCompression()),
		kafka("gzip", kgo.GzipCompression()),
		kafka("snappy", kgo.SnappyCompression()),
		kafka("lz4", kgo.Lz4Compression()),
		flinkCopy{"http", "none", c.postTo("http")}, // the broker compresses these
	)
	pipes = append(pipes, c.startFlink("Flink with zstd-jni", stock+":"+zstdJNI, kafka("zstd", kgo.ZstdCompression()))...)
	c.throughKill("zstd", pipes...)
}

// installFlink returns the class path of the distribution, the connector and testdata/FlinkSql.java.
// Flink's Maven artifacts would not do, because they depend on zstd-jni.
func installFlink(t *testing.T) string {
	lib := harness.Install(t, "python3 -m pip install --no-compile --no-deps --target . apache-flink-libraries==2.3.1") + "/pyflink/lib/*"
	runner := harness.Install(t, fmt.Sprintf("javac -Xlint:all -Werror -proc:none -cp '%s' FlinkSql.java", lib), "testdata/FlinkSql.java")
	return lib + ":" + jars(t, "flink-connector") + ":" + runner
}

// flinkCopy is a statement that copies topic to topic-copy, which it writes in the given codec.
type flinkCopy struct {
	topic, codec string
	send         func([]record)
}

// startFlink runs the copies as one job. Without checkpoints Flink does not restart a failed job, so
// no record may repeat.
func (c *cluster) startFlink(name, classPath string, copies ...flinkCopy) (pipes []*pipe) {
	args, inserts := []string{"FlinkSql"}, ""
	for _, cp := range copies {
		output := cp.topic + "-copy"
		c.createTopics(cp.topic, output)
		args = append(args,
			c.flinkTable(cp.topic, "'properties.group.id'='flink', 'scan.startup.mode'='earliest-offset'"),
			c.flinkTable(output, "'properties.compression.type'='"+cp.codec+"'"))
		inserts += fmt.Sprintf("INSERT INTO `%s` SELECT * FROM `%s`; ", output, cp.topic)
		pipes = append(pipes, c.newPipe(cp.send, output))
	}
	job := java(c.t, name, classPath, append(args, "EXECUTE STATEMENT SET BEGIN "+inserts+"END")...)
	for _, p := range pipes {
		p.tool, p.exactlyOnce = job, true
	}
	return pipes
}

func (c *cluster) flinkTable(topic, options string) string {
	return fmt.Sprintf("CREATE TABLE `%s` (k STRING, v STRING) WITH ('connector'='kafka', 'topic'='%[1]s',"+
		" 'properties.bootstrap.servers'='%s', 'key.format'='raw', 'key.fields'='k',"+
		" 'value.format'='raw', 'value.fields-include'='EXCEPT_KEY', %s)", topic, c.bootstrap, options)
}

// postTo returns a sender that writes to a topic over HTTP, with one request for each key.
func (c *cluster) postTo(topic string) func([]record) {
	return func(records []record) {
		values := map[string][]string{}
		for _, r := range records {
			values[r.key] = append(values[r.key], r.value)
		}
		for key, lines := range values {
			path, id := "/v1/topic/"+topic+"/messages?partitionKey="+key, rand.Text()
			harness.Eventually(c.t, timeout, "POST "+path+" succeeds", func() bool {
				r, err := c.live().Do("POST", harness.ProducePort, path, []byte(strings.Join(lines, "\n")),
					"Content-Type", "application/x-ndjson", "Idempotency-Key", id)
				return err == nil && r.Status == http.StatusOK
			})
		}
	}
}

//go:build kafka

package restore

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

var jvmFlags = []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-Xmx256m"}

// readers are clients that share no code with this release.
type readers struct {
	classPath string
}

func buildReaders(t *testing.T) readers {
	harness.Need(t, "java", "javac", "mvn", "kcat")
	run := func(dir, name string, args ...string) {
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "MAVEN_OPTS="+os.Getenv("MAVEN_OPTS")+" "+strings.Join(jvmFlags, " "))
		output(t, cmd)
	}
	classes := t.TempDir()
	run("../../interop/kafkajvm", "mvn", "-q", "-B", "dependency:build-classpath", "-Dmdep.outputFile="+filepath.Join(classes, "path"),
		"-DincludeArtifactIds=kafka-clients,slf4j-api,zstd-jni,lz4-java,snappy-java")
	jars, err := os.ReadFile(filepath.Join(classes, "path"))
	must(t, err)
	r := readers{classPath: classes + ":" + string(jars)}
	run("", "javac", "-J"+jvmFlags[0], "-Xlint:all", "-Werror", "-d", classes, "-cp", r.classPath, "testdata/Read.java")
	return r
}

// check compares what each client reads with the records of each partition. The Kafka clients log in.
func (r readers) check(c cluster, topic string, partitions [][]harness.Record, user, password string) {
	t := c.t
	var whole []string
	for p, records := range partitions {
		for _, record := range records {
			whole = append(whole, fmt.Sprintf("%d/%d %s", p, record.Offset, record.Value))
		}
	}
	compare := func(reader string, want []string, name string, args ...string) {
		out := output(t, exec.CommandContext(t.Context(), name, args...))
		if got := slices.Sorted(strings.SplitSeq(strings.TrimSpace(out), "\n")); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
			t.Errorf("%s read %d records, which differ from the %d restored ones", reader, len(got), len(want))
		}
	}
	addr := c.any().Addr(harness.KafkaPort)
	properties := tempFile(t, "bootstrap.servers="+addr, "isolation.level=read_committed", "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=SCRAM-SHA-256",
		fmt.Sprintf("sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;", user, password))
	compare("Java", whole, "java", append(slices.Clone(jvmFlags), "-cp", r.classPath, "Read", properties, topic)...)
	compare("kcat", whole, "kcat", "-b", addr, "-C", "-e", "-q", "-t", topic, "-f", `%p/%o %s\n`, "-X", "fetch.wait.max.ms=50",
		"-X", "security.protocol=sasl_plaintext", "-X", "sasl.mechanism=PLAIN", "-X", "sasl.username="+user, "-X", "sasl.password="+password)
}

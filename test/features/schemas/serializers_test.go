//go:build kafka || ecosystem

package schemas

import (
	"os/exec"
	"slices"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/skeinmq/skein/test/harness"
)

// runSerializers runs a program that exchanges records of every format with curl. It gets a broker's
// HTTP URL and Kafka address, and the file with the schemas.
func runSerializers(t *testing.T, program ...string) {
	harness.Need(t, "curl")
	b := nodetest.Start(t, "--default-partitions=1")
	args := slices.Concat(program[1:], []string{b.URL, b.KafkaAddr, "testdata/schemas.json"})
	if out, err := exec.CommandContext(t.Context(), program[0], args...).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, topic := range []string{"avro", "json", "protobuf"} {
		if n := b.Count(topic); n != 2 {
			t.Errorf("topic %s has %d records, want one from the serializer and one from curl", topic, n)
		}
	}
}

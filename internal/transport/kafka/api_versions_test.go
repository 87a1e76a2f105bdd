//go:build integration

package kafka_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/node/nodetest"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

func TestAPITableIsDocumented(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/reference/kafka.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "## APIs\n\n")
	table, _, _ = strings.Cut(table, "\n\n")
	documented := regexp.MustCompile(`\w+ \d[\d-]*`).FindAllString(table, -1)

	cl := newClient(t, nodetest.Start(t))
	for _, k := range request[*kmsg.ApiVersionsResponse](t, cl, kmsg.NewPtrApiVersionsRequest()).ApiKeys {
		entry := fmt.Sprintf("%s %d", kmsg.NameForKey(k.ApiKey), k.MinVersion)
		if k.MaxVersion > k.MinVersion {
			entry += fmt.Sprintf("-%d", k.MaxVersion)
		}
		if i := slices.Index(documented, entry); i >= 0 {
			documented = slices.Delete(documented, i, i+1)
		} else {
			t.Errorf("docs/reference/kafka.md does not list %q", entry)
		}
	}
	if len(documented) > 0 {
		t.Errorf("docs/reference/kafka.md lists %q, which the broker does not advertise", documented)
	}
}

// kafka-python infers a broker's release from a few requests. If the user pins an earlier release, it
// sends that release's versions of all others, whatever ApiVersions says.
func TestServesTheVersionsOfKafka40(t *testing.T) {
	t.Parallel()
	served := map[int16]int16{}
	for _, req := range advertisedRequests(t, nodetest.Start(t)) {
		served[req.Key()] = max(served[req.Key()], req.GetVersion())
	}
	for key, got := range served {
		if want, _ := kversion.V4_0_0().LookupMaxKeyVersion(key); got < want {
			t.Errorf("%s ends at version %d; Kafka 4.0 has %d", kmsg.NameForKey(key), got, want)
		}
	}
}

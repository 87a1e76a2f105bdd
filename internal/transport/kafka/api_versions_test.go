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
)

func TestAPITableIsDocumented(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../docs/kafka.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "### APIs\n\n")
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
			t.Errorf("docs/kafka.md does not list %q", entry)
		}
	}
	if len(documented) > 0 {
		t.Errorf("docs/kafka.md lists %q, which the broker does not advertise", documented)
	}
}

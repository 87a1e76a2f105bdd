package producehttp

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/core/token"
	"github.com/skeinmq/skein/internal/core/topology"
	"github.com/skeinmq/skein/internal/producing"
	"github.com/skeinmq/skein/internal/producing/fixture"
)

func TestKeyFieldKeepsTheOrderOfEachKey(t *testing.T) {
	d := newTestHandler(t, producing.CoalescerConfig{}, nil)
	var lines []string
	want := map[topology.Partition][]string{}
	for n := range 200 {
		host := fmt.Sprint("host-", n%7)
		line := fmt.Sprintf(`{"n":%d,"host":%q}`, n, host)
		lines = append(lines, line)
		p := fixture.TopicA.PartitionOf(token.OfString(host))
		want[p] = append(want[p], line)
	}
	send := func(field string) int {
		return d.do(fixture.Call{Query: "?split=json&keyField=" + field, Headers: []string{"Idempotency-Key: k"}, Body: strings.Join(lines, "")}).Code
	}
	for range 2 {
		if status := send("host"); status != http.StatusOK {
			t.Fatalf("status %d", status)
		}
	}
	got := d.Store.Values(t, fixture.TopicA)
	for p, values := range want {
		if !slices.Equal(got[p], values) {
			t.Errorf("partition %d has %q, want %q", p, got[p], values)
		}
	}
	if status := send("n"); status != http.StatusUnprocessableEntity {
		t.Errorf("the same idempotency key with another keyField: status %d", status)
	}
}

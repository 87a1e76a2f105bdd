package consuming

import (
	"testing"
	"testing/synctest"

	"github.com/skeinmq/skein/internal/consuming/consumingtest"
	"github.com/skeinmq/skein/internal/core/manifest"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestImportKeepsOnlyTheRetriesOfStoredRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var topic topology.Topic
		w := newTestBroker(t, func(c *testConfig) { topic = c.Topics.(*consumingtest.Topics).Create("t", 1) })
		w.produce(topic, 0, "0")
		settled := []manifest.Retry{{Offset: 0, Done: true}, {Offset: 1, Done: true}}
		if err := w.s.Admin.ImportOffsets(t.Context(), "g", topic, []manifest.Offset{{Topic: "t", Retries: settled}}); err != nil {
			t.Fatal(err)
		}
		w.produce(topic, 0, "1")
		w.register("c", "g", earliest, "t")
		w.want(w.poll("c"), "t@1=1")
	})
}

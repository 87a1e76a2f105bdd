//go:build integration

package retention

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/skeinmq/skein/internal/base/integration"
	"github.com/skeinmq/skein/internal/lag"
)

// startKafkaGroups creates twelve Kafka groups at one offset of a topic's only partition. Their names spread
// them over the coordinators.
func (c *cluster) startKafkaGroups(topic string, offset int64) (groups []string) {
	admin := kadm.NewClient(c.Kafka())
	defer admin.Close()
	var offsets kadm.Offsets
	offsets.AddOffset(topic, 0, offset, -1)
	for i := range 12 {
		groups = append(groups, fmt.Sprintf("%s-%d-%d", topic, offset, i))
		if err := admin.CommitAllOffsets(c.t.Context(), groups[i], offsets); err != nil {
			c.t.Fatal(err)
		}
	}
	return groups
}

// The records are unevenly spread over time, so their ages do not follow from the ends of the log.
func TestEveryCoordinatorWarnsBeforeALoss(t *testing.T) {
	integration.Simulation(t)
	for _, size := range []int{3, 6, 12} {
		t.Run(fmt.Sprint(size), func(t *testing.T) { run(t, size, testWarningsBeforeALoss) })
	}
}

func testWarningsBeforeALoss(c *cluster) {
	c.createTopic("aged", `"retentionMs":60000`)
	c.createTopic("large", `"retentionBytes":1200000`)
	atOldRecord := c.startKafkaGroups("aged", 9)
	atNewRecord := c.startKafkaGroups("aged", 10)
	atFourLarge := c.startKafkaGroups("large", 0)
	atOneLarge := c.startKafkaGroups("large", 3)
	for range 4 {
		c.produceLarge("large")
	}
	for range 10 {
		c.produce("aged")
	}
	time.Sleep(40 * time.Second)
	c.produce("aged")
	time.Sleep(11 * time.Second)

	check := func(groups []string, wantsWarning bool) {
		var first lag.GroupStatus
		for i, name := range groups {
			g := c.groupLag(name)
			if i == 0 {
				first = g
			}
			isWarned := strings.Contains(g.Cause, "will soon delete")
			isMeasured := g.Bytes > 0 && g.Bytes == first.Bytes && g.Partitions[0].Method == "exact"
			if isWarned != wantsWarning || !isMeasured {
				c.t.Errorf("%s: %d bytes, %.0f s, %s", name, g.Bytes, g.Seconds, g.Cause)
			}
		}
	}
	for _, name := range atOldRecord { // before any request, which would refresh the sample
		if !c.exports("skein_lag_group_retention_used_ratio", name) {
			c.t.Errorf("no broker exports the retention that %s has used", name)
		}
	}
	check(atOldRecord, true)
	check(atNewRecord, false)
	check(atFourLarge, true)
	check(atOneLarge, false)
}

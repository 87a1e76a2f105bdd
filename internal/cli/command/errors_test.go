package command

import (
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestStandbyIsNoReasonToRetry(t *testing.T) {
	var topic topology.Topic
	topic.Import = topology.TopicImport{State: topology.ImportFollowing, Source: "main", Jobs: true}
	rejected := &apiclient.Error{Status: 503, Detail: topic.CheckQueues().Error()}
	text := Explain(rejected, "queue q").Error()
	if strings.Contains(text, "Retry") || !strings.Contains(text, "send the command to the source cluster") {
		t.Error(text)
	}
}

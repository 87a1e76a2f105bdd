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

func TestOutageReadsAsOneSentence(t *testing.T) {
	const chain = "forward: broker 2 did not respond: outcome unknown: context deadline exceeded"
	for method, want := range map[string]string{
		"GET":  "topic orders: unavailable because broker 2 does not respond; retry shortly",
		"POST": "topic orders: outcome unknown because broker 2 does not respond; see",
	} {
		err := Explain(&apiclient.Error{Method: method, Status: 504, Detail: chain}, "topic orders")
		sentence, detail, _ := strings.Cut(err.Error(), "\n")
		if !strings.HasPrefix(sentence, want) || detail != "Detail: "+chain+" (status 504)" || apiclient.StatusOf(err) != 504 {
			t.Errorf("%s: %v", method, err)
		}
	}
}

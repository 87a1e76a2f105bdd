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
	rejected := &apiclient.Error{Status: 503, Detail: "reworded", Reason: topology.ReasonOf(topic.CheckQueues())}
	text := Explain(rejected, "queue q").Error()
	if strings.Contains(text, "Retry") || !strings.Contains(text, "send the command to the source cluster") {
		t.Error(text)
	}
}

func TestOnlyTheStatusPutsAChangeInDoubt(t *testing.T) {
	for status, want := range map[int]string{503: "unavailable because", 504: "outcome unknown because"} {
		err := Explain(&apiclient.Error{Method: "POST", Status: status, Detail: "broker 2 did not respond"}, "topic orders")
		if !strings.Contains(err.Error(), want) {
			t.Errorf("status %d: %v", status, err)
		}
	}
}

func TestAnotherStoreIsNoReasonToRetry(t *testing.T) {
	rejected := &apiclient.Error{Status: 503, Detail: "reworded", Reason: topology.ReasonStoreMismatch}
	if text := Explain(rejected, "cluster").Error(); text != "cluster: reworded (status 503)" {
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

//go:build integration

package kafka_test

import (
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/twmb/franz-go/pkg/kadm"
)

func TestDescribeGroupsOmitsHiddenTopics(t *testing.T) {
	t.Parallel()
	b := startWithAuth(t)
	createOrders(t, b)
	member := newGroupClient(t, b, "g", asUser("admin"))
	member.expect("join", member.join(), nil)
	app := kadm.NewClient(newClient(t, b, asUser("app")))
	for want, acl := range []core.ACL{{Resource: core.ResourceGroup, Name: "g"}, {Resource: core.ResourceTopic, Name: "orders"}} {
		acl.Principal, acl.Operation = "User:app", core.OpDescribe
		if err := b.Core.SecurityAdmin.AddACLs(t.Context(), superuser, []core.ACL{acl}); err != nil {
			t.Fatal(err)
		}
		described, err := app.DescribeGroups(t.Context(), "g")
		if err != nil || len(described["g"].Members) != 1 {
			t.Fatalf("got %+v, %v; want one member", described, err)
		}
		subscription, _ := described["g"].Members[0].Join.AsConsumer()
		if assigned := described.AssignedPartitions(); len(subscription.Topics) != want || len(assigned) != want {
			t.Errorf("got the subscription %v and the assignment %v, want %d topics in each", subscription.Topics, assigned, want)
		}
	}
}

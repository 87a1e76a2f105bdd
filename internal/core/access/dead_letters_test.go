package access

import (
	"errors"
	"testing"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/topology"
)

func TestDeadLetterOwner(t *testing.T) {
	p := &core.Policy{ACLs: []core.ACL{
		{Principal: "User:ops", Operation: "all", Resource: "group", Name: "*"},
		{Principal: "User:ops", Operation: "all", Resource: "topic", Name: "*"},
		{Principal: "User:audit", Operation: "read", Resource: "group", Name: "*"},
		{Principal: "User:audit", Operation: "create", Resource: "topic", Name: "dlq.a.", Prefix: true, Deny: true},
		{Principal: "User:a", Operation: "read", Resource: "group", Name: "a.", Prefix: true},
		{Principal: "User:b", Operation: "read", Resource: "group", Name: "b.", Prefix: true},
		{Principal: "User:b", Operation: "all", Resource: "topic", Name: "dlq", Prefix: true, Deny: true},
	}}
	for group, want := range map[string]string{"a.g": "User:a", "other": "User:audit"} {
		if got, err := DeadLetterOwner(p, group, "dlq."+group); got != want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", group, got, err, want)
		}
	}
	if _, err := DeadLetterOwner(p, "b.g", "dlq.b.g"); !errors.Is(err, topology.ErrForbidden) {
		t.Errorf("got %v despite the deny", err)
	}
}

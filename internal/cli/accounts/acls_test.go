package accounts

import (
	"fmt"
	"slices"
	"testing"
)

func TestACLShortcutsCoverTransactionalIDs(t *testing.T) {
	f := aclFlags{topics: []string{"t"}, groups: []string{"g"}, transactionalIDs: []string{"x"}, producer: true, consumer: true}
	acls, err := f.expand("User:app")
	var got []string
	for _, a := range acls {
		got = append(got, fmt.Sprint(a.Operation, " ", a.Resource, " ", a.Name))
	}
	want := []string{"write topic t", "create topic t", "write transactional-id x", "read topic t", "read group g"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	f.producer = false
	if _, err := f.expand("User:app"); err == nil {
		t.Error("--consumer accepted a transactional id, for which it grants nothing")
	}
}

func TestKafkaSpellingOfAnyPrincipal(t *testing.T) {
	if got := principalArg("User:*"); got != "*" {
		t.Errorf("User:* is %q", got)
	}
}

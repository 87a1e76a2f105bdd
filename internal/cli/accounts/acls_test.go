package accounts

import (
	"fmt"
	"slices"
	"testing"
)

func TestACLShortcutsCoverTransactionalIDs(t *testing.T) {
	f := Rule{Topics: []string{"t"}, Groups: []string{"g"}, TransactionalIDs: []string{"x"}, Producer: true, Consumer: true}
	acls, err := f.Expand("User:app")
	var got []string
	for _, a := range acls {
		got = append(got, fmt.Sprint(a.Operation, " ", a.Resource, " ", a.Name))
	}
	want := []string{"write topic t", "create topic t", "write transactional-id x", "read topic t", "read group g"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v; want %q", got, err, want)
	}
	f.Producer = false
	if _, err := f.Expand("User:app"); err == nil {
		t.Error("--consumer accepted a transactional id, for which it grants nothing")
	}
}

func TestKafkaSpellingOfAnyPrincipal(t *testing.T) {
	if got := ParsePrincipal("User:*"); got != "*" {
		t.Errorf("User:* is %q", got)
	}
}

package apply

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/cli/topics"
)

// The kinds of objects, and the actions on them, as --json prints them.
const (
	kindTopic    = "topic"
	kindQueue    = "queue"
	kindSchedule = "schedule"
	kindUser     = "user"
	kindToken    = "token"
	kindACLs     = "acls"
	kindQuota    = "quota"

	actionCreate = "create"
	actionChange = "change"
	actionNone   = "none"
)

var (
	kindTitles = map[string]string{
		kindQueue: "Queue", kindSchedule: "Schedule", kindUser: "User", kindToken: "Token",
		kindACLs: "ACLs of", kindQuota: "Quota of",
	}
	participles = map[string]string{actionCreate: "created", actionChange: "changed", actionNone: "unchanged"}
)

// object identifies a part of a cluster's configuration. ACLs and quotas are named by their principal.
type object struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
}

func (o object) String() string { return o.Kind + " " + command.PrintableID(o.Name) }

// change describes how an object differs from its entry. It never contains a secret.
type change struct {
	object
	Action  string         `json:"action"`
	Details []string       `json:"details,omitempty"`
	Topic   *topics.Change `json:"topic,omitempty"`
}

func creation(o object) change { return change{object: o, Action: actionCreate} }

// update returns the change of an existing object, which is unchanged if there are no details.
func update(o object, details ...string) change {
	if len(details) == 0 {
		return change{object: o, Action: actionNone}
	}
	return change{object: o, Action: actionChange, Details: details}
}

// isDrift reports whether the object differs from its entry, even if nothing can be done about it.
func (c change) isDrift() bool {
	hasExtraPartitions := c.Topic != nil && c.Topic.ExtraPartitions > 0
	return c.Action != actionNone || hasExtraPartitions
}

func (c change) text(dryRun bool) string {
	switch {
	case c.Topic != nil && dryRun:
		return c.Topic.Preview()
	case c.Topic != nil:
		return c.Topic.Text(false)
	}
	verb := participles[c.Action]
	if dryRun && c.Action != actionNone {
		verb = "would be " + verb
	}
	line := fmt.Sprintf("%s %s %s", kindTitles[c.Kind], command.PrintableID(c.Name), verb)
	if len(c.Details) == 0 {
		return line + "."
	}
	return line + ":\n  " + strings.Join(c.Details, "\n  ")
}

// differences collects the details of a change.
type differences []string

func (d *differences) compare(key string, current, wanted any) {
	if current != wanted {
		*d = append(*d, fmt.Sprintf("%s: %v -> %v", key, current, wanted))
	}
}

// step is a unit of a plan. Only the step for ACLs has more than one change.
type step struct {
	changes []change
	run     func(context.Context) error
}

func (s step) writes() bool {
	return slices.ContainsFunc(s.changes, func(c change) bool { return c.Action != actionNone })
}

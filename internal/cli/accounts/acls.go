package accounts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/skeinmq/skein/internal/apiclient"
	"github.com/skeinmq/skein/internal/base/units"
	"github.com/skeinmq/skein/internal/cli/command"
	"github.com/skeinmq/skein/internal/core"
	"github.com/spf13/cobra"
)

func (a commands) aclsCommand() *cobra.Command {
	return command.Group("acls", "Manage access control lists",
		`An operation needs a matching allow and no matching deny. A PRINCIPAL is a user name,
Cert:NAME, OIDC:SUBJECT, Group:NAME for the members of a group at your identity provider,
ANONYMOUS, or '*' for everyone who is authenticated. A group cannot be denied.`,
		command.List(a.conn, "acls", (*apiclient.Client).ACLs, aclTable),
		a.aclChangeCommand("add", "Allow or deny operations", (*apiclient.Client).AddACLs),
		a.aclChangeCommand("remove", "Remove the ACLs that the same flags added", (*apiclient.Client).RemoveACLs))
}

// ParsePrincipal returns the spelling that brokers list. A plain name is a user.
func ParsePrincipal(arg string) string {
	if arg != core.AnyPrincipal && !strings.Contains(arg, ":") {
		arg = "User:" + arg
	}
	if strings.EqualFold(arg, "User:*") { // Kafka's spelling
		return core.AnyPrincipal
	}
	if strings.EqualFold(arg, core.Anonymous) {
		return core.Anonymous
	}
	kind, name, _ := strings.Cut(arg, ":")
	if kind, err := units.ParseEnum(kind, "User", "Cert", "OIDC", "Group"); err == nil {
		return kind + ":" + name
	}
	return arg
}

func aclTable(acls []core.ACL) *command.Table {
	columns := []string{"PRINCIPAL", "EFFECT", "OPERATION", "RESOURCE", "MATCH", "NAME"}
	if slices.ContainsFunc(acls, func(acl core.ACL) bool { return acl.Host != "" }) {
		columns = append(columns, "HOST")
	}
	t := command.NewTable(columns...)
	for _, acl := range acls {
		effect, match := "allow", "literal"
		if acl.Deny {
			effect = "deny"
		}
		if acl.Prefix {
			match = "prefix"
		}
		op := string(acl.Operation)
		if acl.ExcludeConfigs {
			op += "(no-configs)"
		}
		cells := []string{acl.Principal, effect, op, string(acl.Resource), match, acl.Name, cmp.Or(acl.Host, "*")}
		t.Row(cells[:len(columns)]...)
	}
	return t
}

func (a commands) aclChangeCommand(verb, short string, apply func(*apiclient.Client, context.Context, []core.ACL) error) *cobra.Command {
	var f Rule
	c := &cobra.Command{
		Use: verb + " PRINCIPAL", Short: short,
		Example: fmt.Sprintf(`  broker acls %s shop --producer --topic orders
  broker acls %[1]s billing --consumer --topic orders --group billing
  broker acls %[1]s Cert:etl --operation all --topic etl. --prefix`, verb),
		Args: cobra.ExactArgs(1),
	}
	c.RunE = a.conn.Run(func(ctx context.Context, client *apiclient.Client, args []string) error {
		acls, err := f.Expand(ParsePrincipal(args[0]))
		if err != nil {
			return command.Usage(c, err)
		}
		for _, name := range f.NamesWithCommas() {
			a.Warn(fmt.Sprintf("%q is one name, because such names may contain commas; repeat the flag for several", name))
		}
		if err := apply(client, ctx, acls); err != nil {
			return command.Explain(err, "acls")
		}
		return aclTable(acls).Write(a.Out)
	})
	fs := c.Flags()
	fs.StringSliceVarP(&f.Topics, "topic", "t", nil, "topic `NAME`, or '*' for all (repeatable)")
	fs.StringArrayVarP(&f.Groups, "group", "g", nil, "group `NAME`, or '*' for all (repeatable)")
	fs.StringArrayVar(&f.TransactionalIDs, "transactional-id", nil, "Kafka transactional `ID`, or '*' for all (repeatable)")
	fs.StringArrayVar(&f.Subjects, "subject", nil, "schema registry subject `NAME`, or '*' for all (repeatable)")
	fs.StringArrayVar(&f.Schedules, "schedule", nil, "schedule `NAME`; once it is allowed to some principals, no others can set it (repeatable)")
	fs.BoolVar(&f.Cluster, "cluster", false, "apply --operation to the cluster")
	fs.BoolVar(&f.Prefix, "prefix", false, "treat names and ids as prefixes")
	fs.StringSliceVar(&f.Operations, "operation", nil, "read, write, create, delete, alter, describe, alter-configs, describe-configs or all (repeatable)")
	fs.BoolVar(&f.Producer, "producer", false, "shortcut for write and create on the topics, write on the transactional ids and schedules, and read and write on the subjects")
	fs.BoolVar(&f.Consumer, "consumer", false, "shortcut for read on the topics, groups and subjects")
	fs.StringVar(&f.Host, "host", "", "apply only to clients with this IP `ADDRESS`, or in this CIDR network")
	fs.BoolVar(&f.Deny, "deny", false, "deny instead of allow")
	return c
}

// Rule is a shorthand for several ACLs of one principal. Its fields are the flags of "broker acls add".
type Rule struct {
	Topics, Groups, Operations []string
	TransactionalIDs, Subjects []string
	Schedules                  []string
	Producer, Consumer         bool
	Cluster, Prefix, Deny      bool
	Host                       string
}

func (f Rule) check() error {
	switch {
	case len(f.Topics)+len(f.Groups)+len(f.TransactionalIDs)+len(f.Subjects)+len(f.Schedules) == 0 && !f.Cluster:
		return errors.New("--topic, --group, --transactional-id, --subject, --schedule or --cluster is required")
	case (f.Producer || f.Consumer) == (len(f.Operations) > 0):
		return errors.New("use either --operation or the shortcuts --producer and --consumer")
	case f.Cluster && len(f.Operations) == 0:
		return errors.New("--cluster needs --operation")
	case f.Consumer && (len(f.Topics) == 0 || len(f.Groups) == 0):
		return errors.New("--consumer needs --topic and --group; to read without a group, use --operation read")
	case f.Producer && !f.Consumer && len(f.Groups) > 0:
		return errors.New("--producer does not apply to --group")
	case f.Consumer && !f.Producer && len(f.TransactionalIDs) > 0:
		return errors.New("--consumer does not apply to --transactional-id")
	case f.Consumer && !f.Producer && len(f.Schedules) > 0:
		return errors.New("--consumer does not apply to --schedule")
	}
	for _, name := range slices.Concat(f.Topics, f.Groups, f.TransactionalIDs, f.Subjects, f.Schedules) {
		if name == "" || strings.HasSuffix(name, "*") && (name != "*" || f.Prefix) {
			return fmt.Errorf("invalid name %q: use a full name, a prefix with --prefix, or '*' alone", name)
		}
	}
	return nil
}

// Expand returns one ACL for each resource and operation. Its errors name flags.
func (f Rule) Expand(principal string) (acls []core.ACL, _ error) {
	if err := f.check(); err != nil {
		return nil, err
	}
	add := func(op core.Operation, resource core.ResourceType, names ...string) {
		for _, name := range names {
			acls = append(acls, core.ACL{Principal: principal, Resource: resource, Name: name, Prefix: f.Prefix && name != "", Operation: op, Deny: f.Deny, Host: f.Host})
		}
	}
	if f.Producer {
		add(core.OpWrite, core.ResourceTopic, f.Topics...)
		add(core.OpCreate, core.ResourceTopic, f.Topics...)
		add(core.OpWrite, core.ResourceTransactionalID, f.TransactionalIDs...)
		add(core.OpWrite, core.ResourceSubject, f.Subjects...)
		add(core.OpWrite, core.ResourceSchedule, f.Schedules...)
	}
	if f.Producer || f.Consumer {
		add(core.OpRead, core.ResourceSubject, f.Subjects...)
	}
	if f.Consumer {
		add(core.OpRead, core.ResourceTopic, f.Topics...)
		add(core.OpRead, core.ResourceGroup, f.Groups...)
	}
	for _, text := range f.Operations {
		op, err := units.ParseEnum(text, core.OpRead, core.OpWrite, core.OpCreate, core.OpDelete, core.OpAlter, core.OpDescribe,
			core.OpAlterConfigs, core.OpDescribeConfigs, core.OpAll)
		if err != nil {
			return nil, fmt.Errorf("--operation: %w", err)
		}
		add(op, core.ResourceTopic, f.Topics...)
		add(op, core.ResourceGroup, f.Groups...)
		add(op, core.ResourceTransactionalID, f.TransactionalIDs...)
		add(op, core.ResourceSubject, f.Subjects...)
		add(op, core.ResourceSchedule, f.Schedules...)
		if f.Cluster {
			add(op, core.ResourceCluster, "")
		}
	}
	return acls, nil
}

// NamesWithCommas returns the names that may have been meant as lists. They are valid, except for topics.
func (f Rule) NamesWithCommas() []string {
	names := slices.Concat(f.Groups, f.TransactionalIDs, f.Subjects, f.Schedules)
	return slices.DeleteFunc(names, func(name string) bool { return !strings.Contains(name, ",") })
}

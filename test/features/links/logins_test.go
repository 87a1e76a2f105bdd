//go:build integration || kafka

package links

import (
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/node/nodetest"
)

func TestCheckNamesWhomTheStandbyWouldLockOut(t *testing.T) {
	t.Parallel()
	auth, login := authentication(t)
	ctx, admin := t.Context(), core.Caller{Principal: core.Superuser}
	source := nodetest.Start(t, auth...)
	source.Create("t", 1)
	primary := source.Core.SecurityAdmin
	reads := func(user, topic string) []core.ACL {
		return []core.ACL{{Principal: user, Resource: core.ResourceTopic, Name: topic, Operation: core.OpRead}}
	}
	for user, topic := range map[string]string{"ann": "t", "stays": "unselected"} {
		must(t, primary.PutUser(ctx, admin, user, "password"))
		must(t, primary.AddACLs(ctx, admin, reads(user, topic)))
	}
	info, key, err := primary.CreateSQSKey(ctx, admin, "ann", "", 0)
	must(t, err)

	b := startTarget(t, source.KafkaAddr, login+", acls: false, http-servers: '"+source.URL+"'", auth...)
	standby := b.Core.SecurityAdmin
	anonymous := []string{"check", "-f", b.file}
	check := b.checkAsAdmin(auth)
	strict := append(check, "--fail-on-lockout")

	b.expect("ann: SQS key "+info.ID, anonymous...)
	b.expect("Logins that were not compared:\n  the standby's accounts", anonymous...)
	b.expect("error: not all logins", append(anonymous, "--fail-on-lockout")...)
	b.expect("names the source itself", append(check, "--broker", source.ClientAddr)...)

	b.expect("The standby would lock out:\n"+
		"  User:ann: the user does not exist there\n"+
		"  User:ann: it has no ACL for a topic there, and the link would copy none\n"+
		"  User:ann: SQS key "+info.ID+" does not exist there, or has expired\nNot carried over", check...)
	b.expect("error: the standby would lock out", strict...)

	must(t, standby.PutUser(ctx, admin, "ann", "password"))
	must(t, standby.AddACLs(ctx, admin, reads("ann", "unselected")))
	b.expect("User:ann: it has no ACL", check...)
	must(t, standby.AddACLs(ctx, admin, reads("ann", "t")))
	importUntil := func(expires time.Time) {
		_, err := standby.ImportToken(ctx, admin, core.TokenImport{TokenSecret: core.TokenSecret{SQSKey: key}, User: "ann", Expires: expires})
		must(t, err)
	}
	importUntil(info.Expires.Add(-time.Hour))
	b.expect("expires earlier there", check...)
	importUntil(info.Expires.Truncate(time.Second)) // as "tokens list" shows it
	b.expect("The standby has every user and token", strict...)
}

func TestCheckNamesAnACLThatOnlyTheSourceHasGrantedAgain(t *testing.T) {
	t.Parallel()
	auth, login := authentication(t)
	ctx, admin := t.Context(), core.Caller{Principal: core.Superuser}
	read := []core.ACL{{Principal: "Cert:etl", Resource: core.ResourceTopic, Name: "t", Operation: core.OpRead}}
	source := nodetest.Start(t, auth...)
	source.Create("t", 1)
	must(t, source.Core.SecurityAdmin.AddACLs(ctx, admin, read))
	b := startTarget(t, source.KafkaAddr, login+", http-servers: '"+source.URL+"'", auth...)
	check := b.checkAsAdmin(auth)
	strict := append(check, "--fail-on-lockout")
	b.expect("", "sync", "old")
	b.expect("The standby has every user and token", strict...)

	standby := b.Core.SecurityAdmin
	must(t, standby.RemoveACLs(ctx, admin, read))
	b.expect(`Cert:etl: its ACL to read topic "t" was removed there`, check...)
	b.expect("error: the standby would lock out", strict...)
	must(t, standby.AddACLs(ctx, admin, read))
	b.expect("The standby has every user and token", strict...)
}

func TestCheckNamesTheAnonymousClientsOfAnOpenSource(t *testing.T) {
	t.Parallel()
	auth, _ := authentication(t)
	source := nodetest.Start(t)
	source.Create("t", 1)
	b := startTarget(t, source.KafkaAddr, "http-servers: '"+source.URL+"'", auth...)
	b.expect("User:ANONYMOUS: it has no ACL", b.checkAsAdmin(auth)...)
}

// checkAsAdmin returns the arguments of a check that can read the accounts of b. auth is its flags.
func (b target) checkAsAdmin(auth []string) []string {
	nodetest.Await(b.t, "the standby has loaded its accounts", func() bool {
		_, err := b.Core.SecurityAdmin.ListUsers(b.t.Context(), core.Caller{Principal: core.Superuser})
		return err == nil
	})
	return []string{"check", "-f", b.file, "--user=admin", "--password-file=" + strings.TrimPrefix(auth[1], "--admin-password-file=")}
}

//go:build integration

package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// generateToken saves a new secret, and returns it.
func (a *applyTest) generateToken(file string, flags ...string) string {
	secret := mustRun(a.t, nil, "", append([]string{"tokens", "generate"}, flags...)...)
	a.save(file, secret)
	return secret
}

func dateIn(years int) string { return time.Now().AddDate(years, 0, 0).Format(time.DateOnly) }

func TestApplyTokens(t *testing.T) {
	a := newApplyTest(t)
	token := a.generateToken("shop.token")
	key := a.generateToken("shop.env", "--sqs")
	file := func(expires, keyFile string) string {
		return fmt.Sprintf(`users: [{name: shop, passwordFile: shop.txt}]
tokens:
  - {user: shop, secretFile: shop.token, expires: %[1]s, description: web}
  - {user: shop, secretFile: %[2]s, expires: %[1]s}`, expires, keyFile)
	}
	out := a.apply("admin", file(dateIn(1), "shop.env"), 0, "")
	a.wantWrites(3)
	if strings.Count(out, " created.") != 3 || strings.Contains(out, strings.TrimSpace(token)) {
		t.Errorf("unexpected output:\n%s", out)
	}

	// Kubernetes mounts a Secret as a directory.
	if err := os.Mkdir(filepath.Join(a.dir, "mounted"), 0o700); err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(key) {
		name, value, _ := strings.Cut(line, "=")
		a.save("mounted/"+name, value)
	}
	a.apply("admin", file(dateIn(1), "mounted"), 0, "--check")
	a.wantWrites(0)
	if list := a.run("admin", 0, "tokens list"); strings.Count(list, "never") != 2 {
		t.Errorf("a comparison counts as a use:\n%s", list)
	}
	a.wantText(mustRun(t, a.broker, "", "whoami", "--token-file", filepath.Join(a.dir, "shop.token")), "User:shop")

	a.wantText(a.apply("admin", file(dateIn(2), "shop.env"), 3, "--check"), "expires: "+dateIn(1))
	a.wantText(a.apply("admin", file("2020-01-01", "shop.env"), 1, ""), "tokens revoke")
	a.wantText(a.apply("admin", file("2030", "shop.env"), 1, ""), "skein.yaml:3", "use a date")
	a.wantText(a.apply("admin", file(dateIn(1), "shop.txt"), 1, ""), "skein.yaml:4", "tokens generate")
	a.wantText(a.apply("admin", file(dateIn(1), "shop.token"), 1, ""), "already defined")
	a.wantText(a.apply("admin", file(dateIn(1), strings.TrimSpace(token)), 1, ""), "must name a file")

	otherKey := a.generateToken("other.env", "--sqs")
	a.save("mixed.env", strings.Fields(key)[0]+"\n"+strings.Fields(otherKey)[1])
	a.wantText(a.apply("admin", file(dateIn(1), "mixed.env"), 1, "--check"), "another secret")
	a.wantText(a.apply("admin", "tokens: [{user: shop, secretFile: other.env, expires: 2020-01-01}]", 0, ""), "expired at 2020")
	a.wantText(a.apply("admin", "apply: {tokens: [{user: shop, secret: s, sqs: true, expires: 2020-01-01}]}", 0, ""), "neither compared nor set")
	a.wantWrites(0)
}

func TestTokensImport(t *testing.T) {
	a := newApplyTest(t)
	a.generateToken("token")
	file := filepath.Join(a.dir, "token")
	a.wantText(a.run("admin", 2, "tokens import admin --secret-file", file), "--expires")
	a.wantText(a.run("admin", 0, "tokens import admin --description ci --expires "+dateIn(1), "--secret-file", file), "expires at "+dateIn(1))
	a.run("admin", 0, "tokens import admin --expires "+dateIn(2), "--secret-file", file)
	a.wantText(mustRun(t, a.broker, "", "tokens", "list", "--token-file", file), dateIn(2), `"ci"`)
}

func TestApplyRevivesNoRevokedToken(t *testing.T) {
	a := newApplyTest(t)
	token := a.generateToken("shop.token")
	file := "users: [{name: shop, passwordFile: shop.txt}]\ntokens: [{user: shop, secretFile: shop.token, expires: " + dateIn(1) + "}]"
	a.apply("admin", file, 0, "")
	a.run("admin", 0, "tokens revoke", strings.Split(token, "_")[1])
	a.wantWrites(3)
	a.wantText(a.apply("admin", file, 1, ""), "skein.yaml:2", "was revoked")
	a.wantWrites(0)
}

func TestApplyRevivesNoTokenOfADeletedUser(t *testing.T) {
	a := newApplyTest(t)
	a.generateToken("shop.token")
	file := "users: [{name: shop, passwordFile: shop.txt}]\ntokens: [{user: shop, secretFile: shop.token, expires: " + dateIn(1) + "}]"
	a.apply("admin", file, 0, "")
	a.run("admin", 0, "users delete shop --yes")
	a.wantWrites(3)
	a.wantText(a.apply("admin", file, 0, ""), "user shop was deleted")
	a.wantText(a.apply("admin", file, 1, "--yes"), "skein.yaml:2", "was revoked", "broker tokens generate")
	a.wantWrites(0)

	a.generateToken("shop.token")
	a.apply("admin", file, 0, "--yes")
	a.wantWrites(2)
}

func TestTokensImportReadsSpellingsOfAKey(t *testing.T) {
	a := newApplyTest(t)
	key := a.generateToken("key", "--sqs")
	args := "tokens import admin --expires " + dateIn(1) + " --secret-file"
	profile := strings.NewReplacer("AWS_ACCESS_KEY_ID=", "aws_access_key_id = ", "AWS_SECRET_ACCESS_KEY=", "aws_secret_access_key = ")
	for _, text := range []string{
		"[default]\n" + profile.Replace(key),
		strings.ReplaceAll(key, "\n", " # shop\r\n"),
	} {
		a.run("admin", 0, args, a.save("spelled", text))
	}
	both := a.save("both", key+a.generateToken("other", "--sqs"))
	a.wantText(a.run("admin", 2, args, both), "several SQS keys")
}

package validate

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	corev1 "k8s.io/api/core/v1"
)

func twoTokens(expires string) string {
	return secured(fmt.Sprintf(`tokens: [{user: web, secret: bearer, expires: 2030-01-01}, {user: app, secret: key, sqs: true, expires: %s}]`, expires))
}

func TestApplyMountsTokensWhereItsFileNamesThem(t *testing.T) {
	r := release{}.upgrade(t, chart, twoTokens("2030-01-01"))
	users := map[string]any{} // by secretFile
	file := typed[corev1.ConfigMap](t, r["configmaps/skein-apply"]).Data["skein.yaml"]
	for _, entry := range values(t, file)["tokens"].([]any) {
		fields := entry.(map[string]any)
		users[fields["secretFile"].(string)] = fields["user"]
		if len(fields) != 3 || !strings.HasPrefix(fields["expires"].(string), "2030-01-01") {
			t.Errorf("the file has the entry %v", fields)
		}
	}
	var mounted []string
	const otherSources = 3 // the file, the CA and the admin's password
	for _, source := range applyPod(t, r).Spec.Volumes[0].Projected.Sources[otherSources:] {
		for _, item := range source.Secret.Items {
			secretFile := strings.TrimSuffix(item.Path, "/"+item.Key)
			mounted = append(mounted, fmt.Sprint(users[secretFile], " ", source.Secret.Name, "/", item.Key))
		}
	}
	if want := []string{"web bearer/token", "app key/AWS_ACCESS_KEY_ID", "app key/AWS_SECRET_ACCESS_KEY"}; !slices.Equal(mounted, want) {
		t.Errorf("the Job mounts %q, want %q", mounted, want)
	}
}

// Applying an unchanged token again would undo its revocation.
func TestUpgradeAppliesOnlyChangedTokens(t *testing.T) {
	in := newInstallation(t)
	in.create("Secret", "bearer", "data: {token: b2xk}", "kubectl")
	in.create("Secret", "key", "data: {AWS_ACCESS_KEY_ID: b2xk, AWS_SECRET_ACCESS_KEY: b2xk}", "kubectl")
	in.expect(twoTokens("2030-01-01"), "tokens/app", "tokens/web")
	in.expect(twoTokens("2030-01-01"))
	in.create("Secret", "bearer", "data: {token: bmV3}", "kubectl")
	in.expect(twoTokens("2030-01-01"), "tokens/web")
	in.create("Secret", "key", "data: {AWS_ACCESS_KEY_ID: bmV3, AWS_SECRET_ACCESS_KEY: bmV3}", "kubectl")
	in.expect(twoTokens("2030-01-01"), "tokens/app")
	in.expect(twoTokens("2031-01-01"), "tokens/app")
	in.rollback()
	in.expect(twoTokens("2030-01-01"))
}

func TestApplyRejectsMistakesInTokens(t *testing.T) {
	const entry = "{user: a, secret: b, expires: 2030-01-01}"
	for text, want := range map[string]string{
		"apply: {tokens: [" + entry + "]}":                              "security.enabled",
		secured("tokens: [" + entry + ", " + entry + "]"):               "listed twice",
		secured("tokens: [{user: a, secret: b}]"):                       "expires",
		secured("tokens: [{user: a, secret: '', expires: 2030-01-01}]"): "secret has no value",
	} {
		if _, err := ChartInCluster(chart, "skein", "prod", openValues(t, text), release{}.serve(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

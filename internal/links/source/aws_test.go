package source

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// startAWS returns the URL of a mock of STS and of a container's credentials. The access key that it
// issues describes the request.
func startAWS(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		action, expiry := r.FormValue("Action"), time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
		if action == "" {
			fmt.Fprintf(w, `{"AccessKeyId":"container","SecretAccessKey":"hush","Token":"session","Expiration":%q}`, expiry)
			return
		}
		_, signer, _ := strings.Cut(r.Header.Get("Authorization"), "Credential=")
		signer, _, _ = strings.Cut(signer, "/")
		fmt.Fprintf(w, `<%[1]sResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><%[1]sResult><Credentials><AccessKeyId>%s-by-%s</AccessKeyId>
			<SecretAccessKey>hush</SecretAccessKey><SessionToken>session</SessionToken><Expiration>%s</Expiration></Credentials></%[1]sResult></%[1]sResponse>`,
			action, r.FormValue("RoleArn"), signer+r.FormValue("WebIdentityToken"), expiry)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestAWSCredentials(t *testing.T) {
	for _, variable := range os.Environ() { // the test must not use the machine's identity
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "AWS_") {
			t.Setenv(name, "")
		}
	}
	mock, profiles := startAWS(t), tempFile(t, "[msk]\naws_access_key_id=profile\naws_secret_access_key=hush\n")
	t.Setenv("AWS_CONFIG_FILE", tempFile(t, ""))
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", profiles)
	t.Setenv("AWS_ENDPOINT_URL_STS", mock)
	t.Setenv("AWS_REGION", "eu-west-1")

	fake, err := kfake.NewCluster(kfake.NumBrokers(1))
	must(t, err)
	defer fake.Close()
	var login atomic.Value // the access key and session token of the last one
	fake.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
		fake.KeepControl()
		switch req := req.(type) {
		case *kmsg.SASLHandshakeRequest:
			return req.ResponseKind(), nil, req.Mechanism == "AWS_MSK_IAM"
		case *kmsg.SASLAuthenticateRequest:
			var fields map[string]string
			err := json.Unmarshal(req.SASLAuthBytes, &fields)
			if key, scope, _ := strings.Cut(fields["x-amz-credential"], "/"); strings.HasSuffix(scope, "/eu-west-1/kafka-cluster/aws4_request") {
				login.Store(key + " " + fields["x-amz-security-token"])
			}
			resp := req.ResponseKind().(*kmsg.SASLAuthenticateResponse)
			resp.SASLAuthBytes = []byte(`{"version":"2020_10_22"}`)
			return resp, err, true
		}
		return nil, nil, false
	})

	jaas := func(options string) string {
		return withProperties(t, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=AWS_MSK_IAM",
			"sasl.jaas.config=software.amazon.msk.auth.iam.IAMLoginModule required "+options+";")
	}
	oauth := withProperties(t, "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=OAUTHBEARER",
		"sasl.login.callback.handler.class=software.amazon.msk.auth.iam.IAMOAuthBearerLoginCallbackHandler")
	type env = map[string]string
	keys := env{"AWS_ACCESS_KEY_ID": "env", "AWS_SECRET_ACCESS_KEY": "hush", "AWS_SESSION_TOKEN": "token"}
	for name, c := range map[string]struct {
		settings       string
		env            env
		login, failure string
	}{
		"environment":  {settings: jaas(""), env: keys, login: "env token"},
		"link":         {settings: "sasl: {mechanism: aws_msk_iam}", env: keys, login: "env token"},
		"OAUTHBEARER":  {settings: oauth, env: keys, login: "env token"},
		"profile":      {settings: jaas(`awsProfileName="msk"`), env: keys, login: "profile "},
		"AWS_PROFILE":  {settings: jaas(""), env: env{"AWS_PROFILE": "msk"}, login: "profile "},
		"role":         {settings: jaas(`awsRoleArn="role"`), env: keys, login: "role-by-env session"},
		"role's keys":  {settings: jaas(`awsRoleArn="role" awsRoleAccessKeyId="own" awsRoleSecretAccessKey="hush"`), env: keys, login: "role-by-own session"},
		"web identity": {settings: jaas(""), env: env{"AWS_WEB_IDENTITY_TOKEN_FILE": tempFile(t, "jwt"), "AWS_ROLE_ARN": "pod"}, login: "pod-by-jwt session"},
		"container":    {settings: jaas(""), env: env{"AWS_CONTAINER_CREDENTIALS_FULL_URI": mock}, login: "container session"},
		"none":         {settings: jaas(""), failure: "neither AWS_ACCESS_KEY_ID nor a workload identity is set"},
		"no secret":    {settings: jaas(""), env: env{"AWS_ACCESS_KEY_ID": "env"}, failure: "cannot log in"},
		"half":         {settings: jaas(`awsRoleSecretAccessKey="hush"`), failure: "must be set together"},
		"password":     {settings: "sasl: {mechanism: AWS_MSK_IAM, password: hush}", failure: "takes no username, password"},
	} {
		t.Run(name, func(t *testing.T) {
			for name, value := range c.env {
				t.Setenv(name, value)
			}
			login.Store("")
			if err := logIn(t, fake.ListenAddrs()[0], c.settings); c.failure != "" {
				expectError(t, err, c.failure)
			} else if err != nil || login.Load() != c.login {
				t.Errorf("logged in as %q, want %q: %v", login.Load(), c.login, err)
			}
		})
	}
}

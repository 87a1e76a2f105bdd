//go:build ecosystem

package sqsclients

import (
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// OpenTofu, with Terraform's AWS provider, creates, changes and destroys queues, and plans no change in
// between. The provider's waiters take several minutes, however fast the server is.
func TestTerraform(t *testing.T) {
	prefix := harness.Install(t, "micromamba create -q -y -p ./tofu -c conda-forge opentofu=1.11.5 terraform-provider-aws=6.46.0") + "/tofu"
	isolate(t, func(t *testing.T) {
		c := startCluster(t)
		key := c.newKey(t, "admin")
		reattach := startProvider(t, key, prefix)
		dir := t.TempDir()
		harness.CopyInto(t, dir, "testdata/terraform/main.tf")
		tofu := func(args ...string) {
			t.Helper()
			cmd := key.command(t, append([]string{prefix + "/bin/tofu", "-chdir=" + dir}, args...)...)
			cmd.Env = append(cmd.Env, "CHECKPOINT_DISABLE=1", "TF_INPUT=0", "TF_CLI_ARGS=-no-color", "TF_VAR_endpoint="+key.url, reattach)
			output(t, cmd)
			t.Log("tofu", args)
		}
		wantStatus := func(status int) {
			t.Helper()
			for _, name := range []string{"standard", "dead", "orders.fifo", "dead.fifo"} {
				c.Live()[0].Must(t, status, "GET", harness.AdminPort, "/v1/queues/"+name, "")
				c.Live()[0].Must(t, status, "GET", harness.AdminPort, "/v1/topics/"+name, "")
			}
		}

		for _, variable := range []string{"-var=changed=false", "-var=changed=true"} {
			tofu("apply", "-auto-approve", variable)
			tofu("plan", "-detailed-exitcode", variable) // it fails if it plans a change
			wantStatus(http.StatusOK)
		}
		tofu("destroy", "-auto-approve", "-var=changed=true")
		wantStatus(http.StatusNotFound)
	})
}

// startProvider returns the variable that makes OpenTofu use one running provider. Otherwise each command
// hashes the large executable, and starts it several times.
func startProvider(t *testing.T, key endpoint, prefix string) string {
	binaries, err := filepath.Glob(prefix + "/plugins/registry.terraform.io/hashicorp/aws/*/*/terraform-provider-aws*")
	if len(binaries) != 1 {
		t.Fatalf("found the providers %v (%v), want one", binaries, err)
	}
	binary := binaries[0]
	cmd := exec.CommandContext(t.Context(), binary, "-debug") // it outlasts commandTimeout
	cmd.Env = append(key.command(t, binary).Env, "CHECKPOINT_DISABLE=1", "TF_LOG=error")
	provider := harness.StartProcess(t, "the provider", commandTimeout, cmd)
	variable := regexp.MustCompile(`TF_REATTACH_PROVIDERS='(.*)'`)
	provider.Await("it listens", func() bool { return variable.MatchString(provider.Output()) })
	return "TF_REATTACH_PROVIDERS=" + variable.FindStringSubmatch(provider.Output())[1]
}

//go:build cluster || ecosystem

package sqsclients

import (
	"context"
	"flag"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

// isolatedEnv is set in the copy of the test binary that runs inside the namespace.
const isolatedEnv = "SKEIN_TEST_ISOLATED"

// commandTimeout bounds a client program, and each wait for its progress.
const commandTimeout = 4 * time.Minute

func TestMain(m *testing.M) { harness.Main(m) }

// isolate runs body in a network namespace that has only loopback, and fails if it cannot make one.
//
// It starts the test binary again for this top-level test alone, so the statements before isolate
// run twice. Put calls of harness.Install there: the first run downloads, and the second finds the
// cache. The namespace is the test's own, so fixed ports are safe. A PID namespace ends every process
// that the test leaves behind, such as the children of a prefork worker.
func isolate(t *testing.T, body func(t *testing.T)) {
	t.Helper()
	if os.Getenv(isolatedEnv) != "" {
		requireIsolation(t)
		body(t)
		return
	}

	args := []string{"--net", "--pid", "--mount-proc", "--kill-child"}
	if os.Geteuid() != 0 {
		args = append(args, "--map-root-user")
	}
	// The shell stays as process 1, which reaps orphans.
	args = append(args, "sh", "-ec", `ip link set lo up; "$@"; exit`, "sh")
	args = append(args, sameTest(t)...)

	var out strings.Builder
	cmd := exec.CommandContext(t.Context(), "unshare", args...)
	cmd.Env = isolatedEnvironment(t)
	cmd.Stdout = io.MultiWriter(&out, t.Output())
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		t.Fatalf("run in a network namespace: %v", err)
	}
	if strings.Contains(out.String(), "--- SKIP: "+t.Name()+" ") {
		t.Skip("skipped in the namespace")
	}
	if !strings.Contains(out.String(), "--- PASS: "+t.Name()+" ") {
		t.Fatal("the test did not run in the namespace")
	}
}

// sameTest returns the command line that runs only t, with the subtests that -run selects.
func sameTest(t *testing.T) []string {
	binary, err := os.Executable()
	check(t, err)
	pattern := "^" + t.Name() + "$"
	if _, subtests, ok := strings.Cut(flag.Lookup("test.run").Value.String(), "/"); ok {
		pattern += "/" + subtests
	}
	args := []string{binary, "-test.v", "-test.run", pattern}
	if deadline, ok := t.Deadline(); ok {
		args = append(args, "-test.timeout", time.Until(deadline).String())
	}
	return args
}

// isolatedEnvironment inherits only the variables that it lists, so no AWS or proxy setting gets in.
func isolatedEnvironment(t *testing.T) []string {
	broker, err := harness.Binary()
	check(t, err)
	cache, err := os.UserCacheDir()
	check(t, err)
	env := []string{
		isolatedEnv + "=1",
		harness.BinaryEnv + "=" + broker,
		"XDG_CACHE_HOME=" + cache,
		"HOME=" + t.TempDir(),
		"LANG=C.UTF-8",
		"AWS_EC2_METADATA_DISABLED=true",
		// Java finds the home directory without HOME.
		"AWS_CONFIG_FILE=" + os.DevNull,
		"AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
	}
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "=")
		switch name {
		case "PATH", "LD_LIBRARY_PATH", "TMPDIR", "JAVA_HOME", "SKEIN_SOAK", "SKEIN_TEST_NEED_TOOLS", harness.LogsEnv:
			env = append(env, variable)
		}
	}
	return env
}

// requireIsolation fails the test unless it runs under isolate. Interfaces that are down carry no
// traffic; some kernels put such tunnel devices in every namespace.
func requireIsolation(t *testing.T) {
	t.Helper()
	if os.Getenv(isolatedEnv) == "" {
		t.Fatal("clients may run only under isolate")
	}
	interfaces, err := net.Interfaces()
	check(t, err)
	for _, device := range interfaces {
		isUp := device.Flags&net.FlagUp != 0
		isLoopback := device.Flags&net.FlagLoopback != 0
		if isUp && !isLoopback {
			t.Fatalf("the network namespace has the interface %s", device.Name)
		}
	}
}

// An endpoint is what an SDK needs to reach a server on loopback.
type endpoint struct {
	url       string
	accessKey string
	secretKey string
	caFile    string // empty without TLS
}

// openEndpoint returns the endpoint of a server that ignores signatures.
func openEndpoint(url string) endpoint {
	return endpoint{url: url, accessKey: "test", secretKey: "test"}
}

// command returns a client program whose environment has the endpoint and its static credentials. It
// is killed after commandTimeout, or when the test ends.
func (e endpoint) command(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	requireIsolation(t)
	ctx, cancel := context.WithTimeout(t.Context(), commandTimeout)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = 5 * time.Second
	cmd.Env = append(os.Environ(),
		"AWS_ENDPOINT_URL="+e.url,
		"AWS_ACCESS_KEY_ID="+e.accessKey,
		"AWS_SECRET_ACCESS_KEY="+e.secretKey,
		"AWS_REGION=us-east-1",
		"AWS_DEFAULT_REGION=us-east-1",
	)
	if e.caFile != "" {
		cmd.Env = append(cmd.Env, "AWS_CA_BUNDLE="+e.caFile, "NODE_EXTRA_CA_CERTS="+e.caFile)
	}
	return cmd
}

// output runs cmd, which must succeed, and returns its standard output.
func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s\n%s", cmd, err, out, &stderr)
	}
	return string(out)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestClientsAreIsolated(t *testing.T) {
	if os.Getenv(isolatedEnv) == "" {
		t.Setenv("AWS_PROFILE", "inherited")
		t.Setenv("https_proxy", "inherited")
	}
	isolate(t, func(t *testing.T) {
		client := openEndpoint("http://127.0.0.1:9250")
		env := output(t, client.command(t, "env"))
		if strings.Contains(env, "=inherited") || !strings.Contains(env, "AWS_EC2_METADATA_DISABLED=true") {
			t.Errorf("a client has the environment:\n%s", env)
		}
		if routes := output(t, client.command(t, "ip", "route")); routes != "" {
			t.Errorf("a client has the routes:\n%s", routes)
		}
	})
}

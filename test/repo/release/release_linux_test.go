//go:build ecosystem

package release

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/skeinmq/skein/test/harness"
)

var targets = flag.String("targets", "linux_amd64,linux_arm64,darwin_amd64,darwin_arm64,windows_amd64",
	"the targets to release, which must include this machine's")

const (
	module  = "github.com/skeinmq/skein"
	version = "0.0.1-rc.1" // no file declares it
)

func TestRelease(t *testing.T) {
	harness.Need(t, "goreleaser", "syft", "buildah", "helm", "oras", "npm", "pip", "crane", "docker-registry")
	isolateTools(t)
	host := startRegistry(t)
	registry := host + "/team"
	source := cloneRepository(t)
	script := []string{"deploy/release.sh", "--plain-http", "--targets", *targets, registry, "v" + version}

	anonymous := exec.CommandContext(t.Context(), "bash", script...)
	anonymous.Dir = source
	out, err := anonymous.CombinedOutput()
	if err == nil {
		t.Fatal("the release succeeded without a login")
	}
	wantContains(t, "the output without a login", string(out), "cannot push to "+registry)

	run(t, "", "oras", "login", "--plain-http", "--username", "ann", "--password", "secret", host)
	run(t, source, "bash", script...)
	changes := run(t, source, "git", "status", "--porcelain") + run(t, source, "git", "tag")
	if changes != "" {
		t.Errorf("the release changed the repository: %s", changes)
	}

	files := t.TempDir()
	run(t, files, "oras", "pull", "--plain-http", registry+"/skein-files:"+version)
	run(t, files, "sha256sum", "--check", "checksums.txt")
	run(t, source, "diff", "-r", "dist/"+version, files)

	image := registry + "/skein:" + version
	image += "@" + run(t, "", "crane", "digest", "--insecure", image)
	t.Run("chart", func(t *testing.T) { checkChart(t, registry, image) })
	t.Run("libraries", func(t *testing.T) { checkLibraries(t, files) })
	for target := range strings.SplitSeq(*targets, ",") {
		t.Run(target, func(t *testing.T) {
			goos, goarch, _ := strings.Cut(target, "_")
			binary := checkArchive(t, files, goos, goarch)
			if goos != "linux" {
				return
			}
			pulled := pullImage(t, image, goarch)
			run(t, "", "cmp", binary, filepath.Join(pulled.root, "broker"))
			pulled.checkContents(t)
			if goarch == runtime.GOARCH {
				pulled.checkRuns(t)
			}
		})
	}
}

func TestGoInstallOfATag(t *testing.T) {
	source := cloneRepository(t)
	run(t, source, "git", "tag", "--no-sign", "v"+version)

	// A private module cache keeps the tag out of the real one, which supplies the dependencies.
	downloads := "file://" + run(t, "", "go", "env", "GOMODCACHE") + "/cache/download"
	t.Setenv("GOPROXY", downloads+","+run(t, "", "go", "env", "GOPROXY"))
	t.Setenv("GOMODCACHE", t.TempDir())
	t.Setenv("GONOPROXY", module)
	t.Setenv("GOSUMDB", "off")
	t.Setenv("GIT_ALLOW_PROTOCOL", "file")
	t.Setenv("GIT_CONFIG_COUNT", "1")
	t.Setenv("GIT_CONFIG_KEY_0", "url.file://"+source+".insteadOf")
	t.Setenv("GIT_CONFIG_VALUE_0", "https://"+module)
	bin := t.TempDir()
	t.Setenv("GOBIN", bin)
	run(t, bin, "go", "install", "-modcacherw", module+"/cmd/broker@v"+version)

	host := harness.FreeHost(t)
	checkServes(t, host, exec.CommandContext(t.Context(), bin+"/broker", "dev", "--bind", host))
	wantContains(t, "the version", run(t, bin, "./broker", "version"), "skein v"+version+" ")
}

func checkChart(t *testing.T, registry, image string) {
	dir := t.TempDir()
	run(t, dir, "helm", "pull", "--plain-http", "--untar", "--version", version, "oci://"+registry+"/charts/skein")
	manifests := run(t, dir, "helm", "template", "skein", "./skein", "--set", "replicas=3,security.enabled=false")
	wantContains(t, "the chart", manifests, fmt.Sprintf("image: %q", image))
	wantContains(t, "the chart", manifests, fmt.Sprintf("app.kubernetes.io/version: %q", version))

	manifests = run(t, dir, "helm", "template", "skein", "./skein", "--set", "replicas=3,security.enabled=false,image.tag=patched")
	wantContains(t, "the chart with another tag", manifests, fmt.Sprintf("image: %q", registry+"/skein:patched"))
}

func checkLibraries(t *testing.T, files string) {
	python := t.TempDir()
	run(t, files, "pip", "install", "--target", python, "skeinmq-0.0.1rc1-py3-none-any.whl")
	run(t, python, "python3", "-c", "from skeinmq import Client")

	node := t.TempDir()
	run(t, node, "npm", "install", "--prefix", ".", "--no-audit", filepath.Join(files, "skeinmq-"+version+".tgz"))
	run(t, node, "node", "--input-type=module", "--eval", "import { Client } from 'skeinmq'")
}

// checkArchive unpacks a target's archive, and returns the path of its binary.
func checkArchive(t *testing.T, files, goos, goarch string) string {
	dir := t.TempDir()
	archive := filepath.Join(files, fmt.Sprintf("skein_%s_%s_%s", version, goos, goarch))
	binary := filepath.Join(dir, "broker")
	if goos == "windows" {
		archive += ".zip"
		binary += ".exe"
		run(t, dir, "python3", "-m", "zipfile", "--extract", archive, ".")
	} else {
		archive += ".tar.gz"
		run(t, dir, "tar", "-xzf", archive)
	}
	for _, name := range []string{
		"LICENSE", "THIRD-PARTY-NOTICES", "skein.service",
		"completions/broker.bash", "completions/_broker", "completions/broker.fish", "completions/broker.ps1",
	} {
		if readFile(t, dir, name) == "" {
			t.Errorf("the archive's %s is empty", name)
		}
	}

	build := run(t, "", "go", "version", "-m", binary)
	for _, want := range []string{"GOOS=" + goos, "GOARCH=" + goarch, "CGO_ENABLED=0", "\tdep\t"} {
		wantContains(t, "the build information", build, want)
	}
	sbom := readFile(t, archive+".spdx.json")
	for line := range strings.Lines(build) {
		fields := strings.Fields(line)
		if fields[0] == "dep" {
			wantContains(t, "the SBOM", sbom, `"`+fields[1]+`"`)
		}
	}
	return binary
}

// checkServes starts a broker, produces a record and loads the console.
func checkServes(t *testing.T, host string, broker *exec.Cmd) {
	url := "http://" + host + ":9250"
	harness.StartProcess(t, "broker", time.Minute, broker).Await("readiness", func() bool {
		return strings.HasPrefix(request(t, "GET", url+"/healthz/ready", ""), "200 OK")
	})
	wantContains(t, "the produce response", request(t, "POST", url+"/v1/topic/orders/messages", "{}"), "200 OK")
	wantContains(t, "the console", request(t, "GET", url+"/ui/", ""), "<html")
}

// isolateTools keeps the test apart from the user's logins and images.
func isolateTools(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("DOCKER_CONFIG", dir)
	t.Setenv("HELM_CONFIG_HOME", dir)
	storage := fmt.Sprintf("[storage]\ndriver = 'vfs'\ngraphroot = '%[1]s/images'\nrunroot = '%[1]s/run'\n", dir)
	t.Setenv("CONTAINERS_STORAGE_CONF", tempFile(t, storage))
}

// startRegistry returns the address of a registry that admits only ann, with the password "secret".
func startRegistry(t *testing.T) string {
	const htpasswd = "ann:$2b$04$95oOP72c/QaWzbQRU4cqSu6rhY1jXxjZFqiJxJ31Gcw2m/egNmk/S"
	address := harness.FreeHost(t) + ":5000"
	config := fmt.Sprintf(`
version: 0.1
log: {level: error, accesslog: {disabled: true}}
http: {addr: %q}
storage: {filesystem: {rootdirectory: %q}}
auth: {htpasswd: {realm: test, path: %q}}
`, address, t.TempDir(), tempFile(t, htpasswd))
	cmd := exec.CommandContext(t.Context(), "docker-registry", "serve", tempFile(t, config))
	harness.StartProcess(t, "registry", time.Minute, cmd).Await("readiness", func() bool {
		return strings.HasPrefix(request(t, "GET", "http://"+address, ""), "200 OK")
	})
	return address
}

func cloneRepository(t *testing.T) string {
	dir := t.TempDir()
	run(t, repository, "git", "clone", "--no-tags", ".", dir)
	return dir
}

func tempFile(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	err := os.WriteFile(path, []byte(content), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// request returns the response's status followed by its body, or the error's text.
func request(t *testing.T, method, url, body string) string {
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	client := http.Client{Timeout: time.Minute}
	response, err := client.Do(req)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	content, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return response.Status + "\n" + string(content)
}

func run(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	return output(t, cmd)
}

// output returns the trimmed standard output of a command that must succeed.
func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s\n%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

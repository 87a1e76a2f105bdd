//go:build ecosystem

package release

import (
	"crypto/x509"
	"encoding/json"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// A pulledImage is one platform's configuration, and the directory that holds its files.
type pulledImage struct {
	root         string
	Architecture string
	Config       struct {
		User, StopSignal      string
		Env, Entrypoint, Cmd  []string
		ExposedPorts, Volumes map[string]struct{}
		Healthcheck           struct{ Test []string }
	}
}

// pullImage needs root, to preserve the owners of files.
func pullImage(t *testing.T, reference, goarch string) pulledImage {
	image := pulledImage{root: t.TempDir()}
	platform := "--platform=linux/" + goarch
	config := run(t, "", "crane", "config", "--insecure", platform, reference)
	err := json.Unmarshal([]byte(config), &image)
	if err != nil {
		t.Fatal(err)
	}
	if image.Architecture != goarch {
		t.Errorf("the image for %s declares the architecture %q", goarch, image.Architecture)
	}
	archive := filepath.Join(t.TempDir(), "image.tar")
	run(t, "", "crane", "export", "--insecure", platform, reference, archive)
	run(t, image.root, "tar", "--numeric-owner", "-xf", archive)
	return image
}

func (i pulledImage) checkContents(t *testing.T) {
	keys := func(set map[string]struct{}) string { return strings.Join(slices.Sorted(maps.Keys(set)), " ") }
	dockerfile := readFile(t, repository, "Dockerfile")
	for _, instruction := range []string{
		"USER " + i.Config.User,
		"STOPSIGNAL " + i.Config.StopSignal,
		"VOLUME " + keys(i.Config.Volumes),
		"EXPOSE " + strings.ReplaceAll(keys(i.Config.ExposedPorts), "/tcp", ""),
	} {
		wantContains(t, "the Dockerfile", dockerfile, "\n"+instruction+"\n")
	}

	files := strings.Split(run(t, i.root, "find", "-mindepth", "1", "-printf", `%P %m %U:%G\n`), "\n")
	slices.Sort(files)
	want := []string{
		"LICENSE 644 0:0",
		"THIRD-PARTY-NOTICES 644 0:0",
		"broker 755 0:0",
		"data 755 65532:65532",
		"etc 755 0:0",
		"etc/ssl 755 0:0",
		"etc/ssl/certs 755 0:0",
		"etc/ssl/certs/ca-certificates.crt 644 0:0",
		"tmp 1777 0:0",
	}
	if !slices.Equal(files, want) {
		t.Errorf("the image has the files\n%q, want\n%q", files, want)
	}
	wantContains(t, "the notices", readFile(t, i.root, "THIRD-PARTY-NOTICES"), "Apache License")
	roots := readFile(t, i.root, "etc/ssl/certs/ca-certificates.crt")
	if !x509.NewCertPool().AppendCertsFromPEM([]byte(roots)) {
		t.Error("the image has no CA roots")
	}
}

// checkRuns runs the image's command and health check as its user, with its files as the root.
func (i pulledImage) checkRuns(t *testing.T) {
	run(t, i.root, "mkdir", "proc") // every container engine mounts it
	proc := filepath.Join(i.root, "proc")
	err := syscall.Mount("/proc", proc, "", syscall.MS_BIND, "")
	if err != nil {
		t.Fatalf("mount /proc: %v", err)
	}
	t.Cleanup(func() {
		err := syscall.Unmount(proc, syscall.MNT_DETACH)
		if err != nil {
			t.Error(err)
		}
	})

	host := harness.FreeHost(t)
	inside := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = "/"
		cmd.Env = slices.Concat(i.Config.Env, []string{"SKEIN_BROKERS=" + host, "SKEIN_AUTH=off"})
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Chroot:     i.root,
			Credential: &syscall.Credential{Uid: 65532, Gid: 65532},
			Pdeathsig:  syscall.SIGKILL,
		}
		return cmd
	}
	wantContains(t, "the version", output(t, inside("/broker", "version")), "skein v"+version+" ")
	checkServes(t, host, inside(slices.Concat(i.Config.Entrypoint, i.Config.Cmd)...))
	check := i.Config.Healthcheck.Test
	if len(check) < 2 {
		t.Fatalf("the image has no health check: %q", check)
	}
	output(t, inside(check[1:]...)) // the first word is CMD
}

package release

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const repository = "../../.."

func readFile(t *testing.T, path ...string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func wantContains(t *testing.T, name, text, want string) {
	t.Helper()
	if !strings.Contains(text, want) {
		t.Errorf("%s lacks %q:\n%.2000s", name, want, text)
	}
}

// An installation from Git has these versions. The release workflow compares the first with its tag.
func TestDeclaredVersionsAgree(t *testing.T) {
	declaration := regexp.MustCompile(`(?m)^ *"?version"? ?[:=] "?([^"\s]+)`)
	versionOf := func(file string) string {
		match := declaration.FindStringSubmatch(readFile(t, repository, file))
		if match == nil {
			t.Fatalf("%s declares no version", file)
		}
		return match[1]
	}
	want := versionOf("package.json")
	for _, file := range []string{"clients/typescript/package.json", "clients/python/pyproject.toml", "deploy/helm/skein/Chart.yaml"} {
		got := versionOf(file)
		if got != want {
			t.Errorf("%s has version %s, but package.json has %s", file, got, want)
		}
	}
}

func TestScriptChecksItsArguments(t *testing.T) {
	// Without the release tools in PATH, accepted arguments reach no registry.
	path := t.TempDir()
	for _, name := range []string{"bash", "dirname", "sed", "tr"} {
		program, err := exec.LookPath(name)
		if err != nil {
			t.Skip(err)
		}
		err = os.Symlink(program, filepath.Join(path, name))
		if err != nil {
			t.Fatal(err)
		}
	}
	const accepted = "not in PATH: git go goreleaser"
	for arguments, want := range map[string]string{
		"localhost 1.2.3":                        accepted,
		"oci://127.0.0.1:5000/a/b/ v1.2.3-rc.1":  accepted,
		"localhost 1.2.3 --targets=linux_arm64":  accepted,
		"localhost":                              "expected REGISTRY and VERSION",
		"team 1.2.3":                             "invalid registry",
		"https://localhost 1.2.3":                "invalid registry",
		"localhost/Team 1.2.3":                   "invalid registry",
		"localhost/skein:v1 1.2.3":               "invalid registry",
		"localhost 1.2":                          "invalid version",
		"localhost 1.02.3":                       "invalid version",
		"localhost 1.2.3+build":                  "invalid version",
		"localhost 1.2.3 --push":                 "unknown option --push",
		"localhost 1.2.3 --targets":              "--targets needs a value",
		"localhost 1.2.3 --targets linux/amd64":  "choose from linux_amd64,linux_arm64,",
		"localhost 1.2.3 --targets darwin_arm64": "must include a Linux target",
	} {
		cmd := exec.CommandContext(t.Context(), "bash", strings.Fields("deploy/release.sh "+arguments)...)
		cmd.Dir = repository
		cmd.Env = []string{"PATH=" + path}
		out, err := cmd.CombinedOutput()
		if err == nil {
			t.Errorf("release.sh %s succeeded", arguments)
		}
		wantContains(t, "the output for "+arguments, string(out), want)
	}
}

package arch

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/skeinmq/skein/internal/base/integration"
)

func TestNoticesCoverTheLinkedModules(t *testing.T) {
	integration.Simulation(t)
	t.Parallel()
	var stderr strings.Builder
	cmd := exec.CommandContext(t.Context(), "bash", "../../../deploy/notices.sh")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %s", err, &stderr)
	}
	notices := string(out)
	want := []string{"= Go standard library: LICENSE =", ": NOTICE =", ": zstd/internal/xxhash/LICENSE.txt =", "Apache License"}
	inBroker, _ := documentedModules(t)
	for _, module := range inBroker {
		want = append(want, "= "+module+" v")
	}
	for _, text := range want {
		if !strings.Contains(notices, text) {
			t.Errorf("the notices lack %q", text)
		}
	}
	if strings.Contains(notices, "= pgregory.net/rapid ") {
		t.Error("the notices name a module that only tests use")
	}
}

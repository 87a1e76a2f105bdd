package docs

import (
	"bufio"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

func TestExactlyOnceExample(t *testing.T) {
	t.Parallel()
	harness.Need(t, "python3")
	b := harness.Start(t, harness.Options{})
	b.MustProduce(t, "orders", "customer-7", `{"total":12}`)
	cmd := exec.CommandContext(t.Context(), "python3", filepath.Join(harness.Root(), "examples", "python", "http_exactly_once.py"))
	cmd.Env, cmd.Stderr = append(os.Environ(), "SKEIN_URL="+b.URL(harness.AdminPort, "")), t.Output()
	stdout, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	if line, err := bufio.NewReader(stdout).ReadString('\n'); !strings.Contains(line, `"committed"`) {
		t.Errorf("printed %q: %v", line, err)
	}
	if err := errors.Join(cmd.Process.Signal(os.Interrupt), cmd.Wait()); err != nil {
		t.Error(err)
	}
	for _, topic := range []string{"invoices", "emails"} {
		if got := slices.Concat(b.ReadAll(t, topic, 12)...); len(got) != 1 || string(got[0].Value) != `{"order": {"total": 12}}` {
			t.Errorf("%s has %+v", topic, got)
		}
	}
}

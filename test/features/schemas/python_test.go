//go:build kafka

package schemas

import (
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

func TestConfluentPython(t *testing.T) {
	t.Parallel()
	harness.Need(t, "python3")
	dir := harness.Install(t, "python3 -m pip install --no-compile --no-deps --target . -r requirements.txt", "testdata/requirements.txt")
	runSerializers(t, "env", "PYTHONPATH="+dir, "python3", "testdata/serializers.py")
}

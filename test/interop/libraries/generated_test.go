//go:build cluster

package libraries

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/skeinmq/skein/test/harness"
)

// testGenerated runs stock generators with their default options, compiles their clients, and has each
// produce, receive, poll and acknowledge.
func (p *project) testGenerated(t *testing.T) {
	harness.Need(t, "java", "mvn")
	jar := filepath.Join(harness.Install(t,
		"mvn -q dependency:copy -Dartifact=org.openapitools:openapi-generator-cli:7.27.0 -DoutputDirectory=. -Dmdep.stripVersion"), "openapi-generator-cli.jar")
	document := filepath.Join(harness.Root(), "api", "openapi.yaml")
	generate := func(t *testing.T, generator, dir string) {
		p.run(t, "java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-jar", jar, "generate", "-i", document, "-g", generator, "-o", "generated/"+dir)
	}
	b := harness.Start(t, harness.Options{})
	url := "SKEIN_URL=" + b.URL(harness.AdminPort, "")

	t.Run("openapi-python-client", func(t *testing.T) {
		// It is apart from the other packages, because it does not allow the latest httpx.
		generator := harness.Install(t, "python3 -m pip install --target . openapi-python-client==0.29.1 ruff==0.17.9")
		pythonPath := "PYTHONPATH=" + generator
		out := p.run(t, pythonPath, "PATH="+filepath.Join(generator, "bin")+":"+os.Getenv("PATH"),
			"openapi-python-client", "generate", "--path", document, "--meta", "none", "--output-path", "generated/attrs_api")
		// It only warns about what it leaves out. Bodies that are not JSON are expected among that.
		if strings.Count(out, "WARNING") != strings.Count(out, "Unsupported content") {
			t.Errorf("the generator left out a schema or an operation:\n%s", out)
		}
		p.run(t, "python3", "-m", "compileall", "-q", "generated/attrs_api")
		p.run(t, pythonPath, url, "python3", "generated/attrs_user.py")
	})
	t.Run("python", func(t *testing.T) {
		generate(t, "python", "pydantic_api")
		p.run(t, url, "sh", "-ec", `PYTHONPATH="$PYTHONPATH:generated/pydantic_api" python3 generated/pydantic_user.py`) // imports every module
	})
	t.Run("typescript-fetch", func(t *testing.T) {
		generate(t, "typescript-fetch", "fetch_api")
		p.run(t, filepath.Join(p.npm, "node_modules", ".bin", "tsc"), "--strict", "--target", "es2025", "--module", "commonjs", "generated/fetch_user.ts")
		check(t, os.WriteFile(filepath.Join(p.dir, "generated", "package.json"), []byte("{}"), 0o644)) // makes it CommonJS
		p.run(t, "node", "-e", `require("./generated/fetch_user.js").main(process.argv[1])`, b.URL(harness.AdminPort, ""))
	})
}

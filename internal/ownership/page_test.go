package ownership

import (
	"os"
	"strings"
	"testing"
)

// docs/internals/formats.md names each key of the database of this package.
func TestTheKeysAreOnThePage(t *testing.T) {
	page, err := os.ReadFile("../../docs/internals/formats.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{string(clusterKey), string(generationPrefix), sizeKey, refusedKey, diskPrefix, decisionPrefix, endsPrefix, promisePrefix, acceptedPrefix} {
		if !strings.Contains(string(page), "| `"+key+"`") {
			t.Errorf("docs/internals/formats.md lacks the key %s", key)
		}
	}
}

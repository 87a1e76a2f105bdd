package command

import (
	"fmt"
	"io"
	"strings"

	"github.com/skeinmq/skein/internal/base/units"
)

// ReadFile reads an input file of up to MaxInput bytes; "-" is stdin. kind describes the file in errors.
func (env *Env) ReadFile(name, kind string) ([]byte, error) {
	f, err := env.Open(name)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", kind, err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, MaxInput+1))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", kind, err)
	}
	if len(text) > MaxInput {
		return nil, fmt.Errorf("%s: %s is larger than %s", InputName(name), kind, units.FormatSize(MaxInput))
	}
	return text, nil
}

// PasteHint names the first artifact of copying and pasting in text. The YAML library's syntax
// errors do not say which character is at fault.
func PasteHint(text []byte) string {
	for i, line := range strings.Split(string(text), "\n") {
		switch line = strings.TrimLeft(line, " "); {
		case strings.HasPrefix(line, "\t"):
			return fmt.Sprintf("; line %d is indented with a tab", i+1)
		case strings.HasPrefix(line, "```"):
			return fmt.Sprintf("; line %d is a Markdown code fence", i+1)
		case strings.Contains(line, "\u00a0"):
			return fmt.Sprintf("; line %d contains a non-breaking space", i+1)
		}
	}
	return ""
}

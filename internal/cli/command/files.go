package command

import (
	"fmt"
	"io"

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

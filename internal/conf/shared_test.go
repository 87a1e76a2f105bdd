package conf

import (
	"testing"

	"github.com/spf13/pflag"
)

func TestSharedSettingsAreNamedAfterFlags(t *testing.T) {
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	RegisterFlags(flags)
	for name := range (Settings{}).Shared() {
		if flags.Lookup(name) == nil {
			t.Errorf("there is no flag --%s", name)
		}
	}
}

package offsets

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/skeinmq/skein/internal/core/topology"
)

// settingsFormat is the first byte of encoded settings. The group's overrides follow as JSON.
const settingsFormat = 3

// maxSettings limits the size of encoded settings in bytes.
const maxSettings = 4 << 10

// errSettings means that settings are malformed or have an unknown format.
var errSettings = errors.New("corrupt group settings")

// EncodeSettings returns the stored encoding of c.
func EncodeSettings(c *topology.GroupSettingsChange) []byte {
	b, err := json.Marshal(c)
	if err != nil {
		panic("consuming: settings are not JSON: " + err.Error()) // plain values
	}
	return append([]byte{settingsFormat}, b...)
}

func decodeSettings(b []byte) (c topology.GroupSettingsChange, err error) {
	if len(b) < 1 || len(b) > maxSettings || b[0] != settingsFormat {
		return c, fmt.Errorf("%w: invalid length %d, or format is not %d", errSettings, len(b), settingsFormat)
	}
	if err := json.Unmarshal(b[1:], &c); err != nil {
		return c, fmt.Errorf("%w: %w", errSettings, err)
	}
	return c, nil
}

// StoredSettings returns the overrides of group in l, which may be nil.
func StoredSettings(l *Log, group string) (c topology.GroupSettingsChange, err error) {
	if l == nil {
		return c, nil
	}
	if v, ok := l.LookupAux(group + SettingsSuffix); ok {
		return decodeSettings(v.Settings)
	}
	return c, nil
}

// SettingsKeys lists the keys of settings in l.
func (l *Log) SettingsKeys() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	keys := map[string]struct{}{}
	for _, changes := range []map[string]Change{l.aux, l.inFlight(), l.pending} {
		for k, c := range changes {
			if c.Settings != nil {
				keys[k] = struct{}{}
			}
		}
	}
	return slices.Sorted(maps.Keys(keys))
}

package conf

import "regexp"

const zoneAllowed = "up to 63 letters, digits, hyphens, underscores and dots"

// zonePattern admits every Kubernetes label value.
var zonePattern = regexp.MustCompile(`^[\w.-]{0,63}$`)

func (s *Settings) checkZone(given map[string]value, _ system) error {
	if s.ZoneNode != "" && s.StatefulSet == "" {
		return refuse("zone-node", given["zone-node"], "requires stateful-set")
	}
	return nil
}

package conf

import "regexp"

const zoneAllowed = "up to 63 letters, digits, hyphens, underscores and dots"

// zonePattern admits every Kubernetes label value.
var zonePattern = regexp.MustCompile(`^[\w.-]{0,63}$`)

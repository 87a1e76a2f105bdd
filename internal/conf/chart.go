package conf

// rule is what the Helm chart needs to validate a setting before a broker sees it. A value is valid
// if it is one of Words, or if it has the setting's kind and meets Min, Max and Pattern.
type rule struct {
	Words   []string `json:"words,omitempty"` // in lower case, without hyphens and underscores
	Min     float64  `json:"min,omitempty"`   // in bytes or nanoseconds, if the kind has a unit
	Max     float64  `json:"max,omitempty"`
	Pattern string   `json:"pattern,omitempty"`
}

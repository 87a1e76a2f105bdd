package queues

// SettingParsers returns the parser of each setting that has a single value, by its field in the API.
// A configuration file thus accepts the same values as the flags.
func SettingParsers() map[string]func(string) (any, error) {
	parsers := map[string]func(string) (any, error){}
	for _, s := range settings {
		parsers[s.field] = s.parse
	}
	return parsers
}

package queues

// SettingFields returns the settings that have a single value, by their fields in the API. A
// configuration file thus has the same settings as the flags.
func SettingFields() (fields []string) {
	for _, s := range settings {
		fields = append(fields, s.field)
	}
	return fields
}

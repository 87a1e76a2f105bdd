// Package units parses the values that users type: sizes, durations, times, enumerations and
// encoded text. Settings, flags, query parameters and configuration files all use it, so that a
// spelling means the same everywhere.
//
// Errors quote the value and list the accepted forms. The caller adds the name of the setting.
package units

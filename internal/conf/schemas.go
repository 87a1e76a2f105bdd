package conf

import (
	"errors"
	"strings"
)

// SchemaRegistry locates an external schema registry. It converts to remote.Config, and contains a secret.
type SchemaRegistry struct {
	URL            string // empty for the built-in registry
	User, Password string
}

var schemaSettings = section("Schemas", everyone,
	text("schema-registry-url", "", "an http or https URL",
		"A Confluent-compatible registry to use instead of the built-in one at `/registry`. All brokers need the same one.",
		func(s *Settings) *string { return &s.SchemaRegistry.URL }),
	text("schema-registry-user", "", "a name", "User or API key for `schema-registry-url`.",
		func(s *Settings) *string { return &s.SchemaRegistry.User }),
	// A secret must accept any text, because the error for an invalid value quotes it.
	text("schema-registry-password", "", "any text", "Password of `schema-registry-user`, or a bearer token if there is no user. "+
		"Prefer the variable: other users of the machine can see flags.",
		func(s *Settings) *string { return &s.SchemaRegistry.Password }),
)

// checkSchemaRegistry rejects credentials in the URL, which is logged. remote.New checks the rest.
func (s *Settings) checkSchemaRegistry(map[string]value, system) error {
	switch r := s.SchemaRegistry; {
	case strings.ContainsAny(r.URL, "@?"):
		return errors.New("schema-registry-url must not contain credentials or a query; set schema-registry-user and schema-registry-password")
	case r.URL == "" && r != SchemaRegistry{}:
		return errors.New("schema-registry-user and schema-registry-password need schema-registry-url")
	}
	return nil
}

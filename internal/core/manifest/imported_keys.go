package manifest

import "encoding/json"

// HasImportedSQSKeys reports whether any of the tokens is an imported SQS key, which needs topology.Level8.
func (a Accounts) HasImportedSQSKeys() bool {
	for _, encoded := range a.Tokens {
		var token struct {
			Mask []byte `json:"sqsMask"`
		}
		if json.Unmarshal(encoded, &token) == nil && len(token.Mask) > 0 {
			return true
		}
	}
	return false
}

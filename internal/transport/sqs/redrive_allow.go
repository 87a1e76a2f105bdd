package sqs

import (
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"strings"

	"github.com/skeinmq/skein/internal/core/topology"
)

const maxRedriveSources = 10

// addRedriveAllowPolicy stores the policy, and the names of the queues to which it limits dead letters.
func (a *attributeChange) addRedriveAllowPolicy(value string) error {
	a.stored[topology.SQSAllowedSources] = nil
	if value == "" {
		a.values[attrRedriveAllow] = ""
		a.stored[attrRedriveAllow] = nil
		return nil
	}
	var policy struct {
		Permission string   `json:"redrivePermission"`
		Sources    []string `json:"sourceQueueArns,omitempty"`
	}
	if !decodePolicy(value, &policy) {
		return invalidAttribute(attrRedriveAllow, value, "It must be a JSON object with redrivePermission, and possibly sourceQueueArns")
	}
	switch policy.Permission {
	case "allowAll", "denyAll":
		if len(policy.Sources) > 0 {
			return invalidAttribute(attrRedriveAllow, value, "sourceQueueArns needs the redrivePermission byQueue")
		}
	case "byQueue":
		if len(policy.Sources) == 0 || len(policy.Sources) > maxRedriveSources {
			return invalidAttribute(attrRedriveAllow, value, "sourceQueueArns must have 1 to "+formatInt(maxRedriveSources)+" queues")
		}
	default:
		return invalidAttribute(attrRedriveAllow, value, "redrivePermission must be allowAll, denyAll or byQueue")
	}
	var names []string
	for _, arn := range policy.Sources {
		name, ok := nameInARN(arn)
		if !ok {
			return invalidAttribute(attrRedriveAllow, value, "sourceQueueArns must have the ARNs of queues")
		}
		names = append(names, name)
	}

	text, _ := json.Marshal(policy) // strings always encode
	a.store(attrRedriveAllow, string(text))
	if policy.Permission == "allowAll" {
		return nil
	}
	a.stored[topology.SQSAllowedSources] = new(strings.Join(names, ","))
	return nil
}

// decodePolicy parses the JSON of an attribute into v, and reports whether it is valid and has no other members.
func decodePolicy(value string, v any) bool {
	text := []byte(value)
	if countValues(text) > maxJSONValues {
		return false
	}
	return jsonv2.Unmarshal(text, v, strictText, jsonv2.RejectUnknownMembers(true)) == nil
}

package sqs

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/skeinmq/skein/internal/base/requestjson"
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
	if err := decodePolicy(value, &policy); err != nil {
		return invalidAttribute(attrRedriveAllow, value, "It must be a JSON object with redrivePermission, and possibly sourceQueueArns: "+err.Error())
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

// decodePolicy parses the JSON of an attribute into v, and rejects other members.
func decodePolicy(value string, v any) error {
	text := []byte(value)
	if countValues(text) > maxJSONValues {
		return errors.New("too many values")
	}
	return requestjson.Unmarshal(text, v, strictText, requestjson.RejectUnknown)
}

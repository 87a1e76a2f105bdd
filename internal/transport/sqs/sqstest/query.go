package sqstest

import (
	"encoding/json"
	"encoding/xml"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Form converts the JSON body of a request to the query protocol. It shares no code with the broker's decoder.
func Form(operation string, body []byte) ([]byte, error) {
	var request map[string]any
	err := json.Unmarshal(body, &request)
	if err != nil {
		return nil, err
	}
	form := url.Values{"Action": {operation}, "Version": {"2012-11-05"}}
	for member, value := range request {
		addMember(form, "", member, value)
	}
	return []byte(form.Encode()), nil
}

func addMember(form url.Values, prefix, member string, value any) {
	element := prefix + strings.TrimSuffix(member, "s")
	keyName := "Name"
	switch member {
	case "Entries":
		element = form.Get("Action") + "RequestEntry"
	case "Tags", "tags":
		element = "Tag"
		keyName = "Key"
	}
	switch value := value.(type) {
	case []any:
		for i, item := range value {
			addValue(form, fmt.Sprintf("%s.%d", element, i+1), item)
		}
	case map[string]any:
		n := 0
		for key, item := range value {
			n++
			form.Set(fmt.Sprintf("%s.%d.%s", element, n, keyName), key)
			addValue(form, fmt.Sprintf("%s.%d.Value", element, n), item)
		}
	default:
		addValue(form, prefix+member, value)
	}
}

func addValue(form url.Values, name string, value any) {
	switch value := value.(type) {
	case map[string]any:
		for member, item := range value {
			addMember(form, name+".", member, item)
		}
	case float64:
		form.Set(name, strconv.FormatFloat(value, 'f', -1, 64))
	case string:
		form.Set(name, value)
	}
}

// element is any XML element.
type element struct {
	XMLName  xml.Name
	Text     string    `xml:",chardata"`
	Children []element `xml:",any"`
}

// The JSON members that the repeated elements of a response belong to, and the members that are no strings.
var (
	listMembers = map[string]string{
		"Message":                                 "Messages",
		"BatchResultErrorEntry":                   "Failed",
		"SendMessageBatchResultEntry":             "Successful",
		"DeleteMessageBatchResultEntry":           "Successful",
		"ChangeMessageVisibilityBatchResultEntry": "Successful",
		"ListMessageMoveTasksResultEntry":         "Results",
	}
	mapMembers     = map[string]string{"Attribute": "Attributes", "MessageAttribute": "MessageAttributes", "Tag": "Tags"}
	literalMembers = []string{"SenderFault", "ApproximateNumberOfMessagesMoved", "ApproximateNumberOfMessagesToMove"}
)

// ParseXML decodes a response of the query protocol. The result of an error response is empty.
func ParseXML(body []byte, response *Response) error {
	var root element
	err := xml.Unmarshal(body, &root)
	if err != nil {
		return err
	}
	result := strings.TrimSuffix(root.XMLName.Local, "Response") + "Result"
	for _, child := range root.Children {
		if child.XMLName.Local != result || len(child.Children) == 0 {
			continue
		}
		text, err := json.Marshal(child.toJSON())
		if err != nil {
			return err
		}
		return json.Unmarshal(text, response)
	}
	return nil
}

func (e *element) toJSON() any {
	if slices.Contains(literalMembers, e.XMLName.Local) {
		return json.RawMessage(e.Text)
	}
	if len(e.Children) == 0 {
		return e.Text
	}
	object := map[string]any{}
	for _, child := range e.Children {
		name := child.XMLName.Local
		list := listMembers[name]
		if name == "QueueUrl" && strings.HasPrefix(e.XMLName.Local, "List") {
			list = "QueueUrls"
		}
		switch member := mapMembers[name]; {
		case list != "":
			items, _ := object[list].([]any)
			object[list] = append(items, child.toJSON())
		case member != "":
			if object[member] == nil {
				object[member] = map[string]any{}
			}
			object[member].(map[string]any)[child.Children[0].Text] = child.Children[1].toJSON()
		default:
			object[name] = child.toJSON()
		}
	}
	return object
}

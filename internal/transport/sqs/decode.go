package sqs

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/base/requestjson"
)

// maxJSONValues bounds the memory of a decoded request. The largest valid one has about 700 values.
const maxJSONValues = 2000

// strictText makes invalid text an error. encoding/json would silently replace it.
var strictText = jsontext.AllowInvalidUTF8(false)

// decodeJSON parses a JSON body into v, and ignores unknown members.
func decodeJSON(body []byte, v any) error {
	switch {
	case len(bytes.TrimSpace(body)) == 0:
		return nil
	case !utf8.Valid(body):
		return errSerialization.withMessage("The request body is not valid UTF-8.")
	case countValues(body) > maxJSONValues:
		return invalidValue("The request has more than %d JSON values.", maxJSONValues)
	}
	err := requestjson.Unmarshal(body, v, strictText)
	if errors.Is(err, requestjson.ErrMalformed) && json.Valid(body) { // only strictText objects
		return errInvalidContents.withMessage("A string has half of a surrogate pair, which is not a character.")
	}
	if err != nil {
		return errSerialization.withMessage("The request body is malformed: %v.", err)
	}
	return nil
}

// countValues returns about the number of values in a JSON text. It leaves the syntax to the decoder.
func countValues(text []byte) (values int) {
	inString := false
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case '\\':
			i++
		case '"':
			inString = !inString
		case ',', '[', '{':
			if !inString {
				values++
			}
		}
	}
	return values
}

// optionalInt returns an integer parameter, or fallback if the request omits it.
func optionalInt(name string, value *int64, low, high, fallback int64) (int64, error) {
	if value == nil {
		return fallback, nil
	}
	if *value < low || *value > high {
		return 0, invalidValue("Value %d for parameter %s is invalid. Reason: Must be between %d and %d, if provided.", *value, name, low, high)
	}
	return *value, nil
}

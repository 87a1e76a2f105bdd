package sqs

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// maxJSONValues bounds the memory of a decoded request. The largest valid one has about 700 values.
const maxJSONValues = 2000

// decodeJSON parses a JSON body into v, and ignores unknown members.
func decodeJSON(body []byte, v any) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	// encoding/json would silently replace invalid text.
	if !utf8.Valid(body) {
		return errSerialization.withMessage("The request body is not valid UTF-8.")
	}
	if err := checkJSON(body); err != nil {
		return err
	}
	err := json.Unmarshal(body, v)
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return errSerialization.withMessage("Member %.200q of the request must not be a JSON %.40s.", mismatch.Field, mismatch.Value)
	}
	if err != nil {
		return errSerialization.withMessage("The request body is malformed: %v.", err)
	}
	return nil
}

// checkJSON rejects text that has too many values, or half of a surrogate pair. It leaves the syntax to the decoder.
func checkJSON(text []byte) error {
	values := 0
	for i := 0; i < len(text); i++ {
		switch text[i] {
		case ',', '[', '{':
			values++
		case '"':
			length, ok := stringLength(text[i+1:])
			if !ok {
				return errInvalidContents.withMessage("A string has half of a surrogate pair, which is not a character.")
			}
			i += length + 1
		}
		if values > maxJSONValues {
			return invalidValue("The request has more than %d JSON values.", maxJSONValues)
		}
	}
	return nil
}

// stringLength returns the index of the quote that ends a JSON string. It returns false if the string has
// an unpaired surrogate.
func stringLength(text []byte) (length int, ok bool) {
	const escapeBytes = len(`\u0000`)
	for i := 0; i < len(text); i++ {
		if text[i] == '"' {
			return i, true
		}
		if text[i] != '\\' {
			continue
		}
		first := escapedRune(text[i:])
		if !utf16.IsSurrogate(first) {
			i++
			continue
		}
		second := escapedRune(text[i+escapeBytes:])
		if utf16.DecodeRune(first, second) == unicode.ReplacementChar {
			return 0, false
		}
		i += 2*escapeBytes - 1
	}
	return len(text), true
}

// escapedRune returns the code unit of the \u escape that text begins with, or 0.
func escapedRune(text []byte) rune {
	if len(text) < len(`\u0000`) || !bytes.HasPrefix(text, []byte(`\u`)) {
		return 0
	}
	unit, _ := strconv.ParseUint(string(text[2:6]), 16, 16) // 0 if it is malformed
	return rune(unit)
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

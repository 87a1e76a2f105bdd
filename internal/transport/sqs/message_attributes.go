package sqs

import (
	"cmp"
	"crypto/md5"
	"encoding/binary"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/skeinmq/skein/internal/core"
	"github.com/skeinmq/skein/internal/core/recordbatch"
)

const (
	maxMessageAttributes = 10
	maxDataTypeBytes     = 256

	typeString = "String"
	typeNumber = "Number"
	typeBinary = "Binary"

	// reservedPrefix begins the names of the headers that have a meaning to the broker.
	reservedPrefix = "skein-"
)

// attributeValue is a message attribute in a request.
type attributeValue struct {
	DataType         string
	StringValue      string
	BinaryValue      []byte
	StringListValues []string // SQS reserves both lists, and implements neither
	BinaryListValues [][]byte
}

// attribute is a valid message attribute.
type attribute struct {
	name     string
	dataType string // a base type, which a dot and a label may follow
	value    []byte
}

func baseType(dataType string) string {
	base, _, _ := strings.Cut(dataType, ".")
	return base
}

func (a *attribute) isBinary() bool { return baseType(a.dataType) == typeBinary }

// parseMessageAttributes returns the attributes of a request, sorted by name.
func parseMessageAttributes(given map[string]attributeValue) ([]attribute, error) {
	if len(given) > maxMessageAttributes {
		return nil, invalidValue("Number of message attributes [%d] exceeds the allowed maximum [%d].", len(given), maxMessageAttributes)
	}
	var attributes []attribute
	for name, v := range given {
		a := attribute{name: name, dataType: v.DataType, value: []byte(v.StringValue)}
		if a.isBinary() {
			a.value = v.BinaryValue
		}
		if len(v.StringListValues)+len(v.BinaryListValues) > 0 {
			return nil, errUnsupported.withMessage("Message attribute list values are not supported.")
		}
		if v.StringValue != "" && len(v.BinaryValue) > 0 {
			return nil, invalidValue("Message attribute '%.300s' has multiple values.", name)
		}
		attributes = append(attributes, a)
	}
	sortAttributes(attributes)
	for i := range attributes {
		if err := attributes[i].check(); err != nil {
			return nil, err
		}
	}
	return attributes, nil
}

func sortAttributes(attributes []attribute) {
	slices.SortFunc(attributes, func(a, b attribute) int { return cmp.Compare(a.name, b.name) })
}

func (a *attribute) check() error {
	base := baseType(a.dataType)
	switch {
	case !isAttributeName(a.name):
		return invalidValue("Message attribute name '%.300s' is invalid. It must have 1 to %d bytes of letters, digits, hyphens, underscores and "+
			"single inner periods, and must not begin with AWS., Amazon., %s or %s",
			a.name, core.MaxHeaderNameBytes, reservedPrefix, recordbatch.HiddenPrefix)
	case !isDataType(a.dataType):
		return invalidValue("The message attribute '%s' has an invalid message attribute type, "+
			"the set of supported type prefixes is Binary, Number, and String.", a.name)
	case len(a.value) == 0:
		return invalidValue("The message attribute '%s' must contain a non-empty value of type '%s'.", a.name, base)
	case !a.fitsType():
		return invalidValue("The value of message attribute '%s' is not valid for the type '%s'.", a.name, base)
	}
	return nil
}

func isAttributeName(name string) bool {
	if len(name) > core.MaxHeaderNameBytes {
		return false
	}
	for _, prefix := range []string{"AWS.", "Amazon.", reservedPrefix, recordbatch.HiddenPrefix} {
		if len(name) >= len(prefix) && strings.EqualFold(name[:len(prefix)], prefix) {
			return false
		}
	}
	isOther := func(r rune) bool {
		return !isNameRune(r) && !unicode.In(r, unicode.Letter, unicode.Mark, unicode.Digit)
	}
	for part := range strings.SplitSeq(name, ".") {
		if part == "" || strings.ContainsFunc(part, isOther) {
			return false
		}
	}
	return true
}

func isDataType(dataType string) bool {
	switch baseType(dataType) {
	case typeString, typeNumber, typeBinary:
		return len(dataType) <= maxDataTypeBytes && isText([]byte(dataType))
	}
	return false
}

var numberPattern = regexp.MustCompile(`^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?$`)

func (a *attribute) fitsType() bool {
	switch baseType(a.dataType) {
	case typeNumber:
		return numberPattern.Match(a.value)
	case typeString:
		return isText(a.value)
	}
	return true
}

// isText reports whether b has only the characters that SQS allows, which are those of XML.
func isText(b []byte) bool {
	for i := printablePrefix(b); i < len(b); i += printablePrefix(b[i:]) {
		c := b[i]
		if c < utf8.RuneSelf {
			isWhitespace := c == '\t' || c == '\n' || c == '\r'
			if c < ' ' && !isWhitespace {
				return false
			}
			i++
			continue
		}
		r, size := utf8.DecodeRune(b[i:])
		if size == 1 || r == 0xFFFE || r == 0xFFFF {
			return false
		}
		i += size
	}
	return true
}

// printablePrefix returns the length of a prefix of b that has only bytes from 0x20 to 0x7F. It examines
// eight at a time, because every body is scanned when it is sent and when it is received.
func printablePrefix(b []byte) (n int) {
	const spaces, highBits = 0x2020202020202020, 0x8080808080808080
	for ; n+8 <= len(b); n += 8 {
		word := binary.LittleEndian.Uint64(b[n:])
		// The subtraction sets the high bit of the first byte that is below a space.
		if (word|(word-spaces))&highBits != 0 {
			break
		}
	}
	return n
}

// checksum returns the MD5 of b in hexadecimal. SDKs use it to detect damage, and not for security.
func checksum(b []byte) string {
	sum := md5.Sum(b)
	return hex.EncodeToString(sum[:])
}

// attributesChecksum returns the checksum of sorted attributes, or "" if there are none.
func attributesChecksum(attributes []attribute) string {
	if len(attributes) == 0 {
		return ""
	}
	const textTransport, binaryTransport = 1, 2
	var b []byte
	for i := range attributes {
		a := &attributes[i]
		b = appendWithLength(b, a.name)
		b = appendWithLength(b, a.dataType)
		if a.isBinary() {
			b = append(b, binaryTransport)
		} else {
			b = append(b, textTransport)
		}
		b = appendWithLength(b, a.value)
	}
	return checksum(b)
}

func appendWithLength[T string | []byte](b []byte, field T) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(field)))
	return append(b, field...)
}

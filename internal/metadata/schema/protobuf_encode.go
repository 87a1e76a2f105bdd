package schema

import (
	"encoding/binary"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

// findMessage returns the file's message with a full name, or a name within the package.
func (p *protoSchema) findMessage(name string) (protoreflect.MessageDescriptor, error) {
	messages := p.file.Messages()
	if messages.Len() == 0 {
		return nil, errors.New("the schema declares no message")
	}
	if name == "" {
		return messages.Get(0), nil
	}
	for _, fullName := range []string{name, string(p.file.Package()) + "." + name} {
		t, err := p.types.FindMessageByName(protoreflect.FullName(fullName))
		if err == nil && t.Descriptor().ParentFile().Path() == p.file.Path() && !t.Descriptor().IsMapEntry() {
			return t.Descriptor(), nil
		}
	}
	names := make([]string, messages.Len())
	for i := range names {
		names[i] = string(messages.Get(i).Name())
	}
	return nil, fmt.Errorf("the schema has no message %q; it declares %s", abbreviate(name, 100), abbreviate(strings.Join(names, ", "), 200))
}

// appendMessageIndexes appends the path of a message in its file: a count and that many indexes.
// The path of the first message is abbreviated to a count of 0.
func appendMessageIndexes(dst []byte, message protoreflect.MessageDescriptor) []byte {
	var indexes []byte
	count := int64(0)
	for d := protoreflect.Descriptor(message); d.Parent() != nil; d = d.Parent() {
		indexes = append(binary.AppendVarint(nil, int64(d.Index())), indexes...)
		count++
	}
	if count == 1 && message.Index() == 0 {
		return append(dst, 0)
	}
	return append(binary.AppendVarint(dst, count), indexes...)
}

func (p *protoSchema) encode(dst []byte, descriptor protoreflect.MessageDescriptor, document jsonValue) ([]byte, error) {
	message := dynamicpb.NewMessage(descriptor)
	if err := (protojson.UnmarshalOptions{Resolver: p.types}).Unmarshal(document, message); err != nil {
		return nil, explainProtoJSON(err, document)
	}
	// Equal keys must have equal bytes, for partitioning and compaction.
	return proto.MarshalOptions{Deterministic: true}.MarshalAppend(dst, message)
}

// protojson reports a position only in the text of its errors, and varies their spaces on purpose.
var protoJSONError = regexp.MustCompile(`(?s)^proto:[\s\x{a0}]*(?:[a-z ]*\(line 1:(\d+)\): )?(.*)`)

func explainProtoJSON(err error, document jsonValue) *FieldError {
	match := protoJSONError.FindStringSubmatch(err.Error())
	if match == nil {
		return fieldErrorf("%s", abbreviate(err.Error(), 300))
	}
	offset := 0
	for column, _ := strconv.Atoi(match[1]); column > 1 && offset < len(document); column-- {
		_, size := utf8.DecodeRune(document[offset:])
		offset += size
	}
	reason := abbreviate(match[2], 300)
	if strings.HasPrefix(reason, "unknown field") {
		reason = "unknown field"
	} else if token, ok := strings.CutPrefix(reason, "unexpected token "); ok {
		reason = "expected another type of value, got " + token
	}
	return &FieldError{Path: document.pathTo(int64(offset)), Reason: reason}
}

package schema

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile"
	"github.com/jhump/protoreflect/v2/protoprint"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

// protoFileName is the name of the file that is being parsed. Confluent's registry uses the same.
const protoFileName = "default"

type protoSchema struct {
	file       protoreflect.FileDescriptor
	types      *dynamicpb.Types // of the file and its imports, for Any and extensions
	serialized string
}

func (s *Schema) parseProtobuf(text string, references []Reference) error {
	sources := protoSources{}
	for _, r := range references {
		sources[r.Name] = r.Schema.text
	}
	// A descriptor is printed and parsed again, so both forms of a schema get one identity.
	if encoded, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text)); err == nil {
		descriptor := new(descriptorpb.FileDescriptorProto)
		if err := (proto.UnmarshalOptions{RecursionLimit: MaxDepth}).Unmarshal(encoded, descriptor); err != nil {
			return fmt.Errorf("neither a .proto file nor a base64 FileDescriptorProto: %w", err)
		}
		imports, err := sources.compile(descriptor.Dependency...)
		if err != nil {
			return err
		}
		if text, err = printProto(descriptor, imports); err != nil {
			return err
		}
	}
	if protoNesting(text) > MaxDepth {
		return tooDeep(MaxDepth)
	}
	sources[protoFileName] = text
	files, err := sources.compile(protoFileName)
	if err != nil {
		return err
	}
	file, err := files.FindFileByPath(protoFileName)
	if err != nil {
		return err
	}
	descriptor := protodesc.ToFileDescriptorProto(file)
	encoded, err := proto.MarshalOptions{Deterministic: true}.Marshal(descriptor)
	if err != nil {
		return err
	}
	s.proto = &protoSchema{file: file, types: dynamicpb.NewTypes(files), serialized: base64.StdEncoding.EncodeToString(encoded)}
	s.text = text
	s.setIdentity(string(encoded))
	s.normalized, err = printProto(descriptor, files)
	return err
}

// protoSources holds the text of .proto files by import path.
type protoSources map[string]string

// FindFileByPath implements protocompile.Resolver. It never reads the file system.
func (sources protoSources) FindFileByPath(path string) (protocompile.SearchResult, error) {
	text, ok := sources[path]
	if !ok {
		text, ok = builtinProto(path)
	}
	if !ok {
		return protocompile.SearchResult{}, fmt.Errorf("import %q is not among the schema's references", path)
	}
	return protocompile.SearchResult{Source: strings.NewReader(text)}, nil
}

// compile returns the named files and everything that they import.
func (sources protoSources) compile(paths ...string) (*protoregistry.Files, error) {
	compiler := protocompile.Compiler{Resolver: protocompile.WithStandardImports(sources), MaxParallelism: 1}
	if len(paths) > 2*MaxReferences {
		return nil, fmt.Errorf("more than %d imports", 2*MaxReferences)
	}
	compiled, err := compiler.Compile(context.Background(), paths...)
	if err != nil {
		if position, ok := strings.CutPrefix(err.Error(), protoFileName+":"); ok {
			return nil, errors.New("line " + position)
		}
		return nil, err
	}
	files := new(protoregistry.Files)
	for _, file := range compiled {
		if err := registerProto(files, file); err != nil {
			return nil, err
		}
	}
	return files, nil
}

func registerProto(files *protoregistry.Files, file protoreflect.FileDescriptor) error {
	if _, err := files.FindFileByPath(file.Path()); err == nil {
		return nil
	}
	for i := range file.Imports().Len() {
		if err := registerProto(files, file.Imports().Get(i).FileDescriptor); err != nil {
			return err
		}
	}
	return files.RegisterFile(file)
}

var protoStringsAndComments = regexp.MustCompile(`"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|//.*|(?s:/\*.*?\*/)`)

// protoNesting returns the depth of the brackets in a .proto file. The compiler limits nested
// messages, but not the values of options.
func protoNesting(text string) (deepest int) {
	depth := 0
	for _, c := range []byte(protoStringsAndComments.ReplaceAllString(text, "")) {
		switch c {
		case '{', '[', '<':
			depth++
			deepest = max(deepest, depth)
		case '}', ']', '>':
			depth = max(depth-1, 0)
		}
	}
	return deepest
}

// printProto validates a descriptor and returns it as text. It modifies the descriptor.
func printProto(descriptor *descriptorpb.FileDescriptorProto, imports *protoregistry.Files) (string, error) {
	descriptor.Name = proto.String(protoFileName)
	descriptor.SourceCodeInfo = new(descriptorpb.SourceCodeInfo)
	for i, message := range descriptor.MessageType {
		locateMembers(descriptor.SourceCodeInfo, message, []int32{fileMessagesTag, int32(i)})
	}
	file, err := protodesc.NewFile(descriptor, imports)
	if err != nil {
		return "", err
	}
	printer := protoprint.Printer{Compact: true, ForceFullyQualifiedNames: true}
	return printer.PrintProtoToString(file)
}

// Field numbers in descriptor.proto, which form the paths of source locations.
const (
	fileMessagesTag  = 4
	messageFieldsTag = 2
	messageNestedTag = 3
	messageOneofsTag = 8
)

// locateMembers gives a message's members the source lines by which the printer orders them.
// Records name their message by its index, and each map field declares a hidden nested message. The
// text must therefore interleave fields and nested messages as the original did.
func locateMembers(info *descriptorpb.SourceCodeInfo, message *descriptorpb.DescriptorProto, path []int32) {
	locate := func(tag int32, index int) []int32 {
		member := append(slices.Clip(path), tag, int32(index))
		line := int32(len(info.Location))
		info.Location = append(info.Location, &descriptorpb.SourceCodeInfo_Location{Path: member, Span: []int32{line, 0, 1}})
		return member
	}
	next := 0
	locateNested := func(end int) {
		for ; next < end; next++ {
			locateMembers(info, message.NestedType[next], locate(messageNestedTag, next))
		}
	}
	mapEntries := map[string]int{}
	for i, nested := range message.NestedType {
		if nested.GetOptions().GetMapEntry() {
			mapEntries[nested.GetName()] = i
		}
	}
	for i, field := range message.Field {
		locateNested(mapEntries[string(protoreflect.FullName(field.GetTypeName()).Name())])
		if field.OneofIndex != nil {
			locate(messageOneofsTag, int(field.GetOneofIndex()))
		}
		locate(messageFieldsTag, i)
	}
	locateNested(len(message.NestedType))
}

package schema

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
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
	if !strings.Contains(text, "\n") { // a comment would otherwise hide the rest of the file
		text = strings.ReplaceAll(text, "\r", "\n")
	}
	err := s.compileProtobuf(text, newProtoSources(references, false))
	if err != nil && s.compileProtobuf(text, newProtoSources(references, true)) == nil {
		return nil
	}
	return err
}

func (s *Schema) compileProtobuf(text string, sources *protoSources) error {
	text, err := sources.plainText(text)
	if err != nil {
		return err
	}
	sources.texts[protoFileName], sources.dropped = text, nil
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
	s.text, s.normalized = text, text
	slices.Sort(sources.dropped)
	dropped := strings.Join(sources.dropped, "\x00")
	s.setIdentity(string(encoded) + dropped)
	if dropped == "" {
		s.normalized, err = printProto(descriptor, files)
	}
	s.shape = sha256.Sum256(append(protoShape(descriptor), dropped...))
	return err
}

// protoShape encodes a descriptor without the orders that printers change, and that no record depends
// on. It modifies the descriptor.
func protoShape(file *descriptorpb.FileDescriptorProto) []byte {
	byName := func(a, b *descriptorpb.EnumDescriptorProto) int { return cmp.Compare(a.GetName(), b.GetName()) }
	for _, m := range allMessages(file) {
		slices.SortFunc(m.Field, func(a, b *descriptorpb.FieldDescriptorProto) int { return cmp.Compare(a.GetNumber(), b.GetNumber()) })
		oneofs, moved := m.OneofDecl, map[int32]*int32{}
		m.OneofDecl = nil
		for _, f := range m.Field {
			if i := f.GetOneofIndex(); f.OneofIndex != nil {
				if moved[i] == nil {
					moved[i], m.OneofDecl = new(int32(len(m.OneofDecl))), append(m.OneofDecl, oneofs[i])
				}
				f.OneofIndex = moved[i]
			}
		}
		entryName := func(m *descriptorpb.DescriptorProto) string {
			if m.GetOptions().GetMapEntry() {
				return m.GetName()
			}
			return ""
		}
		slices.SortStableFunc(m.NestedType, func(a, b *descriptorpb.DescriptorProto) int { return cmp.Compare(entryName(a), entryName(b)) })
		slices.SortFunc(m.EnumType, byName)
	}
	slices.SortFunc(file.EnumType, byName)
	for _, i := range file.PublicDependency {
		file.Dependency[i] += " public"
	}
	file.Dependency = slices.DeleteFunc(slices.Sorted(slices.Values(file.Dependency)), func(path string) bool { return path == confluentMeta })
	file.PublicDependency, file.SourceCodeInfo = nil, nil
	encoded, _ := proto.MarshalOptions{Deterministic: true}.Marshal(file) // it was encoded before
	return encoded
}

func allMessages(file *descriptorpb.FileDescriptorProto) []*descriptorpb.DescriptorProto {
	all := slices.Clone(file.MessageType)
	for i := 0; i < len(all); i++ {
		all = append(all, all[i].NestedType...)
	}
	return all
}

// plainText returns a schema as text that protoc accepts. The other forms that clients send are
// printed and parsed again, so all forms of a schema get one identity.
func (sources *protoSources) plainText(text string) (string, error) {
	descriptor := new(descriptorpb.FileDescriptorProto)
	encoded, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text))
	if err == nil {
		if err := (proto.UnmarshalOptions{RecursionLimit: MaxDepth}).Unmarshal(encoded, descriptor); err != nil {
			return "", fmt.Errorf("neither a .proto file nor a base64 FileDescriptorProto: %w", err)
		}
		longest := longestName(descriptor.MessageType, descriptor.EnumType)
		for _, service := range descriptor.Service {
			longest = max(longest, len(service.GetName()))
		}
		if max(longest, len(descriptor.GetPackage())) > maxNameBytes {
			return "", errLongName
		}
	} else {
		code := protoStringsAndComments.ReplaceAllString(text, " ")
		if err := checkProtoShape(code); err != nil || !explicitMapEntry.MatchString(code) {
			return text, err
		}
		if descriptor, err = sources.linkMapEntries(text); err != nil {
			return "", err
		}
	}
	imports, err := sources.compile(descriptor.Dependency...)
	if err != nil {
		return "", err
	}
	return printProto(descriptor, imports)
}

var explicitMapEntry = regexp.MustCompile(`\boption\s+map_entry\b`)

// linkMapEntries compiles text in which a map is a repeated message with "option map_entry = true".
// Confluent's Java serializer prints descriptors that way, but the language forbids it.
func (sources *protoSources) linkMapEntries(text string) (*descriptorpb.FileDescriptorProto, error) {
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse(protoFileName, strings.NewReader(text), handler)
	if err != nil {
		return nil, err
	}
	parsed, err := parser.ResultFromAST(tree, false, handler)
	if err != nil {
		return nil, err
	}
	descriptor := parsed.FileDescriptorProto()
	for _, message := range allMessages(descriptor) {
		for _, field := range message.Field {
			field.Label = field.GetLabel().Enum() // validation would have filled in the default
		}
		if options := message.Options; options != nil {
			options.UninterpretedOption = slices.DeleteFunc(options.UninterpretedOption, func(o *descriptorpb.UninterpretedOption) bool {
				found := o.Name[0].GetNamePart() == "map_entry" && o.GetIdentifierValue() == "true"
				if found {
					options.MapEntry = new(true)
				}
				return found
			})
		}
	}
	for _, message := range allMessages(descriptor) {
		renameMapEntries(message)
	}
	sources.parsed = parsed
	files, err := sources.compile(protoFileName)
	sources.parsed = nil
	if err != nil {
		return nil, err
	}
	file, err := files.FindFileByPath(protoFileName)
	if err != nil {
		return nil, err
	}
	return protodesc.ToFileDescriptorProto(file), nil
}

// renameMapEntries gives the entries of a message's maps the names that the language requires. For a
// dynamic message, Confluent's serializer prints tagsEntry instead of TagsEntry.
func renameMapEntries(message *descriptorpb.DescriptorProto) {
	entries := map[string]*descriptorpb.DescriptorProto{}
	for _, nested := range message.NestedType {
		if nested.GetOptions().GetMapEntry() {
			entries[nested.GetName()] = nested
		}
	}
	for _, field := range message.Field {
		if entry := entries[string(protoreflect.FullName(field.GetTypeName()).Name())]; entry != nil {
			name := ""
			for word := range strings.FieldsFuncSeq(field.GetName(), func(r rune) bool { return r == '_' }) {
				name += strings.ToUpper(word[:1]) + word[1:]
			}
			entry.Name, field.TypeName = new(name+"Entry"), new(name+"Entry")
		}
	}
}

var protoStringsAndComments = regexp.MustCompile(`"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|//.*|(?s:/\*.*?\*/)`)

// checkProtoShape limits the nesting and the names of code without strings and comments. The compiler
// limits nested messages and the package's name, but not other names or the values of options.
func checkProtoShape(code string) error {
	scopes := []int{0} // the length of each open scope's name
	word, start := 0, 0
	for i, c := range []byte(code) {
		switch c {
		case '{', '[', '<':
			scopes = append(scopes, scopes[len(scopes)-1]+word)
		case '}', ']', '>':
			scopes = scopes[:max(len(scopes)-1, 1)]
		}
		if c == '_' || unicode.IsLetter(rune(c)) || unicode.IsDigit(rune(c)) {
			word = i + 1 - start
		} else {
			start = i + 1
		}
		if len(scopes) > MaxDepth {
			return tooDeep(MaxDepth)
		}
		if scopes[len(scopes)-1]+i+1-start > maxNameBytes {
			return errLongName
		}
	}
	return nil
}

// longestName returns the length of the longest name that messages declare, within their scope.
func longestName(messages []*descriptorpb.DescriptorProto, enums []*descriptorpb.EnumDescriptorProto) (n int) {
	for _, m := range messages {
		n = max(n, len(m.GetName())+longestName(m.NestedType, m.EnumType))
	}
	for _, e := range enums {
		n = max(n, len(e.GetName()))
	}
	return n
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

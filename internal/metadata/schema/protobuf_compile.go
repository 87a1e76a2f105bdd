package schema

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/bufbuild/protocompile"
	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// protoSources compiles .proto files from their texts. It never reads the file system.
type protoSources struct {
	texts  map[string]string // by import path
	parsed parser.Result     // if set, the file protoFileName

	// Confluent's registry resolves neither custom options nor the imports that only they need.
	// lenient does the same, and lists the options of protoFileName in dropped.
	lenient bool
	dropped []string

	mu      sync.Mutex // the compiler resolves imports concurrently
	restore []func()   // see hideOneofs
}

func newProtoSources(references []Reference, lenient bool) *protoSources {
	sources := &protoSources{texts: map[string]string{}, lenient: lenient}
	for _, r := range references {
		sources.texts[r.Name] = r.Schema.text
	}
	return sources
}

// compile returns the named files and everything that they import.
func (sources *protoSources) compile(paths ...string) (*protoregistry.Files, error) {
	if len(paths) > 2*MaxReferences {
		return nil, fmt.Errorf("more than %d imports", 2*MaxReferences)
	}
	compiler := protocompile.Compiler{Resolver: sources, MaxParallelism: 1}
	compiled, err := compiler.Compile(context.Background(), paths...)
	if err != nil {
		if position, ok := strings.CutPrefix(err.Error(), protoFileName+":"); ok {
			return nil, errors.New("line " + position)
		}
		return nil, err
	}
	for _, restore := range sources.restore {
		restore()
	}
	sources.restore = nil
	files := new(protoregistry.Files)
	for _, file := range compiled {
		if err := registerProto(files, file); err != nil {
			return nil, err
		}
	}
	return files, nil
}

var standardProtos = protocompile.WithStandardImports(protocompile.CompositeResolver{})

// FindFileByPath implements protocompile.Resolver.
func (sources *protoSources) FindFileByPath(path string) (none protocompile.SearchResult, _ error) {
	sources.mu.Lock()
	defer sources.mu.Unlock()
	parsed := sources.parsed
	if parsed == nil || path != protoFileName {
		text, ok := sources.texts[path]
		if !ok {
			text, ok = builtinProto(path)
		}
		if !ok {
			if standard, err := standardProtos.FindFileByPath(path); err == nil {
				return standard, nil
			} else if text = ""; !sources.lenient {
				return none, fmt.Errorf("import %q is not among the schema's references", path)
			}
		}
		handler := reporter.NewHandler(nil)
		tree, err := parser.Parse(path, strings.NewReader(text), handler)
		if err == nil {
			parsed, err = parser.ResultFromAST(tree, true, handler)
		}
		if err != nil {
			return none, err
		}
	}
	file := parsed.FileDescriptorProto()
	if len(file.Dependency) > 2*MaxReferences {
		return none, fmt.Errorf("more than %d imports", 2*MaxReferences)
	}
	if sources.lenient {
		sources.dropUnknownOptions(file)
	}
	sources.hideOneofs(file)
	if parsed == sources.parsed { // it was not validated, and its map entries have no syntax tree
		return protocompile.SearchResult{Proto: file}, nil
	}
	return protocompile.SearchResult{ParseResult: uncloned{parsed}}, nil
}

// uncloned makes the compiler link a file in place.
type uncloned struct{ parser.Result }

func (u uncloned) Clone() parser.Result { return u.Result }

// hideOneofs removes the oneofs of large messages until they are linked. Each optional field of
// proto3 has one, and the linker searches all fields for each. protodesc validates them afterwards.
func (sources *protoSources) hideOneofs(file *descriptorpb.FileDescriptorProto) {
	for _, m := range allMessages(file) {
		if len(m.OneofDecl) < 100 || file.Edition != nil || sources.parsed != nil {
			continue
		}
		oneofs := m.OneofDecl
		m.OneofDecl = slices.DeleteFunc(slices.Clone(oneofs), func(o *descriptorpb.OneofDescriptorProto) bool { return o.Options == nil })
		sources.restore = append(sources.restore, func() { m.OneofDecl = oneofs })
		for _, f := range m.Field {
			index, optional := f.OneofIndex, f.Proto3Optional
			f.OneofIndex, f.Proto3Optional = nil, nil
			sources.restore = append(sources.restore, func() { f.OneofIndex, f.Proto3Optional = index, optional })
		}
	}
}

const confluentMeta = "confluent/meta.proto"

var confluentOption = regexp.MustCompile(`^\.?confluent\.(file|message|field|enum|enum_value)_meta$`)

// dropUnknownOptions removes all options but the standard ones and Confluent's. Those carry the tags
// for its rules, so they get the import that Kafka Connect omits.
func (sources *protoSources) dropUnknownOptions(file *descriptorpb.FileDescriptorProto) {
	visit := func(owner protoreflect.FullName, element proto.Message) error {
		m := element.ProtoReflect()
		field := m.Descriptor().Fields().ByName("options")
		if !m.Has(field) {
			return nil
		}
		options := m.Mutable(field).Message()
		known := options.Descriptor().Fields()
		list, kept := options.Mutable(known.ByName("uninterpreted_option")).List(), 0
		for i := range list.Len() {
			option := list.Get(i).Message().Interface().(*descriptorpb.UninterpretedOption)
			name, custom := option.Name[0].GetNamePart(), option.Name[0].GetIsExtension()
			if custom && confluentOption.MatchString(name) {
				option.Name[0].NamePart = new("." + strings.TrimPrefix(name, "."))
				if !slices.Contains(file.Dependency, confluentMeta) {
					file.Dependency = append(file.Dependency, confluentMeta)
				}
			} else if custom || known.ByName(protoreflect.Name(name)) == nil && name != "default" && name != "json_name" {
				if file.GetName() == protoFileName {
					encoded, _ := proto.Marshal(option) // the parser sets all required fields
					sources.dropped = append(sources.dropped, string(owner)+string(encoded))
				}
				continue
			}
			list.Set(kept, list.Get(i))
			kept++
		}
		list.Truncate(kept)
		return nil
	}
	_ = visit("", file) // which never fails
	_ = walk.DescriptorProtos(file, visit)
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
	if result, compiled := file.(linker.Result); compiled {
		// The compiler's descriptors find fields by linear search; those of protodesc have indexes.
		descriptor := result.FileDescriptorProto()
		extensions := slices.Clone(descriptor.Extension)
		for _, m := range allMessages(descriptor) {
			extensions = append(extensions, m.Extension...)
		}
		for _, e := range extensions {
			e.Proto3Optional = nil // it has no effect there, and stored identities lack it
		}
		indexed, err := protodesc.NewFile(descriptor, files)
		if err != nil {
			return err
		}
		file = indexed
	}
	return files.RegisterFile(file)
}

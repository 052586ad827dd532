package protobuf

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/streambus/streambus/registry/internal/formats/limit"
)

// loader links a file and its imports in the calling goroutine.
type loader struct {
	sources  map[string]string
	maxDepth int
	stored   bool
	files    map[string]linker.File // nil while a file's imports are loading
	linked   linker.Files
	symbols  linker.Symbols
}

// compile links a file. Descriptors and text with explicit map entries are first printed as ordinary text, so every form gets the
// same validation and the same identity.
func (l *loader) compile(path, text string, strict bool) (linker.File, error) {
	if data, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text)); err == nil {
		if text, err = l.descriptorText(path, data); err != nil {
			return nil, fmt.Errorf("base64 FileDescriptorProto: %w", err)
		}
	} else if strings.Contains(text, "map_entry") {
		if text, err = l.foldMapEntries(path, text, strict); err != nil {
			return nil, err
		}
	}
	parsed, err := l.parse(path, text, strict)
	if err != nil {
		return nil, err
	}
	return l.link(parsed, &l.symbols, strict)
}

func (l *loader) parse(path, text string, validate bool) (parser.Result, error) {
	if nesting(text) > l.maxDepth {
		return nil, limit.Errorf("more than %d levels of nesting", l.maxDepth)
	}
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse(path, strings.NewReader(text), handler)
	if err != nil {
		return nil, err
	}
	parsed, err := parser.ResultFromAST(tree, validate, handler)
	if err != nil {
		return nil, err
	}
	return parsed, l.checkLimits(parsed.FileDescriptorProto().ProtoReflect(), 0, l.maxDepth)
}

func (l *loader) link(parsed parser.Result, symbols *linker.Symbols, strict bool) (linker.File, error) {
	imports, err := l.imports(parsed.FileDescriptorProto())
	if err != nil {
		return nil, err
	}
	handler := reporter.NewHandler(nil)
	file, err := linker.Link(parsed, imports, symbols, handler)
	if err != nil {
		return nil, err
	}
	if !strict {
		_, err = options.InterpretOptionsLenient(file)
	} else if _, err = options.InterpretOptions(file, handler); err == nil {
		err = file.ValidateOptions(handler, symbols)
	}
	file.RemoveAST()
	return file, err
}

func (l *loader) imports(file *descriptorpb.FileDescriptorProto) (imports linker.Files, err error) {
	for _, path := range file.Dependency {
		imported, started := l.files[path]
		if path == rootPath || started && imported == nil {
			return nil, fmt.Errorf("import cycle through %q", path)
		}
		if !started {
			l.files[path] = nil
			if imported, err = l.load(path); err != nil {
				return nil, err
			}
			l.files[path] = imported
			l.linked = append(l.linked, imported)
		}
		imports = append(imports, imported)
	}
	return imports, nil
}

// load prefers a reference to a built-in file, except for google/protobuf: other built-in files are linked against those.
func (l *loader) load(path string) (linker.File, error) {
	text, referenced := l.sources[path]
	if file := googleFile(path); file != nil && (!referenced || strings.HasPrefix(path, "google/protobuf/")) {
		return linker.NewFileRecursive(file)
	}
	if !referenced {
		if text = confluentFiles[path]; text == "" {
			return nil, fmt.Errorf("import %.200q is neither a reference of the schema nor built in", path)
		}
	}
	return l.compile(path, text, false)
}

func (l *loader) descriptorText(path string, data []byte) (string, error) {
	descriptor := &descriptorpb.FileDescriptorProto{}
	if err := proto.Unmarshal(data, descriptor); err != nil {
		return "", err
	}
	if len(descriptor.ProtoReflect().GetUnknown()) > 0 && descriptor.Name == nil {
		return "", errors.New("the data is not a descriptor")
	}
	descriptor.Name = &path
	descriptor.SourceCodeInfo = nil
	if err := l.checkLimits(descriptor.ProtoReflect(), 0, l.maxDepth); err != nil {
		return "", err
	}
	imports, err := l.imports(descriptor)
	if err != nil {
		return "", err
	}
	validated, err := protodesc.NewFile(descriptor, l.linked.AsResolver())
	if err != nil {
		return "", err
	}
	file, err := linker.NewFile(validated, imports)
	if err != nil {
		return "", err
	}
	return printFile(file, descriptor.GetEdition(), false)
}

// foldMapEntries rewrites messages with `option map_entry = true` as map fields. protoc rejects that option, but clients that print
// a descriptor send it.
func (l *loader) foldMapEntries(path, text string, strict bool) (string, error) {
	parsed, err := l.parse(path, text, false)
	if err != nil || !markMapEntries(parsed.FileDescriptorProto().MessageType) {
		return text, err
	}
	file, err := l.link(parser.ResultWithoutAST(parsed.FileDescriptorProto()), &linker.Symbols{}, strict)
	if err != nil {
		return "", err
	}
	return printFile(file, parsed.FileDescriptorProto().GetEdition(), false)
}

func markMapEntries(messages []*descriptorpb.DescriptorProto) (marked bool) {
	for _, m := range messages {
		i := slices.IndexFunc(m.GetOptions().GetUninterpretedOption(), func(o *descriptorpb.UninterpretedOption) bool {
			return len(o.Name) == 1 && !o.Name[0].GetIsExtension() && o.Name[0].GetNamePart() == "map_entry" && o.GetIdentifierValue() == "true"
		})
		if i >= 0 && len(m.Field) == 2 && m.Field[0].GetNumber() == 1 && m.Field[1].GetNumber() == 2 {
			m.Options.UninterpretedOption = slices.Delete(m.Options.UninterpretedOption, i, i+1)
			m.Options.MapEntry = new(true)
			marked = true
		}
		marked = markMapEntries(m.NestedType) || marked
	}
	return marked
}

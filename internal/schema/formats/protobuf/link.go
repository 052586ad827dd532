package protobuf

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/linker"
	"github.com/bufbuild/protocompile/options"
	"github.com/bufbuild/protocompile/parser"
	"github.com/bufbuild/protocompile/reporter"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"

	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// loader links a file and its imports in the calling goroutine.
type loader struct {
	Options
	ctx           context.Context
	sources       map[string]string
	symbols       *symbols
	started       map[string]bool
	publicImports map[string][]string
	loadedAll     bool       // also the sources that no file imports
	codecErr      error      // see checkCodec
	explicit      mapEntries // the leading ones that the root file declares as messages

	steps         int
	nameBytesLeft int
	longestList   int // of fields or enum values
}

// compile links a file and adds it to the symbols. Descriptors and text with explicit map entries are first printed as ordinary text,
// so every form gets the same validation and the same identity.
func (l *loader) compile(path, text string, strict bool) (linker.Result, error) {
	l.started[path] = true
	l.nameBytesLeft += nameBytesPerByte * len(text)
	if data, err := base64.StdEncoding.DecodeString(strings.TrimSpace(text)); err == nil {
		if text, err = l.descriptorText(path, data, strict); err != nil {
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
	file, err := l.link(parsed, strict, true)
	if err != nil {
		return nil, err
	}
	l.symbols.addFile(file)
	descriptor := file.FileDescriptorProto()
	for _, i := range descriptor.PublicDependency {
		l.publicImports[path] = append(l.publicImports[path], descriptor.Dependency[i])
	}
	if strict {
		return file, l.symbols.conflict
	}
	l.codecErr = cmp.Or(l.codecErr, walk.Descriptors(file, checkCodec))
	return file, nil
}

func (l *loader) parse(path, text string, validate bool) (parser.Result, error) {
	l.spend(len(text))
	depth, tokens := measure(text)
	if err := l.checkTokens(tokens); err != nil && path == rootPath {
		return nil, err
	}
	if depth > l.MaxDepth {
		return nil, limit.Errorf("more than %d levels of nesting", l.MaxDepth)
	}
	parsed, err := parseText(path, text, validate)
	if err != nil && !validate {
		if hyphenated, ok := parseHyphenated(path, text); ok {
			parsed, err = hyphenated, nil
		}
	}
	if err != nil {
		return nil, err
	}
	return parsed, l.checkLimits(parsed.FileDescriptorProto().ProtoReflect(), 0, l.MaxDepth)
}

func parseText(path, text string, validate bool) (parser.Result, error) {
	handler := reporter.NewHandler(nil)
	tree, err := parser.Parse(path, strings.NewReader(text), handler)
	if err != nil {
		return nil, err
	}
	return parser.ResultFromAST(tree, validate, handler)
}

// link returns a file whose Imports method is meaningless; its FileDescriptorProto has the imports.
func (l *loader) link(parsed parser.Result, strict, validateOptions bool) (linker.Result, error) {
	names, err := l.resolveNames(parsed.FileDescriptorProto(), strict)
	if err != nil {
		return nil, err
	}
	if err := names.qualifyLiterals(parsed.AST()); err != nil {
		return nil, err
	}
	imports := &mergedImports{emptyFile(), names}
	defer func() { imports.names = nil }() // the file must not keep the loader alive
	defer replaceImports(names.file, imports.Path())()
	handler := reporter.NewHandler(nil)
	declared := &linker.Symbols{}
	for name := range names.packages {
		if err := declared.Import(packageFile{emptyFile(), name}, handler); err != nil {
			return nil, err
		}
	}
	if !strict {
		return linkLeniently(parsed, imports, declared)
	}
	file, err := linker.Link(parsed, linker.Files{imports}, declared, handler)
	if err != nil {
		return nil, err
	}
	defer file.RemoveAST()
	if _, err := options.InterpretOptions(file, handler); err != nil {
		return nil, err
	}
	if !validateOptions {
		return file, nil
	}
	return file, file.ValidateOptions(handler, declared)
}

// linkLeniently ignores the errors that leave all fields with their types, such as unknown options.
func linkLeniently(parsed parser.Result, imports *mergedImports, declared *linker.Symbols) (linker.Result, error) {
	var first error
	handler := reporter.NewHandler(reporter.NewReporter(func(err reporter.ErrorWithPos) error {
		if first == nil {
			first = err
		}
		return nil
	}, nil))
	restore := imports.names.separateEnumValues()
	file, err := linker.Link(parsed, linker.Files{imports}, declared, handler)
	restore()
	if err != nil && (file == nil || !isLinked(file)) {
		return nil, cmp.Or(first, err)
	}
	defer file.RemoveAST()
	if _, err := options.InterpretOptionsLenient(file); err != nil {
		return nil, err
	}
	return file, normalizeUnresolvedOptions(file)
}

func (l *loader) descriptorText(path string, data []byte, strict bool) (string, error) {
	descriptor := &descriptorpb.FileDescriptorProto{}
	if err := l.checkTokens(countMessages(data, descriptor.ProtoReflect().Descriptor(), protowire.DefaultRecursionLimit)); err != nil && path == rootPath {
		return "", err
	}
	if err := proto.Unmarshal(data, descriptor); err != nil {
		return "", err
	}
	if len(descriptor.ProtoReflect().GetUnknown()) > 0 && descriptor.Name == nil {
		return "", errors.New("the data is not a descriptor")
	}
	descriptor.Name = &path
	descriptor.SourceCodeInfo = nil
	if err := l.checkLimits(descriptor.ProtoReflect(), 0, l.MaxDepth); err != nil {
		return "", err
	}
	if _, err := l.resolveNames(descriptor, strict); err != nil {
		return "", err
	}
	restore := replaceImports(descriptor, slices.Collect(maps.Keys(l.symbols.files))...) // linked files hide their public imports
	file, err := protodesc.NewFile(descriptor, l.symbols)
	restore()
	if err != nil {
		return "", err
	}
	if path == rootPath {
		l.explicit = leadingMapEntries(descriptor)
	}
	return l.print(file, descriptor, style{})
}

// foldMapEntries rewrites messages with `option map_entry = true` as map fields. protoc rejects that option, but clients that print
// a descriptor send it, and Canonical keeps it. The messages are linked as ordinary ones, because the linker accepts a reference to a
// map entry only in a file without its AST, where it cannot read all values of options.
func (l *loader) foldMapEntries(path, text string, strict bool) (string, error) {
	parsed, err := l.parse(path, text, false)
	if err != nil {
		return "", err
	}
	descriptor := parsed.FileDescriptorProto()
	entries := cutMapEntryOptions(descriptor.MessageType)
	if len(entries) == 0 {
		return text, nil
	}
	file, err := l.link(parsed, strict, false) // a map's features are invalid on a list; the printed text is validated
	if err != nil {
		return "", err
	}
	if err := eachElement(descriptor, encodeCustomOptions); err != nil {
		return "", err
	}
	implicit := leadingMapEntries(descriptor)
	for _, m := range entries {
		proto.Merge(m, &descriptorpb.DescriptorProto{Options: &descriptorpb.MessageOptions{MapEntry: new(true)}})
	}
	if path == rootPath {
		l.explicit = leadingMapEntries(descriptor)
		maps.DeleteFunc(l.explicit, func(p position, _ bool) bool { return implicit[p] })
	}
	return l.print(file, descriptor, style{})
}

// encodeCustomOptions turns an element's custom options into unknown fields. As decoded values, they would not survive a list in their
// type becoming a map.
func encodeCustomOptions(_ protoreflect.FullName, element proto.Message) error {
	options := optionsOf(element).Interface()
	data, err := proto.Marshal(options)
	if err != nil || len(data) == 0 {
		return err
	}
	return proto.Unmarshal(data, options)
}

// cutMapEntryOptions removes `option map_entry = true` from messages and those nested in them, and returns the ones that had it.
func cutMapEntryOptions(messages []*descriptorpb.DescriptorProto) (entries []*descriptorpb.DescriptorProto) {
	for _, m := range messages {
		i := slices.IndexFunc(m.GetOptions().GetUninterpretedOption(), func(o *descriptorpb.UninterpretedOption) bool {
			return len(o.Name) == 1 && !o.Name[0].GetIsExtension() && o.Name[0].GetNamePart() == "map_entry" && o.GetIdentifierValue() == "true"
		})
		if i >= 0 && len(m.Field) == 2 && m.Field[0].GetNumber() == 1 && m.Field[1].GetNumber() == 2 {
			m.Options.UninterpretedOption = slices.Delete(m.Options.UninterpretedOption, i, i+1)
			entries = append(entries, m)
		}
		entries = append(entries, cutMapEntryOptions(m.NestedType)...)
	}
	return entries
}

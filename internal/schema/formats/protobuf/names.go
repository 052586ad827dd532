package protobuf

// Names are resolved here, before protocompile links a file, for two reasons. protocompile searches every path through the imports for each
// name, which takes exponential time and cannot be interrupted. And Confluent's registry resolves more names than protoc: it tries the
// complete name in each enclosing scope, and finds built-in and referenced files that are not imported. A name that protoc resolves has the
// same meaning here. An implicit import is added to the file, so its printed and serialized forms are valid for protoc.

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/bufbuild/protocompile/ast"
	"github.com/bufbuild/protocompile/walk"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

type symbolKind int

const (
	undeclared symbolKind = iota
	typeSymbol
	extensionSymbol
	otherSymbol
)

// namespace has the names that one unlinked file can use.
type namespace struct {
	loader   *loader
	file     *descriptorpb.FileDescriptorProto
	strict   bool
	own      map[protoreflect.FullName]symbolKind
	enums    map[protoreflect.FullName]*descriptorpb.EnumDescriptorProto
	visible  map[string]bool                // the paths of the imports, and of their public imports
	packages map[protoreflect.FullName]bool // of the imported messages that the file extends
}

// eachElement visits the declarations of a file, including the file itself and extension ranges, which have options too.
func eachElement(file *descriptorpb.FileDescriptorProto, visit func(scope protoreflect.FullName, element proto.Message) error) error {
	if err := visit(protoreflect.FullName(file.GetPackage()), file); err != nil {
		return err
	}
	return walk.DescriptorProtos(file, func(name protoreflect.FullName, element proto.Message) error {
		message, _ := element.(*descriptorpb.DescriptorProto)
		for _, r := range message.GetExtensionRange() {
			if err := visit(name, r); err != nil {
				return err
			}
		}
		return visit(name.Parent(), element)
	})
}

// resolveNames loads a file's imports, and makes the names of its types and custom options fully qualified.
func (l *loader) resolveNames(file *descriptorpb.FileDescriptorProto, strict bool) (*namespace, error) {
	if err := l.loadImports(file, strict); err != nil {
		return nil, err
	}
	n := &namespace{
		loader: l, file: file, strict: strict, own: map[protoreflect.FullName]symbolKind{}, visible: map[string]bool{},
		enums: map[protoreflect.FullName]*descriptorpb.EnumDescriptorProto{}, packages: map[protoreflect.FullName]bool{},
	}
	n.makeVisible(file.Dependency...)
	if err := walk.DescriptorProtos(file, n.declare); err != nil {
		return nil, err
	}
	return n, eachElement(file, n.qualifyElement)
}

func (n *namespace) makeVisible(paths ...string) {
	for _, path := range paths {
		n.loader.spend(len(path))
		if !n.visible[path] {
			n.visible[path] = true
			n.makeVisible(n.loader.publicImports[path]...)
		}
	}
}

func (n *namespace) declare(name protoreflect.FullName, element proto.Message) error {
	switch e := element.(type) {
	case *descriptorpb.DescriptorProto:
		n.own[name] = typeSymbol
		n.loader.spend(len(e.Field) * len(e.OneofDecl)) // see maxListLength
		n.loader.longestList = max(n.loader.longestList, len(e.Field))
	case *descriptorpb.EnumDescriptorProto:
		n.own[name] = typeSymbol
		n.enums[name] = e
		n.loader.longestList = max(n.loader.longestList, len(e.Value))
	case *descriptorpb.FieldDescriptorProto:
		n.own[name] = otherSymbol
		if e.Extendee != nil {
			n.own[name] = extensionSymbol
		}
	case *descriptorpb.EnumValueDescriptorProto: // see separateEnumValues
	default:
		n.own[name] = otherSymbol
	}
	return n.loader.countName(name)
}

func (n *namespace) qualifyElement(scope protoreflect.FullName, element proto.Message) error {
	for _, option := range uninterpreted(optionsOf(element)) {
		n.loader.spendOnLiteral(option.GetAggregateValue())
		for _, part := range option.Name {
			if part.GetIsExtension() {
				if err := n.qualify(part.NamePart, scope, extensionSymbol); err != nil {
					return err
				}
			}
		}
	}
	switch e := element.(type) {
	case *descriptorpb.FieldDescriptorProto:
		err := cmp.Or(n.qualify(e.TypeName, scope, typeSymbol), n.qualify(e.Extendee, scope, typeSymbol))
		if extended := n.imported(protoreflect.FullName(strings.TrimPrefix(e.GetExtendee(), "."))); extended != nil {
			n.packages[extended.ParentFile().Package()] = true
		}
		return err
	case *descriptorpb.MethodDescriptorProto:
		return cmp.Or(n.qualify(e.InputType, scope, typeSymbol), n.qualify(e.OutputType, scope, typeSymbol))
	}
	return nil
}

// qualifyLiterals qualifies the extensions in the message values of options, as in {[opts.x]: 1}. The linker sees no imported packages, so it
// cannot resolve a name that starts with one. As in protoc, the scope is the file's package.
func (n *namespace) qualifyLiterals(tree *ast.FileNode) error {
	return ast.Walk(tree, &ast.SimpleVisitor{DoVisitMessageFieldNode: func(field *ast.MessageFieldNode) error {
		if name, ok := field.Name.Name.(*ast.CompoundIdentNode); ok && field.Name.IsExtension() {
			return n.qualify(&name.Val, protoreflect.FullName(n.file.GetPackage()), extensionSymbol)
		}
		return nil
	}})
}

// qualify replaces a name, which may be nil. It leaves an unknown extension to the linker.
func (n *namespace) qualify(name *string, scope protoreflect.FullName, kind symbolKind) error {
	if name == nil || *name == "" {
		return nil
	}
	relative, absolute := strings.CutPrefix(*name, ".")
	innermost := scope
	if absolute {
		innermost = ""
	}
	for _, find := range []func(protoreflect.FullName, symbolKind) bool{n.isVisible, n.importBuiltIn, n.importReference} {
		for outer := innermost; ; outer = outer.Parent() {
			full := outer.Append(protoreflect.Name(relative))
			n.loader.spend(len(full))
			if find(full, kind) {
				*name = "." + string(full)
				return n.loader.countName(full)
			}
			if outer == "" {
				break
			}
		}
	}
	if kind == extensionSymbol {
		return nil
	}
	return fmt.Errorf("%.200s: unknown type %.200s in %s", n.file.GetName(), *name, cmp.Or(scope, "the file"))
}

func kindOf(d protoreflect.Descriptor) symbolKind {
	switch d.(type) {
	case nil:
		return undeclared
	case protoreflect.ExtensionDescriptor:
		return extensionSymbol
	}
	return typeSymbol
}

// imported returns a declaration of a visible file, or nil.
func (n *namespace) imported(name protoreflect.FullName) protoreflect.Descriptor {
	for _, d := range n.loader.symbols.byName[name] {
		path := d.ParentFile().Path()
		n.loader.spend(len(path))
		if n.visible[path] {
			return d
		}
	}
	return nil
}

func (n *namespace) isVisible(name protoreflect.FullName, kind symbolKind) bool {
	return n.own[name] == kind || kindOf(n.imported(name)) == kind
}

func (n *namespace) importBuiltIn(name protoreflect.FullName, kind symbolKind) bool {
	path := builtInPaths()[name]
	return path != "" && n.loader.load(path) == nil && n.importLoaded(name, kind)
}

func (n *namespace) importReference(name protoreflect.FullName, kind symbolKind) bool {
	if n.strict {
		return false
	}
	if l := n.loader; n.file.GetName() == rootPath && !l.loadedAll {
		l.loadedAll = true
		for _, path := range slices.Sorted(maps.Keys(l.sources)) {
			_ = l.load(path) // if the file has the name, that is reported as unknown
		}
	}
	return n.importLoaded(name, kind)
}

func (n *namespace) importLoaded(name protoreflect.FullName, kind symbolKind) bool {
	d := n.loader.symbols.last(name)
	if kindOf(d) != kind || n.visible[d.ParentFile().Path()] {
		return false
	}
	n.file.Dependency = append(n.file.Dependency, d.ParentFile().Path())
	n.makeVisible(d.ParentFile().Path())
	return true
}

package protobuf

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/bufbuild/protocompile/linker"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

var errUnknownImport = errors.New("neither a reference of the schema nor built in")

// loadImports skips unknown files unless strict is set, as Confluent's registry does. They usually declare only options.
func (l *loader) loadImports(file *descriptorpb.FileDescriptorProto, strict bool) error {
	for _, path := range file.Dependency {
		if err := l.load(path); err != nil && (strict || !errors.Is(err, errUnknownImport)) {
			return err
		}
	}
	return nil
}

// load adds a file to the symbols. It prefers a reference to a built-in file, except for google/protobuf: other built-in files are linked
// against those.
func (l *loader) load(path string) error {
	if l.symbols.files[path] != nil {
		return nil
	}
	if l.started[path] {
		return fmt.Errorf("import cycle through %.200q", path)
	}
	text, referenced := l.sources[path]
	if file := googleFile(path); file != nil && (!referenced || strings.HasPrefix(path, "google/protobuf/")) {
		l.symbols.addFile(file)
		return nil
	}
	if !referenced {
		if text = confluentFiles[path]; text == "" {
			return fmt.Errorf("import %.200q is %w", path, errUnknownImport)
		}
	}
	_, err := l.compile(path, text, false)
	return err
}

// mergedImports is the only import that protocompile sees: an empty file that finds the declarations of all visible files.
type mergedImports struct {
	linker.File
	names *namespace // nil after linking
}

func (m *mergedImports) FindDescriptorByName(name protoreflect.FullName) protoreflect.Descriptor {
	if m.names == nil {
		return nil
	}
	m.names.loader.spend(len(name))
	return m.names.imported(name)
}

// packageFile declares a package, which linker.Symbols needs before a message of it can be extended.
type packageFile struct {
	linker.File
	name protoreflect.FullName
}

func (p packageFile) Package() protoreflect.FullName { return p.name }

var emptyFile = sync.OnceValue(func() linker.File {
	described, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{Name: new("\x00imports")}, nil)
	if err != nil {
		panic(err)
	}
	file, err := linker.NewFile(described, nil)
	if err != nil {
		panic(err)
	}
	return file
})

// replaceImports changes the imports of a file until restore is called.
func replaceImports(file *descriptorpb.FileDescriptorProto, paths ...string) (restore func()) {
	declared := file.Dependency
	public := file.PublicDependency
	weak := file.WeakDependency
	file.Dependency = paths
	file.PublicDependency = nil
	file.WeakDependency = nil
	return func() {
		file.Dependency = declared
		file.PublicDependency = public
		file.WeakDependency = weak
	}
}

package protobuf

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"
)

// symbols indexes the messages, enums and extensions of linked files. It implements linker.Resolver, whose implementation in protocompile
// searches every path through the imports. Stored files may declare a name or number twice; the file that was added last wins.
type symbols struct {
	files      map[string]protoreflect.FileDescriptor
	byName     map[protoreflect.FullName][]protoreflect.Descriptor
	extensions map[extensionKey]protoreflect.ExtensionType
	conflict   error // a name or extension number that two files declare
}

type extensionKey struct {
	message protoreflect.FullName
	number  protoreflect.FieldNumber
}

func newSymbols() *symbols {
	return &symbols{
		files:      map[string]protoreflect.FileDescriptor{},
		byName:     map[protoreflect.FullName][]protoreflect.Descriptor{},
		extensions: map[extensionKey]protoreflect.ExtensionType{},
	}
}

func (s *symbols) addFile(file protoreflect.FileDescriptor) {
	s.files[file.Path()] = file
	s.addScope(file)
}

func (s *symbols) addScope(parent scope) {
	for _, m := range all(parent.Messages()) {
		s.add(m)
		s.addScope(m)
	}
	for _, e := range all(parent.Enums()) {
		s.add(e)
	}
	for _, x := range all(parent.Extensions()) {
		key := extensionKey{x.ContainingMessage().FullName(), x.Number()}
		if s.extensions[key] != nil && s.conflict == nil {
			s.conflict = fmt.Errorf("extension %d of %s is already defined", key.number, key.message)
		}
		s.extensions[key] = dynamicpb.NewExtensionType(x)
		s.add(x)
	}
}

func (s *symbols) add(d protoreflect.Descriptor) {
	if earlier := s.last(d.FullName()); earlier != nil && s.conflict == nil {
		s.conflict = fmt.Errorf("symbol %q is already defined in %.200q", d.FullName(), earlier.ParentFile().Path())
	}
	s.byName[d.FullName()] = append(s.byName[d.FullName()], d)
}

func (s *symbols) last(name protoreflect.FullName) protoreflect.Descriptor {
	if list := s.byName[name]; len(list) > 0 {
		return list[len(list)-1]
	}
	return nil
}

func orNotFound[T comparable](found T) (none T, err error) {
	if found == none {
		return none, protoregistry.NotFound
	}
	return found, nil
}

func (s *symbols) FindFileByPath(path string) (protoreflect.FileDescriptor, error) {
	return orNotFound(s.files[path])
}

func (s *symbols) FindDescriptorByName(name protoreflect.FullName) (protoreflect.Descriptor, error) {
	return orNotFound(s.last(name))
}

func (s *symbols) FindMessageByName(name protoreflect.FullName) (protoreflect.MessageType, error) {
	if m, ok := s.last(name).(protoreflect.MessageDescriptor); ok {
		return dynamicpb.NewMessageType(m), nil
	}
	return nil, protoregistry.NotFound
}

func (s *symbols) FindMessageByURL(url string) (protoreflect.MessageType, error) {
	return s.FindMessageByName(protoreflect.FullName(url[strings.LastIndexByte(url, '/')+1:]))
}

func (s *symbols) FindExtensionByName(name protoreflect.FullName) (protoreflect.ExtensionType, error) {
	if x, ok := s.last(name).(protoreflect.ExtensionDescriptor); ok {
		return s.FindExtensionByNumber(x.ContainingMessage().FullName(), x.Number())
	}
	return nil, protoregistry.NotFound
}

func (s *symbols) FindExtensionByNumber(message protoreflect.FullName, number protoreflect.FieldNumber) (protoreflect.ExtensionType, error) {
	return orNotFound(s.extensions[extensionKey{message, number}])
}

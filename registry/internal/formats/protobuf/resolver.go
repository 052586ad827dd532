package protobuf

import (
	"github.com/bufbuild/protocompile/linker"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// cachingResolver remembers extensions, because protocompile walks every message of the file and its imports to find one. It is not
// safe for concurrent use.
type cachingResolver struct {
	linker.Resolver
	extensions map[extensionKey]extensionResult
}

type extensionKey struct {
	message protoreflect.FullName
	number  protoreflect.FieldNumber
}

type extensionResult struct {
	typ protoreflect.ExtensionType
	err error
}

func newResolver(file linker.File) linker.Resolver {
	return cachingResolver{linker.ResolverFromFile(file), map[extensionKey]extensionResult{}}
}

// FindExtensionByNumber implements linker.Resolver.
func (r cachingResolver) FindExtensionByNumber(message protoreflect.FullName, number protoreflect.FieldNumber) (protoreflect.ExtensionType, error) {
	key := extensionKey{message, number}
	result, known := r.extensions[key]
	if !known {
		result.typ, result.err = r.Resolver.FindExtensionByNumber(message, number)
		r.extensions[key] = result
	}
	return result.typ, result.err
}

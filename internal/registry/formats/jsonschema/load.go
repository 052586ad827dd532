package jsonschema

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/streambus/streambus/internal/registry/formats/jsontree"
	"github.com/streambus/streambus/internal/registry/formats/limit"
)

const (
	// rootURL is the base of a schema without $id. It is absolute, so the library does not resolve it against the working directory.
	rootURL = "registry://schema/"

	// The library's compile time is quadratic in the number of subschemas, and it stores the location of each.
	maxSubschemas    = 20_000
	maxLocationBytes = 4 * limit.NameBytes
)

var knownDraft = regexp.MustCompile(`^https?://json-schema\.org/(draft-0[467]|draft/2019-09|draft/2020-12)/schema#?$`)

// loader serves a schema's references to the compiler.
type loader struct {
	byURL      map[string]any // by name, by name relative to the root's $id, and by own $id
	byPath     map[string]any // by relative name, as an absolute path
	subschemas int
}

func compile(root any, references map[string]string, maxDepth int) (*jsonschema.Schema, error) {
	l := &loader{byURL: map[string]any{}, byPath: map[string]any{}}
	base := resolve(rootURL, declaredID(root))
	for _, name := range slices.Sorted(maps.Keys(references)) {
		tree, err := jsontree.Parse(references[name], maxDepth)
		if err != nil {
			return nil, fmt.Errorf("reference %q: %w", name, err)
		}
		if id := declaredID(tree); l.byURL[id] == nil {
			l.byURL[id] = tree
		}
		l.byURL[resolve(base, name)] = tree
		l.byPath[path.Join("/", name)] = tree
	}
	l.byURL[rootURL] = root
	compiler := jsonschema.NewCompiler()
	compiler.DefaultDraft(jsonschema.Draft7)
	compiler.UseLoader(l)
	compiler.UseRegexpEngine(parsePattern)
	compiled, err := compiler.Compile(rootURL)
	if load, ok := errors.AsType[*jsonschema.LoadURLError](err); ok {
		return nil, load.Err
	}
	return compiled, oneLine(err)
}

func declaredID(tree any) string {
	return strings.TrimSuffix(cmp.Or(keyword(tree, "$id"), keyword(tree, "id")), "#")
}

func resolve(base, reference string) string {
	u, err := url.Parse(base)
	if err == nil {
		u, err = u.Parse(reference)
	}
	if err != nil {
		return reference
	}
	u.Fragment = ""
	return u.String()
}

// Load finds the reference that a URL means. A nested reference's name is relative to its referrer, so it matches the URL's end.
func (l *loader) Load(location string) (any, error) {
	tree := l.byURL[location]
	for i := 0; tree == nil && i < min(len(location), maxLocationBytes); i++ {
		if location[i] == '/' {
			tree = l.byPath[location[i:]]
		}
	}
	if tree == nil {
		return nil, fmt.Errorf("$ref %.200q is not a reference of the schema", strings.TrimPrefix(location, rootURL))
	}
	if err := l.checkLimits(tree, len(location)); err != nil {
		return nil, err
	}
	document := jsontree.Unordered(tree)
	if object, ok := document.(map[string]any); ok && !knownDraft.MatchString(keyword(tree, "$schema")) {
		delete(object, "$schema") // a custom meta-schema cannot be fetched; the default draft applies
	}
	return document, nil
}

func (l *loader) checkLimits(tree any, locationBytes int) (err error) {
	switch v := tree.(type) {
	case bool:
		l.subschemas++
	case []any:
		for i := 0; i < len(v) && err == nil; i++ {
			err = l.checkLimits(v[i], locationBytes+2)
		}
	case jsontree.Object:
		l.subschemas++
		locationBytes += len(declaredID(v))
		for i := 0; i < len(v) && err == nil; i++ {
			err = l.checkLimits(v[i].Value, locationBytes+1+len(v[i].Key))
		}
	}
	switch {
	case l.subschemas > maxSubschemas:
		return limit.Errorf("more than %d subschemas", maxSubschemas)
	case locationBytes > maxLocationBytes:
		return limit.Errorf("a subschema's path has more than %d bytes", maxLocationBytes)
	}
	return err
}

// oneLine shortens the library's tree of causes to the first innermost one.
func oneLine(err error) error {
	if meta, ok := errors.AsType[*jsonschema.SchemaValidationError](err); ok {
		err = meta.Err
	}
	if invalid, ok := errors.AsType[*jsonschema.ValidationError](err); ok {
		for len(invalid.Causes) > 0 {
			invalid = slices.MaxFunc(invalid.Causes, func(a, b *jsonschema.ValidationError) int { return len(a.Causes) - len(b.Causes) })
		}
		err = invalid
	}
	if err == nil {
		return nil
	}
	return fmt.Errorf("%.500s", strings.ReplaceAll(err.Error(), rootURL, ""))
}

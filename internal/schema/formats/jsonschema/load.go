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

	"github.com/streambus/streambus/internal/schema/formats/jsontree"
)

// rootURL is the base of a schema without $id. It is absolute, so the library does not resolve it against the working directory.
const rootURL = "registry://schema/"

var knownDraft = regexp.MustCompile(`^https?://json-schema\.org/(draft-0[467]|draft/2019-09|draft/2020-12)/schema#?$`)

// loader serves a schema's references to the compiler.
type loader struct {
	byURL   map[string]any // by name, by name relative to the root's $id, and by own $id
	byPath  map[string]any // by relative name, as an absolute path
	loaded  map[string]any // by the URL that the compiler asked for
	usage   usage
	repairs repairs
}

// repairs selects the documents that are repaired before they are compiled.
type repairs struct{ root, references bool }

// compile compiles a schema. Its patterns call s.spend before they match a value.
func (s *Schema) compile(root any, references map[string]string, maxDepth int, r repairs) (*jsonschema.Schema, error) {
	l := &loader{loaded: s.documents, byURL: map[string]any{}, byPath: map[string]any{}, usage: usage{refTargets: map[refTarget]bool{}}, repairs: r}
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
	compiler.UseRegexpEngine(func(text string) (jsonschema.Regexp, error) { return parsePattern(text, s.spend) })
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
	for i := 0; tree == nil && i < min(len(location), maxPathBytes); i++ {
		if location[i] == '/' {
			tree = l.byPath[location[i:]]
		}
	}
	if tree == nil {
		return nil, fmt.Errorf("$ref %.200q is not a reference of the schema", strings.TrimPrefix(location, rootURL))
	}
	if err := l.usage.addDocument(tree, location); err != nil {
		return nil, err
	}
	l.loaded[location] = tree
	document := jsontree.Unordered(tree)
	object, ok := document.(map[string]any)
	if ok && !knownDraft.MatchString(keyword(tree, "$schema")) {
		delete(object, "$schema") // a custom meta-schema cannot be fetched; the default draft applies
	}
	if ok && (l.repairs.root || l.repairs.references && location != rootURL) {
		repair(object)
	}
	return document, nil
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

package arch

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/streambus/streambus"

// source is one parsed Go file.
type source struct {
	pkg  string // folder below the module's root, "." for the root
	path string // file below the module's root
	test bool
	file *ast.File
	fset *token.FileSet
}

// root finds the module's folder from this test's.
func root(t *testing.T) string {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			t.Fatal("no go.mod above the test's folder")
		}
		dir = parent
	}
}

// otherModules are the folders that hold other modules than the product's.
var otherModules = []string{"compat-tests", "deploy/operator", "test/typecheck"}

// parsed caches the result of sources. The tests of this package run one at a time.
var parsed []source

// sources parses every Go file of the product that people write.
func sources(t *testing.T) []source {
	t.Helper()
	if parsed == nil {
		parsed = parseFolder(t, ".", otherModules...)
	}
	return parsed
}

// parseFolder parses the Go files that people write in a folder below the module's root, and in its subfolders other than skip.
func parseFolder(t *testing.T, folder string, skip ...string) []source {
	t.Helper()
	top := root(t)
	fset := token.NewFileSet()
	var out []source
	err := filepath.WalkDir(filepath.Join(top, folder), func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, _ := filepath.Rel(top, path)
		if d.IsDir() {
			name := d.Name()
			if rel != "." && (strings.HasPrefix(name, ".") || name == "testdata" || name == "data" || name == "bin" || name == "node_modules" || slices.Contains(skip, rel)) {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(path, ".go") {
			return nil
		}
		f, err := parser.ParseFile(fset, path, nil, parser.ParseComments)
		if err != nil {
			return err
		}
		if ast.IsGenerated(f) {
			return nil
		}
		out = append(out, source{
			pkg: filepath.ToSlash(filepath.Dir(rel)), path: filepath.ToSlash(rel),
			test: strings.HasSuffix(path, "_test.go"), file: f, fset: fset,
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(out) == 0 {
		t.Fatal("no Go files found")
	}
	return out
}

// imports lists the import paths of a file.
func (s source) imports() []string {
	var out []string
	for _, im := range s.file.Imports {
		out = append(out, strings.Trim(im.Path.Value, `"`))
	}
	return out
}

// at says where a node stands, for messages.
func (s source) at(n ast.Node) string {
	p := s.fset.Position(n.Pos())
	return s.path + ":" + strconv.Itoa(p.Line)
}

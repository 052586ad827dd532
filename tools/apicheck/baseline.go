package main

import (
	"bytes"
	"compress/gzip"
	"errors"
	"go/ast"
	"go/format"
	"go/parser"
	"go/token"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/txtar"
)

// writeBaseline stores the module in dir as a gzipped txtar archive, without commands, tests, comments and function bodies. Unlike export
// data, that is small and does not depend on the Go version.
func writeBaseline(baseline, dir string) error {
	packages, err := list(dir)
	if err != nil {
		return err
	}
	var archive txtar.Archive
	for _, name := range []string{"go.mod", "go.sum"} {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		archive.Files = append(archive.Files, txtar.File{Name: name, Data: data})
	}
	for _, p := range packages {
		if p.DepOnly || p.Name == "main" {
			continue
		}
		for _, name := range p.GoFiles {
			data, err := declarations(filepath.Join(p.Dir, name))
			if err != nil {
				return err
			}
			archive.Files = append(archive.Files, txtar.File{Name: path.Join(".", strings.TrimPrefix(p.ImportPath, p.Module.Path), name), Data: data})
		}
	}
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err = w.Write(txtar.Format(&archive))
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	return os.WriteFile(baseline, compressed.Bytes(), 0o644)
}

func declarations(filename string) ([]byte, error) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, filename, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	ast.Inspect(file, func(n ast.Node) bool {
		if body, ok := n.(*ast.BlockStmt); ok {
			*body = ast.BlockStmt{}
		}
		return true
	})
	var out bytes.Buffer
	err = format.Node(&out, fset, file)
	return out.Bytes(), err
}

func readBaseline(baseline string) (*apidiff.Module, error) {
	data, err := os.ReadFile(baseline)
	if err != nil {
		return nil, err
	}
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		return nil, err
	}
	if data, err = io.ReadAll(r); err != nil {
		return nil, err
	}
	files, err := txtar.FS(txtar.Parse(data))
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "apicheck")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := os.CopyFS(dir, files); err != nil {
		return nil, err
	}
	return load(dir)
}

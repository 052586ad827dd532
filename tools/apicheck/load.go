package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/exp/apidiff"
)

// listedPackage is a package as `go list` describes it.
type listedPackage struct {
	ImportPath string
	Name       string
	Dir        string
	GoFiles    []string
	ImportMap  map[string]string
	DepOnly    bool
	Module     struct{ Path string }
}

func (p listedPackage) importable() bool {
	return !p.DepOnly && p.Name != "main" && len(p.GoFiles) > 0 && !strings.Contains(p.ImportPath+"/", "/internal/")
}

// list returns the packages of the module in dir and their dependencies, dependencies first, as built for linux/amd64.
func list(dir string) ([]listedPackage, error) {
	cmd := exec.Command("go", "list", "-deps", "-json=ImportPath,Name,Dir,GoFiles,ImportMap,DepOnly,Module", "./...")
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), "GOOS=linux", "GOARCH=amd64", "CGO_ENABLED=0", "GOWORK=off")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("go list in %s: %w", dir, err)
	}
	var packages []listedPackage
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, err
		}
		packages = append(packages, p)
	}
	return packages, nil
}

// load returns the importable packages of the module in dir. It type-checks declarations only, which takes seconds; go/packages would
// first compile the module and its dependencies.
func load(dir string) (*apidiff.Module, error) {
	packages, err := list(dir)
	if err != nil {
		return nil, err
	}
	module := &apidiff.Module{}
	fset := token.NewFileSet()
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	for _, p := range packages {
		if p.ImportPath == "unsafe" {
			continue
		}
		if checked[p.ImportPath], err = typeCheck(fset, p, checked); err != nil {
			return nil, err
		}
		if p.importable() {
			module.Path = p.Module.Path
			module.Packages = append(module.Packages, checked[p.ImportPath])
		}
	}
	if len(module.Packages) == 0 {
		return nil, fmt.Errorf("no importable packages in %s", dir)
	}
	return module, nil
}

func typeCheck(fset *token.FileSet, p listedPackage, checked map[string]*types.Package) (*types.Package, error) {
	var files []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(fset, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	config := types.Config{IgnoreFuncBodies: true, Importer: importer{checked, p.ImportMap}}
	return config.Check(p.ImportPath, fset, files, nil)
}

type importer struct {
	checked  map[string]*types.Package
	vendored map[string]string
}

func (i importer) Import(path string) (*types.Package, error) {
	if p, ok := i.checked[cmp.Or(i.vendored[path], path)]; ok {
		return p, nil
	}
	return nil, fmt.Errorf("package %s was not listed", path)
}

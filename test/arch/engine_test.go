package arch

import (
	"go/ast"
	"go/types"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The boundaries inside the storage engine. Its components share one package and point back to Engine, so the compiler enforces none.

// engineFieldsFile lists the fields of log.Engine that each component may use.
const engineFieldsFile = "testdata/engine_fields.txt"

// maxEngineFieldUses is the number of pairs of a component and a field in that list. It may only be lowered.
const maxEngineFieldUses = 286

// lockOwners names the component that takes the locks of a struct besides that struct's own methods, because both are one component.
var lockOwners = map[string]string{
	"sealer":          "indexChange", // a change is the sealer's work in progress
	"queue":           "newQueue()",
	"completeReads":   "file",
	"storeChecks":     "maintenance",
	"indexCorruption": "Engine",
}

// logPartImports lists the parts of the engine that each of these parts may import. None imports the engine itself.
var logPartImports = map[string][]string{
	"flow":     {},
	"diskio":   {"format"},
	"stored":   {"format", "indexkey", "varint", "leaderepoch", "producer"},
	"catalog":  {"stored", "format", "indexkey", "varint"},
	"datafile": {"catalog", "stored", "diskio", "format", "varint"},
	"index":    {"catalog", "stored", "diskio", "format", "indexkey", "varint", "producer", "iosched", "parity"},
}

func TestEnginePartsImportOnlyLowerParts(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || !within(s.pkg, "log") {
			continue
		}
		for _, im := range s.imports() {
			to := strings.TrimPrefix(im, module+"/")
			rawIndex := to == "internal/disk/pebbledb" || to == "log/internal/indexkey"
			if s.pkg == "log" && rawIndex {
				t.Errorf("%s imports %s: add a typed operation to log/internal/index instead", s.path, to)
			}
			allowed, restricted := logPartImports[path.Base(s.pkg)]
			if restricted && within(to, "log") && !slices.Contains(allowed, path.Base(to)) {
				t.Errorf("%s imports %s, which logPartImports does not allow", s.path, to)
			}
		}
	}
}

// engineProgram caches the analysis of package log.
var engineProgram *program

// inspectEngine calls visit with every selector in the functions of package log, and the component that it stands in: the type of the
// receiver, or the name of a function without one.
func inspectEngine(t *testing.T, visit func(p *program, s source, component string, selector *ast.SelectorExpr)) {
	if engineProgram == nil {
		engineProgram = analyze(t, "log", "log")
	}
	for _, s := range sources(t) {
		if s.test || s.pkg != "log" {
			continue
		}
		for _, d := range s.file.Decls {
			f, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			component := f.Name.Name + "()"
			if f.Recv != nil {
				component = strings.TrimPrefix(types.ExprString(f.Recv.List[0].Type), "*")
			}
			ast.Inspect(f, func(n ast.Node) bool {
				if selector, ok := n.(*ast.SelectorExpr); ok {
					visit(engineProgram, s, component, selector)
				}
				return true
			})
		}
	}
}

// structOf returns the name of the struct that declares the field which an expression selects, or "".
func (p *program) structOf(e ast.Expr) string {
	field, ok := p.object(e).(*types.Var)
	if !ok || !field.IsField() {
		return ""
	}
	scope := field.Pkg().Scope()
	for _, name := range scope.Names() {
		declared, isType := scope.Lookup(name).(*types.TypeName)
		if !isType {
			continue
		}
		fields, isStruct := declared.Type().Underlying().(*types.Struct)
		if isStruct && slices.Contains(slices.Collect(fields.Fields()), field) {
			return name
		}
	}
	return ""
}

func TestComponentsUseOnlyTheirFieldsOfEngine(t *testing.T) {
	used := map[string]bool{}
	for _, line := range readList(t, engineFieldsFile) {
		component, fields, _ := strings.Cut(line, ":")
		for _, field := range strings.Fields(fields) {
			used[component+": "+field] = false
		}
	}
	if len(used) > maxEngineFieldUses {
		t.Errorf("%s has %d uses, more than %d: the list may only shrink", engineFieldsFile, len(used), maxEngineFieldUses)
	} else if len(used) < maxEngineFieldUses {
		t.Errorf("%s has shrunk: lower maxEngineFieldUses to %d", engineFieldsFile, len(used))
	}
	inspectEngine(t, func(p *program, s source, component string, selector *ast.SelectorExpr) {
		field, ok := p.object(selector).(*types.Var)
		if !ok || !field.IsField() || field.Pkg().Path() != module+"/log" || component == "Engine" {
			return
		}
		ofEngine, _, _ := types.LookupFieldOrMethod(field.Pkg().Scope().Lookup("Engine").Type(), true, field.Pkg(), field.Name())
		if ofEngine != field {
			return
		}
		entry := component + ": " + field.Name()
		if _, allowed := used[entry]; !allowed {
			t.Errorf("%s: %s may not use Engine.%s: pass it what it needs as a parameter", s.at(selector), component, field.Name())
		}
		used[entry] = true
	})
	for _, entry := range slices.Sorted(maps.Keys(used)) {
		if !used[entry] {
			t.Errorf("%s lists %q, which is no longer used: remove it", engineFieldsFile, entry)
		}
	}
}

// A Log is not a component, but the data that the components share, so each of them takes Log.mu.
// Any mention of a mutex counts, because a pointer to it would hide the call of Lock.
func TestComponentsTakeOnlyTheirOwnLocks(t *testing.T) {
	var locks []string
	for _, s := range sources(t) {
		if s.pkg == "log" && !s.test {
			locks = append(locks, declaredLocks(s)...)
		}
	}
	inspectEngine(t, func(p *program, s source, component string, selector *ast.SelectorExpr) {
		owner := p.structOf(selector)
		if !slices.Contains(locks, owner+"."+selector.Sel.Name) {
			return
		}
		if owner == "Log" || owner == component || lockOwners[owner] == component {
			return
		}
		t.Errorf("%s: %s uses a lock of %s: add a method to %s instead", s.at(selector), component, owner, owner)
	})
}

func TestREADMEsOrderEveryLock(t *testing.T) {
	for _, pkg := range []string{"log", "partition"} {
		section := readmeSection(t, pkg, "Locks")
		for _, s := range sources(t) {
			if s.test || !within(s.pkg, pkg) || s.pkg == "partition/interbroker" { // a client with no access to replicas
				continue
			}
			for _, name := range declaredLocks(s) {
				if !strings.Contains(section, "`"+name+"`") {
					t.Errorf("%s: %s/README.md does not have %s in its order of locks", s.path, pkg, name)
				}
			}
		}
	}
}

func readmeSection(t *testing.T, pkg, heading string) string {
	t.Helper()
	readme, err := os.ReadFile(filepath.Join(root(t), pkg, "README.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(readme), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	return section
}

// declaredLocks returns the mutexes in the structs of a file. Those in a subpackage have the name of their package in front.
func declaredLocks(s source) (names []string) {
	prefix := ""
	if strings.Contains(s.pkg, "/") {
		prefix = path.Base(s.pkg) + "."
	}
	ast.Inspect(s.file, func(n ast.Node) bool {
		spec, ok := n.(*ast.TypeSpec)
		if !ok {
			return true
		}
		fields, ok := spec.Type.(*ast.StructType)
		if !ok {
			return true
		}
		for _, field := range fields.Fields.List {
			if !strings.HasSuffix(types.ExprString(field.Type), "Mutex") {
				continue
			}
			for _, name := range field.Names {
				names = append(names, prefix+spec.Name.Name+"."+name.Name)
			}
		}
		return true
	})
	return names
}

package arch

// The wall clock is a label: a step must not stretch or shorten an interval. A time.Time from Clock.Now is safe, because it also has a
// monotonic reading. This test finds each function that drops that reading, or that obtains a time without one, and requires an entry with
// a reason in testdata/wall_clock.txt. internal/system/monotime has the alternatives.
//
// Round and Truncate are also methods of durations and files, so the test needs types. It checks only this module and an outline of package
// time, which takes a few seconds. Expressions of other packages stay untyped, and are judged by their names.

import (
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"iter"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

// wallClockExempt are the directories without product code.
var wallClockExempt = []string{"admin/bench", "test/bench", "test/sim", "docs/examples", "internal/testing"}

const timeOutline = `package time
type (Time struct{}; Duration int64; Location struct{})
const (Nanosecond Duration = 1; Microsecond = Nanosecond; Millisecond = Nanosecond; Second = Nanosecond; Minute = Nanosecond; Hour = Nanosecond)
func Now() Time
func Since(Time) Duration
func Until(Time) Duration
func Unix(int64, int64) Time
func UnixMilli(int64) Time
func UnixMicro(int64) Time
func Date(...any) Time
func Parse(...any) (Time, error)
func ParseInLocation(...any) (Time, error)
func (Time) Add(Duration) Time
func (Time) Sub(Time) Duration
func (Time) AddDate(int, int, int) Time
func (Time) In(*Location) Time
func (Time) Local() Time
func (Time) UTC() Time
func (Time) Round(Duration) Time
func (Time) Truncate(Duration) Time
func (Duration) Round(Duration) Duration
func (Duration) Truncate(Duration) Duration
`

var (
	// wallClockNames drop or lack the monotonic reading, whatever their receiver.
	wallClockNames = []string{"Unix", "UnixMilli", "UnixMicro", "UnixNano", "UTC", "AddDate", "AsTime", "ModTime"}
	// wallClockTimeNames do so if they are from package time, and return a time.
	wallClockTimeNames = []string{"Round", "Truncate", "In", "Local", "Date", "Parse", "ParseInLocation"}
	// timeArithmetic is unsafe for an operand that has been serialized.
	timeArithmetic = []string{"Add", "Sub", "Before", "After", "Compare", "Since", "Until"}
)

func TestWallClockUsesAreListed(t *testing.T) {
	listed := readWallClockList(t)
	uses := findWallClockUses(t, sources(t))
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		if !listed[name] {
			t.Errorf("%s: %s uses the wall clock: keep the time.Time of Clock.Now, use internal/system/monotime, or give the reason in testdata/wall_clock.txt", uses[name], name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(listed)) {
		if uses[name] == "" {
			t.Errorf("testdata/wall_clock.txt lists %s, which does not use the wall clock", name)
		}
	}
}

func TestWallClockUsesAreFound(t *testing.T) {
	fset := token.NewFileSet()
	file, err := parser.ParseFile(fset, "p/p.go", `package p
import ("time"; "other")
type state struct { Stored time.Time "json:\"stored\""; began time.Time }
func badInteger(now time.Time) bool { return now.UnixNano() > 5 }
func badRebuilt(now time.Time, ms int64) bool { return now.After(time.UnixMilli(ms)) }
func badRounded(s *state) { s.began = time.Now().Add(time.Second).Truncate(time.Second) }
func badUntyped() { other.Keep(other.Now().Round(0)) }
func (s *state) badZone() { s.began = s.began.UTC() }
func badStored(s state) bool { return time.Since(s.Stored) > time.Hour }
func badWrapper(t time.Time) int64 { return t.UnixMilli() }
func badCaller(a, b time.Time) bool { return badWrapper(a) > badWrapper(b) }
var badVariable = time.Unix(1, 0)
func interval(s state, now time.Time) time.Duration { return now.Sub(s.began).Round(time.Second) }
func text(now time.Time) string { return now.UTC().Format(time.RFC3339) }
func shorten(f other.File) { f.Truncate(0) }
`, 0)
	if err != nil {
		t.Fatal(err)
	}
	got := slices.Sorted(maps.Keys(findWallClockUses(t, []source{{pkg: "p", path: "p/p.go", file: file, fset: fset}})))
	want := "p badCaller,p badInteger,p badRebuilt,p badRounded,p badStored,p badUntyped,p badVariable,p badWrapper,p state.badZone"
	if strings.Join(got, ",") != want {
		t.Errorf("found %q", got)
	}
}

// readWallClockList returns the set of the listed declarations, as "package name". The file has paragraphs that begin with a comment, which is
// the reason. Each further line has a package and some of its declarations.
func readWallClockList(t *testing.T) map[string]bool {
	text, err := os.ReadFile("testdata/wall_clock.txt")
	if err != nil {
		t.Fatal(err)
	}
	listed := map[string]bool{}
	for paragraph := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		if !strings.HasPrefix(paragraph, "# ") {
			t.Errorf("testdata/wall_clock.txt gives no reason for %q", paragraph)
		}
		for line := range strings.Lines(paragraph) {
			if fields := strings.Fields(line); len(fields) > 0 && fields[0] != "#" {
				for _, name := range fields[1:] {
					listed[fields[0]+" "+name] = true
				}
			}
		}
	}
	return listed
}

// wallClockFinder type-checks packages, and judges their expressions.
type wallClockFinder struct {
	fset     *token.FileSet
	files    map[string][]*ast.File    // by import path
	packages map[string]*types.Package // likewise
	info     types.Info
	stored   map[types.Object]bool // the fields of type time.Time that are serialized, or come from an object store
	wrappers map[types.Object]bool // the functions that only return a wall-clock value
}

// findWallClockUses maps each declaration that uses the wall clock, as "package name", to the position of a use.
func findWallClockUses(t *testing.T, all []source) map[string]string {
	all = slices.DeleteFunc(slices.Clone(all), func(s source) bool {
		return s.test || slices.ContainsFunc(wallClockExempt, func(dir string) bool { return within(s.pkg, dir) })
	})
	outline, err := parser.ParseFile(all[0].fset, "time.go", timeOutline, 0)
	if err != nil {
		t.Fatal(err)
	}
	f := &wallClockFinder{
		fset: all[0].fset, files: map[string][]*ast.File{"time": {outline}}, packages: map[string]*types.Package{},
		info:   types.Info{Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}},
		stored: map[types.Object]bool{}, wrappers: map[types.Object]bool{},
	}
	for _, s := range all {
		f.files[module+"/"+s.pkg] = append(f.files[module+"/"+s.pkg], s.file)
	}
	for path := range f.files {
		_, _ = f.Import(path) // fails only for a package without files
	}
	wrappers := map[types.Object]bool{}
	for _, s := range all {
		f.noteDeclarations(s, wrappers)
	}
	f.wrappers = wrappers // only now, so that the result does not depend on the order of the files
	uses := map[string]string{}
	for _, s := range all {
		for name, node := range declarationsOf(s.file) {
			if use := f.find(node); use != nil {
				uses[s.pkg+" "+name] = s.at(use)
			}
		}
	}
	return uses
}

// Import implements types.Importer.
func (f *wallClockFinder) Import(path string) (*types.Package, error) {
	if f.files[path] == nil {
		return nil, errors.ErrUnsupported
	}
	if f.packages[path] == nil {
		config := types.Config{Importer: f, Error: func(error) {}}
		f.packages[path], _ = config.Check(path, f.fset, f.files[path], &f.info) // the missing imports cause errors
	}
	return f.packages[path], nil
}

// noteDeclarations finds the stored fields and the wrappers of a file.
func (f *wallClockFinder) noteDeclarations(s source, wrappers map[types.Object]bool) {
	ast.Inspect(s.file, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Field:
			for _, name := range n.Names {
				if field := f.info.Defs[name]; field != nil && (n.Tag != nil || s.pkg == "objstore" && name.Name == "Modified") {
					f.stored[field] = strings.HasSuffix(field.Type().String(), "time.Time")
				}
			}
		case *ast.FuncDecl:
			if n.Body != nil && len(n.Body.List) == 1 && n.Type.Results.NumFields() == 1 && s.pkg != "internal/system/monotime" && f.find(n.Body) != nil {
				result := types.ExprString(n.Type.Results.List[0].Type)
				wrappers[f.info.Defs[n.Name]] = slices.Contains([]string{"time.Time", "int64", "uint32", "uint64", "kafkaproto.Timestamp"}, result)
			}
		}
		return true
	})
}

// find returns a use of the wall clock below a node, or nil.
func (f *wallClockFinder) find(root ast.Node) (use ast.Node) {
	formatted := map[ast.Node]bool{} // calls whose result only becomes text
	ast.Inspect(root, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Ident:
			if object := f.info.Uses[n]; object != nil && f.wrappers[object] {
				use = n
			}
		case *ast.CallExpr:
			method, ok := n.Fun.(*ast.SelectorExpr)
			if ok && (method.Sel.Name == "Format" || method.Sel.Name == "AppendFormat" || formatted[n]) {
				formatted[method.X] = true
			} else if ok && f.isWallClockCall(method, n.Args) {
				use = n
			}
		}
		return use == nil
	})
	return use
}

func (f *wallClockFinder) isWallClockCall(method *ast.SelectorExpr, args []ast.Expr) bool {
	name := method.Sel.Name
	if slices.Contains(timeArithmetic, name) {
		return slices.ContainsFunc(append([]ast.Expr{method.X}, args...), func(operand ast.Expr) bool {
			field, ok := operand.(*ast.SelectorExpr)
			return ok && f.stored[f.info.Uses[field.Sel]]
		})
	}
	if function, ok := f.info.Uses[method.Sel].(*types.Func); ok && function.Pkg() == f.packages["time"] && slices.Contains(wallClockTimeNames, name) {
		return function.Signature().Results().At(0).Type().String() == "time.Time"
	}
	return slices.Contains(wallClockNames, name) || name == "Round" && len(args) == 1 && types.ExprString(args[0]) == "0"
}

// declarationsOf yields a file's functions, methods (as Type.method) and variables.
func declarationsOf(file *ast.File) iter.Seq2[string, ast.Node] {
	return func(yield func(string, ast.Node) bool) {
		for _, d := range file.Decls {
			switch d := d.(type) {
			case *ast.FuncDecl:
				name := d.Name.Name
				if d.Recv != nil {
					receiver, _, _ := strings.Cut(strings.TrimPrefix(types.ExprString(d.Recv.List[0].Type), "*"), "[")
					name = receiver + "." + name
				}
				if !yield(name, d) {
					return
				}
			case *ast.GenDecl:
				for _, spec := range d.Specs {
					if v, ok := spec.(*ast.ValueSpec); ok && !yield(v.Names[0].Name, v) {
						return
					}
				}
			}
		}
	}
}

package arch

import (
	"go/ast"
	"maps"
	"slices"
	"strings"
	"testing"
)

// These limits find types that have too many responsibilities. An operation counts the same whether it is written as a method,
// as a function or on a wrapper, so write a plain method wherever that is clearest.
//
// The operations of a type T are:
//   - its methods, and the functions of its package that take a *T in any position;
//   - the operations of the structs that it embeds by value;
//   - the operations of its wrappers: structs that embed a *T, or that hold a *T and at most one other field.
//
// Its fields include those of the structs that it embeds by value.
//
// A context that is passed to every handler of a package, or a state machine with one function per event, reaches 60 to 100
// operations with a single responsibility. maxOperations is above that range, so that the exceptions list only the largest types.
const (
	maxOperations = 100
	maxFields     = 30
)

// The exceptions hold each type's current size, and must be lowered when it shrinks. Raise one, with the reason in the commit message,
// when the addition belongs to the type's existing responsibility: a new request handler, a new option, or a step extracted from a
// long method. A new responsibility with its own state gets its own type.
var (
	operationExceptions = map[string]int{
		"admin/ui.console":         144,
		"admin/ui.visit":           142,
		"broker.Server":            185,
		"broker.request":           187,
		"cli/kafkatools.Command":   128,
		"cli/kafkatools.call":      128,
		"cli/kafkatools.given":     139,
		"cmd/streambus.app":        183,
		"controller.Machine":       105,
		"controller/quorum.Quorum": 101,
		"link.Service":             161,
		"link.source":              121,
		"log.Log":                  145,
		"node.Node":                130,
		"partition.Partition":      147,
	}
	fieldExceptions = map[string]int{
		"broker.Options":            32,
		"broker.Server":             47,
		"broker.conn":               57,
		"node.Node":                 32,
		"partition.Partition":       31,
		"controller/quorum.Options": 33,
		"controller/quorum.Quorum":  31,
		"health.NodeStatus":         33,
		"log.Engine":                31,
		"log.Log":                   37,
		"log.Options":               35,
		"log.Stats":                 35,
		"log.writer":                31,
		"partition.Manager":         39,
		"sim.Sim":                   35,
		"sim.plan":                  31,
		"sim.process":               41,
	}
)

func TestTypesStaySmall(t *testing.T) {
	types := typeTable{}
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				types.addFunc(s.pkg, n)
			case *ast.TypeSpec:
				types.addStruct(s.pkg, n)
			default:
				return true
			}
			return false
		})
	}
	operations, fields := map[string]int{}, map[string]int{}
	for name, info := range types {
		operations[name] = len(info.allOperations())
		fields[name] = info.allFields()
	}
	checkSizes(t, "operations", operations, maxOperations, operationExceptions)
	checkSizes(t, "fields", fields, maxFields, fieldExceptions)
}

// typeTable holds the types by package and name.
type typeTable map[string]*typeInfo

type typeInfo struct {
	fields     int
	operations map[string]bool // by name, so that the variants of a function for several platforms count once
	embedded   []*typeInfo
	wrappers   []*typeInfo
}

func (types typeTable) get(pkg, name string) *typeInfo {
	key := pkg + "." + name
	if types[key] == nil {
		types[key] = &typeInfo{operations: map[string]bool{}}
	}
	return types[key]
}

func (types typeTable) addFunc(pkg string, f *ast.FuncDecl) {
	if deprecated(f.Doc) {
		return
	}
	if f.Recv != nil {
		types.get(pkg, receiver(f)).operations[receiver(f)+"."+f.Name.Name] = true
		return
	}
	for _, param := range f.Type.Params.List {
		if name := pointee(param.Type); name != "" {
			types.get(pkg, name).operations[f.Name.Name] = true
		}
	}
}

func (types typeTable) addStruct(pkg string, spec *ast.TypeSpec) {
	st, ok := spec.Type.(*ast.StructType)
	if !ok {
		return
	}
	info := types.get(pkg, spec.Name.Name)
	info.fields = countFields(st)
	for _, field := range st.Fields.List {
		embeds := len(field.Names) == 0
		if part, ok := field.Type.(*ast.Ident); ok && embeds {
			info.embedded = append(info.embedded, types.get(pkg, part.Name))
		} else if name := pointee(field.Type); name != "" && (embeds || info.fields <= 2) {
			wrapped := types.get(pkg, name)
			wrapped.wrappers = append(wrapped.wrappers, info)
		}
	}
}

func (info *typeInfo) allFields() int {
	n := info.fields
	for _, part := range info.embedded {
		n += part.allFields()
	}
	return n
}

func (info *typeInfo) allOperations() map[string]bool {
	all, visited := map[string]bool{}, map[*typeInfo]bool{}
	var visit func(*typeInfo)
	visit = func(info *typeInfo) {
		if visited[info] {
			return
		}
		visited[info] = true
		maps.Copy(all, info.operations)
		for _, other := range slices.Concat(info.embedded, info.wrappers) {
			visit(other)
		}
	}
	visit(info)
	return all
}

// pointee returns T for *T, if T belongs to the same package.
func pointee(expr ast.Expr) string {
	if pointer, ok := expr.(*ast.StarExpr); ok {
		if name, ok := pointer.X.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}

// deprecated members are not counted: they exist only for compatibility with a release, and can't be removed.
func deprecated(doc *ast.CommentGroup) bool { return strings.Contains(doc.Text(), "Deprecated: ") }

func countFields(st *ast.StructType) (n int) {
	for _, field := range st.Fields.List {
		if !deprecated(field.Doc) {
			n += max(len(field.Names), 1)
		}
	}
	return n
}

// checkSizes holds each type to the limit, or to the number that its exception names.
func checkSizes(t *testing.T, what string, sizes map[string]int, limit int, exceptions map[string]int) {
	t.Helper()
	for name, n := range sizes {
		if n > max(limit, exceptions[name]) {
			t.Errorf("%s has %d %s, more than %d: split it, or see types_test.go for when to raise its exception", name, n, what, max(limit, exceptions[name]))
		}
	}
	for name, allowed := range exceptions {
		if n := sizes[name]; n < allowed {
			t.Errorf("%s has %d %s now: lower its exception of %d, or remove it", name, n, what, allowed)
		}
	}
}

// receiver is the name of the type that a method belongs to.
func receiver(f *ast.FuncDecl) string {
	expr := f.Recv.List[0].Type
	for {
		switch e := expr.(type) {
		case *ast.StarExpr:
			expr = e.X
		case *ast.IndexExpr:
			expr = e.X
		case *ast.IndexListExpr:
			expr = e.X
		case *ast.Ident:
			return e.Name
		default:
			return ""
		}
	}
}

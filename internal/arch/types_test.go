package arch

import (
	"go/ast"
	"strings"
	"testing"
)

// The object that owns both the state and the loop is the one that grows until nobody can change it. A type at its limit
// is split: state that decides, and a driver that acts.
const (
	maxMethods = 60
	maxFields  = 30
)

// typesWithMoreMethods and structsWithMoreFields are the exceptions, by package and name. Each holds the number that the type
// has now: it may only go down, and an entry that is no longer needed fails the test.
var (
	typesWithMoreMethods = map[string]int{
		"log.Engine":          63,
		"log.Log":             82,
		"partition.Partition": 82,
	}
	structsWithMoreFields = map[string]int{
		"partition.Manager": 34,
	}
)

func TestTypesStaySmall(t *testing.T) {
	methods, fields := map[string]int{}, map[string]int{}
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Recv != nil && !deprecated(n.Doc) {
					methods[s.pkg+"."+receiver(n)]++
				}
			case *ast.TypeSpec:
				if st, ok := n.Type.(*ast.StructType); ok {
					fields[s.pkg+"."+n.Name.Name] = countFields(st)
				}
			}
			return true
		})
	}
	checkSizes(t, "methods", methods, maxMethods, typesWithMoreMethods)
	checkSizes(t, "fields", fields, maxFields, structsWithMoreFields)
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
			t.Errorf("%s has %d %s, more than %d: split it", name, n, what, max(limit, exceptions[name]))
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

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
		"log.Engine":          62,
		"log.Log":             86,
		"partition.Partition": 82,
	}
	structsWithMoreFields = map[string]int{
		"log.Log":           31,
		"log.Options":       33,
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

// effectiveFields and effectiveOperations record the types that exceed the limits once embedded structs, wrappers and functions
// are counted. Like the exceptions above, each number may only go down.
var (
	effectiveFields = map[string]int{
		"broker.Server":     48,
		"broker.conn":       53,
		"log.Log":           38,
		"log.Options":       33,
		"partition.Manager": 34,
		"sim.Sim":           35,
		"sim.process":       43,
	}
	effectiveOperations = map[string]int{
		"admin/ui.console":         123,
		"admin/ui.visit":           127,
		"broker.Server":            175,
		"broker.conn":              70,
		"broker.request":           95,
		"cli/kafkatools.Command":   79,
		"cli/kafkatools.call":      115,
		"cli/kafkatools.given":     90,
		"cmd/streambus.app":        178,
		"config.Config":            80,
		"controller.Image":         66,
		"controller.Machine":       68,
		"controller.coder":         77,
		"controller.decision":      93,
		"controller/quorum.Quorum": 64,
		"groups.Machine":           61,
		"groups/classic.Group":     92,
		"groups/consumer.Group":    94,
		"groups/share.Group":       68,
		"groups/streams.Group":     71,
		"link.Service":             97,
		"link.source":              89,
		"log.Engine":               70,
		"log.Log":                  106,
		"node.Node":                102,
		"partition.Partition":      106,
	}
)

// TestEmbeddingHidesNoSize counts the fields of structs embedded by value. As operations of a type it counts the methods of those
// structs, the methods of wrappers that embed a pointer to it, and the functions whose first parameter is a pointer to it.
func TestEmbeddingHidesNoSize(t *testing.T) {
	ownFields, ownOperations := map[string]int{}, map[string]int{}
	embedded, wrappers := map[string][]string{}, map[string][]string{}
	for _, s := range sources(t) {
		if s.test {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if name := operand(n); name != "" && !deprecated(n.Doc) {
					ownOperations[s.pkg+"."+name]++
				}
				return false
			case *ast.TypeSpec:
				st, ok := n.Type.(*ast.StructType)
				if !ok {
					return false
				}
				name := s.pkg + "." + n.Name.Name
				ownFields[name] = countFields(st)
				for _, field := range st.Fields.List {
					if len(field.Names) > 0 {
						continue
					}
					if part, ok := field.Type.(*ast.Ident); ok {
						embedded[name] = append(embedded[name], s.pkg+"."+part.Name)
					} else if wrapped := pointee(field.Type); wrapped != "" {
						wrappers[s.pkg+"."+wrapped] = append(wrappers[s.pkg+"."+wrapped], name)
					}
				}
			}
			return true
		})
	}
	fields, operations := map[string]int{}, map[string]int{}
	for name := range ownFields {
		fields[name] = sumEmbedded(name, ownFields, embedded)
		operations[name] = sumEmbedded(name, ownOperations, embedded)
		for _, wrapper := range wrappers[name] {
			operations[name] += ownOperations[wrapper]
		}
	}
	checkSizes(t, "effective fields", fields, maxFields, effectiveFields)
	checkSizes(t, "effective operations", operations, maxMethods, effectiveOperations)
}

func sumEmbedded(name string, own map[string]int, embedded map[string][]string) int {
	n := own[name]
	for _, part := range embedded[name] {
		n += sumEmbedded(part, own, embedded)
	}
	return n
}

// operand is the receiver of a method, or the type that a function's first parameter points to.
func operand(f *ast.FuncDecl) string {
	if f.Recv != nil {
		return receiver(f)
	}
	if len(f.Type.Params.List) > 0 {
		return pointee(f.Type.Params.List[0].Type)
	}
	return ""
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

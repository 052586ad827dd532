package arch

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// trustedPatterns are the paths that compile only expressions from the process's own command line or configuration file.
var trustedPatterns = []string{"admin/bench/", "test/bench/", "admin/cli/kafkatools/", "internal/config/providers.go", "security/principal_mapping.go"}

func TestClientPatternsUseOneCompiler(t *testing.T) {
	for _, s := range sources(t) {
		if s.test || s.pkg == "internal/text/regex" || slices.ContainsFunc(trustedPatterns, func(p string) bool { return strings.HasPrefix(s.path, p) }) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			if call, ok := n.(*ast.SelectorExpr); ok {
				pkg, ok := call.X.(*ast.Ident)
				if ok && pkg.Name == "regexp" && (strings.HasPrefix(call.Sel.Name, "Compile") || strings.HasPrefix(call.Sel.Name, "Match")) {
					t.Errorf("%s: regexp.%s has no limits: use internal/text/regex", s.at(n), call.Sel.Name)
				}
			}
			return true
		})
	}
}

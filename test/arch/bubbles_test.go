package arch

import (
	"go/ast"
	"go/types"
	"testing"
)

func TestBubblesAreSafeUnderTheRaceDetector(t *testing.T) {
	for _, s := range sources(t) {
		if s.pkg == "internal/testing/testwait" {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			selector, ok := n.(*ast.SelectorExpr)
			if ok && selector.Sel.Name == "Test" && types.ExprString(selector.X) == "synctest" {
				t.Errorf("%s: call testwait.Bubble, because synctest.Test alone can crash the race detector", s.fset.Position(n.Pos()))
			}
			return true
		})
	}
}

package regex

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func TestExpensiveExpressionsAreRejected(t *testing.T) {
	for _, text := range []string{
		strings.Repeat("a", Names.Bytes+1),
		strings.Repeat("a{1000}", 3),
		"[" + strings.Repeat(`\pL`, 1000) + "]",
		"(?i)" + strings.Repeat(`[B-\x{1e942}]`, 100),
		"(?si:" + strings.Repeat("[B-\U0001e942]", 100) + ")",
	} {
		if _, err := Names.CompileWhole(text); !errors.Is(err, ErrTooLarge) {
			t.Errorf("%.30s: %v", text, err)
		}
	}
}

func TestWholeMatch(t *testing.T) {
	list := "orders"
	for i := range 2000 {
		list += fmt.Sprintf("|%d-payments", i)
	}
	for _, text := range []string{list, `[a-z._-]{1,249}`, `(?i)ORD\pL+`} {
		if p, err := Names.CompileWhole(text); err != nil || !p.MatchString("orders") || p.MatchString("orders!") {
			t.Errorf("%.30s: wrong match, or %v", text, err)
		}
	}
	for _, text := range []string{"a)|(b", `\Qa`} {
		if _, err := Names.CompileWhole(text); err == nil {
			t.Errorf("%s escapes the anchors", text)
		}
	}
}

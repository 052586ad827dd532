package jsonschema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// pattern is a regular expression that is compiled on first use. JSON Schema allows look-around and backreferences, which Go's
// linear-time engine lacks. Such a pattern can be registered and compared as text; only matching it fails.
type pattern struct {
	text     string
	compiled func() (*regexp.Regexp, error)
}

var escapeSequence = regexp.MustCompile(`\\(u[0-9a-fA-F]{4}|.)`)

func parsePattern(text string) (jsonschema.Regexp, error) {
	translated := escapeSequence.ReplaceAllStringFunc(text, func(escape string) string {
		if len(escape) == len(`\u0000`) {
			return `\x{` + escape[2:] + `}`
		}
		return escape
	})
	_, err := syntax.Parse(translated, syntax.Perl)
	if invalid, ok := errors.AsType[*syntax.Error](err); ok {
		switch invalid.Code {
		case syntax.ErrInvalidPerlOp, syntax.ErrInvalidNamedCapture, syntax.ErrInvalidEscape, syntax.ErrInvalidRepeatSize, syntax.ErrInvalidRepeatOp:
		default:
			if invalid.Code != syntax.ErrInvalidCharRange || !strings.Contains(invalid.Expr, `\`) {
				return nil, err
			}
		}
	}
	return &pattern{text, sync.OnceValues(func() (*regexp.Regexp, error) { return regexp.Compile(translated) })}, nil
}

func (p *pattern) String() string { return p.text }

// MatchString aborts the validation if the pattern is unsupported.
func (p *pattern) MatchString(s string) bool {
	compiled, err := p.compiled()
	if err != nil {
		panic(abort{fmt.Errorf("cannot validate with the pattern %.100q: %w", p.text, err)})
	}
	return compiled.MatchString(s)
}

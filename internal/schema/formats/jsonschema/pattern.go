package jsonschema

import (
	"errors"
	"fmt"
	"regexp"
	"regexp/syntax"
	"strings"
	"sync"

	"github.com/streambus/streambus/internal/schema/formats/limit"
	"github.com/streambus/streambus/internal/text/regex"
)

// pattern is a regular expression that is compiled on first use. JSON Schema allows look-around and backreferences, which Go's
// linear-time engine lacks. Such a pattern can be registered and compared as text; only matching it fails.
type pattern struct {
	text         string
	instructions int
	spend        func(steps int)
	compiled     func() (regex.Pattern, error)
}

var escapeSequence = regexp.MustCompile(`\\(u[0-9a-fA-F]{4}|.)`)

// patternLimits apply after the translation of escape sequences, which lengthens them.
var patternLimits = regex.Limits{Bytes: 2 * maxPatternBytes, Expansion: maxPatternInstructions}

var errLongPattern = limit.Errorf("a pattern has more than %d bytes", maxPatternBytes)

func parsePattern(text string, spend func(steps int)) (*pattern, error) {
	if len(text) > maxPatternBytes {
		return nil, errLongPattern
	}
	translated := escapeSequence.ReplaceAllStringFunc(text, func(escape string) string {
		if len(escape) == len(`\u0000`) {
			return `\x{` + escape[2:] + `}`
		}
		return escape
	})
	instructions, err := patternLimits.Check(translated)
	if invalid, ok := errors.AsType[*syntax.Error](err); ok {
		switch invalid.Code {
		case syntax.ErrInvalidPerlOp, syntax.ErrInvalidNamedCapture, syntax.ErrInvalidEscape, syntax.ErrInvalidRepeatSize, syntax.ErrInvalidRepeatOp:
		default:
			if invalid.Code != syntax.ErrInvalidCharRange || !strings.Contains(invalid.Expr, `\`) {
				return nil, err
			}
		}
	}
	return &pattern{text, instructions, spend, sync.OnceValues(func() (regex.Pattern, error) { return patternLimits.Compile(translated) })}, nil
}

// steps is the worst-case cost of matching s.
func (p *pattern) steps(s string) int { return 1 + p.instructions*len(s)/256 }

func (p *pattern) String() string { return p.text }

// MatchString aborts the validation if the pattern is unsupported.
func (p *pattern) MatchString(s string) bool {
	p.spend(p.steps(s))
	compiled, err := p.compiled()
	if err != nil {
		panic(abort{fmt.Errorf("cannot validate with the pattern %.100q: %w", p.text, err)})
	}
	return compiled.MatchString(s)
}

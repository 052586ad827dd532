// Package recordfilter is the record search language of the console, the admin API and `consume --filter`. It knows no schema format:
// the caller supplies a Decoder. filter.go parses a filter, match.go evaluates it, field.go compares JSON fields, key.go has the conditions
// on keys, and warning.go finds the terms that only look like conditions.
package recordfilter

import (
	"errors"
	"fmt"
	"strings"
)

// Filter is a list of alternatives, each a list of conditions that must all hold. An empty Filter matches every record. A Filter
// serves one search, and is not safe for concurrent use.
type Filter [][]condition

type condition struct {
	not bool
	in  string // "", key, value, header, field, whole key or key field
	of  string // name of the header, or path of the field
	op  string // of a field: ":" contains, or = < > <= >=
	to  string

	quoted  string  // to as it was typed, in a condition on the whole key
	orText  string  // a search term that satisfies a condition on the key too; see key.go
	doubled bool    // the operator was written as ==
	warning *string // see Filter.Warning
}

// maxConditions limits what one record costs.
const maxConditions = 32

// Parse reads words such as: paid key=42 key.id>7 header.trace:ab1 value.total>100 -test "two words".
// Between two terms, an unquoted OR separates alternatives, and an unquoted AND has no effect. Elsewhere they are search terms.
func Parse(text string) (Filter, error) {
	words, err := splitWords(text)
	if err != nil {
		return nil, err
	}
	var f Filter
	operator := "OR" // before the next term; the first term begins an alternative
	conditions := 0
	parenthesis := false
	for i, w := range words {
		if (w == "OR" || w == "AND") && operator == "" && i < len(words)-1 {
			operator = w
			continue
		}
		if i > 0 && operator != "" && (w == "NOT" || w == "OR" || w == "AND") {
			return nil, fmt.Errorf("filter: %s %s is not supported: write -text to exclude a term, or quote the word to search for it", operator, w)
		}
		if conditions++; conditions > maxConditions {
			return nil, fmt.Errorf("filter: more than %d conditions", maxConditions)
		}
		c, err := parseWord(w)
		if err != nil {
			return nil, err
		}
		if operator == "OR" {
			f = append(f, nil)
		}
		f[len(f)-1] = append(f[len(f)-1], c)
		operator = ""
		parenthesis = parenthesis || strings.HasPrefix(strings.TrimPrefix(w, "-"), "(")
	}
	if parenthesis && conditions < len(words) {
		return nil, errors.New("filter: parentheses are not supported: write a c OR b c for (a OR b) c, or quote a term that begins with a parenthesis")
	}
	return f, nil
}

// splitWords splits at blanks outside of quotes. The words keep their quotes.
func splitWords(text string) (words []string, err error) {
	var word []byte
	quoted, begun := false, false
	for i := range len(text) {
		switch c := text[i]; {
		case c == '"':
			quoted, begun = !quoted, true
			word = append(word, c)
		case c == ' ' && !quoted:
			if begun {
				words = append(words, string(word))
			}
			word, begun = word[:0], false
		default:
			word, begun = append(word, c), true
		}
	}
	if quoted {
		return nil, errors.New("filter: unterminated quote")
	}
	if begun {
		words = append(words, string(word))
	}
	return words, nil
}

func unquote(word string) string { return strings.ReplaceAll(word, `"`, "") }

// isPhrase reports whether one pair of quotes encloses a whole term.
func isPhrase(term string) bool { return term == `"`+unquote(term)+`"` }

// parseWord reads a word that still has its quotes.
func parseWord(word string) (condition, error) {
	term, not := strings.CutPrefix(word, "-")
	if c, ok := parseKeyCondition(term); ok {
		c.not = not
		c.warning = new("")
		return c, nil
	}
	c, err := parseCondition(unquote(word))
	c.warning = new(textWarning(c, term))
	return c, err
}

func parseCondition(word string) (condition, error) {
	rest, not := strings.CutPrefix(word, "-")
	c := condition{not: not, op: ":", to: rest}
	for _, in := range []string{"key", "value"} {
		if to, ok := strings.CutPrefix(rest, in+":"); ok {
			c.in, c.to = in, to
		}
	}
	if named, ok := strings.CutPrefix(rest, "header."); ok {
		c.in = "header"
		if c.of, c.to, ok = strings.Cut(named, ":"); !ok {
			return c, fmt.Errorf("filter: %.60q is not header.NAME:text", word)
		}
	}
	if path, ok := strings.CutPrefix(rest, "value."); ok {
		at := strings.IndexAny(path, ":=<>")
		if at <= 0 {
			return c, fmt.Errorf("filter: invalid condition %.60q: expected value.FIELD, an operator (: = < > <= >=) and a value", word)
		}
		if path[at-1:at+1] == "!=" {
			return c, fmt.Errorf("filter: invalid condition %.60q: write -value.FIELD=text instead of !=", word)
		}
		c.in, c.of, c.op, c.to = "field", path[:at], path[at:at+1], path[at+1:]
		if to, ok := strings.CutPrefix(c.to, "="); ok && (c.op == "<" || c.op == ">") {
			c.op, c.to = c.op+"=", to
		}
	}
	if c.to == "" {
		return c, fmt.Errorf("filter: %.60q has an empty search term", word)
	}
	return c, nil
}

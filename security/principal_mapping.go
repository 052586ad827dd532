package security

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// PrincipalMapping turns the subject of a certificate into the name of a principal (ssl.principal.mapping.rules, KIP-371). The rules stand
// in a list that is divided by commas, and the first one that fits counts:
//
//	RULE:^CN=(.*?),OU=ServiceUsers.*$/$1/L    a pattern for the whole subject / what replaces it / L or U: in lower or upper case
//	DEFAULT                                   the subject as it is
//
// Patterns have the syntax of Go, which lacks some things that Java has: references to groups inside of a pattern, and conditions on
// what comes before or after.
type PrincipalMapping struct{ rules []mappingRule }

type mappingRule struct {
	pattern     *regexp.Regexp // nil for DEFAULT
	whole       *regexp.Regexp // the pattern, for a subject from its first to its last character
	replacement []replacementPart
	invalid     error               // of the replacement, which Kafka finds out about when the rule is used
	change      func(string) string // to lower or upper case; nil for neither
}

// replacementPart is a text, or what a group of the pattern matched.
type replacementPart struct {
	text  string
	group int // -1 for a text
}

var (
	// rulesInList finds the next rule of a list. A slash or a backslash within a rule stands behind a backslash.
	rulesInList = regexp.MustCompile(`\s*(DEFAULT|RULE:(?:\\.|[^\\/])*/(?:\\.|[^\\/])*/[LU]?.*?|.*?)\s*(?:,\s*|$)`)
	oneRule     = regexp.MustCompile(`^RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?)$`)
)

// ParsePrincipalMapping reads the rules. An empty list maps nothing, so that no certificate is accepted.
func ParsePrincipalMapping(text string) (*PrincipalMapping, error) {
	m := &PrincipalMapping{}
	for _, found := range rulesInList.FindAllStringSubmatch(strings.TrimSpace(text), -1) {
		text := found[1]
		if text == "" {
			continue
		}
		if text == "DEFAULT" {
			m.rules = append(m.rules, mappingRule{})
			continue
		}
		parts := oneRule.FindStringSubmatch(text)
		if parts == nil {
			return nil, fmt.Errorf("invalid rule %s: expected RULE:pattern/replacement/ with an optional L or U suffix, or DEFAULT", text)
		}
		rule, err := newMappingRule(parts[1], parts[2], parts[3])
		if err != nil {
			return nil, fmt.Errorf("invalid rule %s: %w", text, err)
		}
		m.rules = append(m.rules, rule)
	}
	return m, nil
}

func newMappingRule(pattern, replacement, letters string) (r mappingRule, err error) {
	if strings.Contains(pattern, "&&") {
		return r, errors.New("the pattern has an intersection of character classes (&&), which is not supported")
	}
	if r.pattern, err = regexp.Compile(pattern); err != nil {
		return r, err
	}
	if r.whole, err = regexp.Compile(`^(?:` + pattern + `)$`); err != nil {
		return r, err
	}
	r.replacement, r.invalid = parseReplacement(replacement, r.pattern)
	switch letters {
	case "L":
		r.change = strings.ToLower
	case "U":
		r.change = upperCase
	}
	return r, nil
}

// upperCase writes ß as SS, as Java does.
func upperCase(text string) string { return strings.ToUpper(strings.ReplaceAll(text, "ß", "SS")) }

// parseReplacement reads a replacement as Java does: a backslash makes the next character a text, $1 is a group and ${name} one with a
// name. As in Kafka, the number of a group that the pattern lacks stands for itself, if the pattern has groups at all.
func parseReplacement(text string, pattern *regexp.Regexp) (parts []replacementPart, err error) {
	add := func(s string) { parts = append(parts, replacementPart{s, -1}) }
	for text != "" {
		c := text[0]
		switch {
		case c == '\\' && len(text) == 1:
			return nil, errors.New("the replacement ends with a backslash")
		case c == '\\':
			add(text[1:2])
			text = text[2:]
		case c != '$':
			end := strings.IndexAny(text, `\$`)
			if end < 0 {
				end = len(text)
			}
			add(text[:end])
			text = text[end:]
		case len(text) > 1 && text[1] == '{':
			name, rest, ok := strings.Cut(text[2:], "}")
			group := pattern.SubexpIndex(name)
			if !ok || group < 0 {
				return nil, fmt.Errorf("the pattern has no group named %q", name)
			}
			parts = append(parts, replacementPart{group: group})
			text = rest
		case len(text) == 1 || text[1] < '0' || text[1] > '9':
			return nil, errors.New("a $ in the replacement must be followed by a group number or escaped with a backslash")
		default:
			group, rest := int(text[1]-'0'), text[2:]
			for rest != "" && rest[0] >= '0' && rest[0] <= '9' && group*10+int(rest[0]-'0') <= pattern.NumSubexp() {
				group, rest = group*10+int(rest[0]-'0'), rest[1:]
			}
			switch {
			case group <= pattern.NumSubexp():
				parts = append(parts, replacementPart{group: group})
			case pattern.NumSubexp() == 0:
				return nil, fmt.Errorf("the replacement has $%d, but the pattern has no groups", group)
			default:
				add(text[:len(text)-len(rest)])
			}
			text = rest
		}
	}
	return parts, nil
}

// Name returns the name for a subject. After an error the connection must be closed.
func (m *PrincipalMapping) Name(subject string) (string, error) {
	for i := range m.rules {
		r := &m.rules[i]
		if r.pattern == nil {
			return subject, nil
		}
		if !r.whole.MatchString(subject) {
			continue
		}
		if r.invalid != nil {
			return "", fmt.Errorf("the rule for %s: %w", subject, r.invalid)
		}
		name := r.replace(subject, true)
		if r.change != nil {
			name = r.change(name)
		}
		return name, nil
	}
	return "", fmt.Errorf("%w %s", ErrNoRule, subject)
}

// ErrNoRule says that no rule of ssl.principal.mapping.rules is for a subject.
var ErrNoRule = errors.New("no rule of ssl.principal.mapping.rules applies to")

// replace is Java's String.replaceAll or replaceFirst. Unlike in Go, a match may be empty right behind another one: .* matches a text, and
// then once more the nothing behind it.
func (r *mappingRule) replace(subject string, all bool) string {
	var out strings.Builder
	copied, from := 0, 0 // up to here
	for from <= len(subject) {
		at := r.findFrom(subject, from)
		if at == nil {
			break
		}
		out.WriteString(subject[copied:at[0]])
		for _, p := range r.replacement {
			if p.group < 0 {
				out.WriteString(p.text)
			} else if start := at[2*p.group]; start >= 0 {
				out.WriteString(subject[start:at[2*p.group+1]])
			}
		}
		copied, from = at[1], at[1]
		if !all {
			break
		}
		if at[0] == at[1] {
			from += max(1, len(firstRune(subject[from:])))
		}
	}
	return out.String() + subject[copied:]
}

func firstRune(text string) string {
	for i := range text {
		if i > 0 {
			return text[:i]
		}
	}
	return text
}

// findFrom finds the first match that begins at a position or behind it. The text before must stay visible to the pattern, since ^ and \b
// look at it; as package regexp can't begin in the middle, that text becomes a part of the pattern.
func (r *mappingRule) findFrom(subject string, from int) []int {
	if from == 0 {
		return r.pattern.FindStringSubmatchIndex(subject)
	}
	behind, err := regexp.Compile(`\A` + regexp.QuoteMeta(subject[:from]) + `(?s:.*?)(` + r.pattern.String() + `)`)
	if err != nil {
		return nil
	}
	at := behind.FindStringSubmatchIndex(subject)
	if at == nil {
		return nil
	}
	return at[2:] // without what was added before the pattern
}

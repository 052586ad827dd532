package recordfilter

import (
	"fmt"
	"regexp"
	"strings"
)

// maxWarnings limits the length of Filter.Warning, which may become an HTTP header.
const maxWarnings = 3

// Warning names the terms that look like conditions but are taken as text, or is empty. Match may add to it.
func (f Filter) Warning() string {
	var warnings []string
	for _, alternative := range f {
		for i := range alternative {
			if warning := *alternative[i].warning; warning != "" && len(warnings) < maxWarnings {
				warnings = append(warnings, warning)
			}
		}
	}
	return strings.Join(warnings, "; ")
}

var (
	// comparison matches a name, an operator and an operand. A URL, a URN and the padding of base64 do not match.
	comparison = regexp.MustCompile(`^(\pL[\pL\pN_.\-]*|_[\pL\pN_.\-]+)(?:(?:[=!<>]=|[=<>~])([^=].*)|:([^:/][^:]*))$`)
	// detachedOperator matches the pieces of a comparison that was written with spaces.
	detachedOperator = regexp.MustCompile(`^(?:[=!<>]=|[=<>])[\d.\-]*$|^(?:key|value)[\pL\pN_.]*(?:[=!<>]=|[=<>])$`)
)

// textWarning explains how a term of a condition is misread, or returns "". term has its quotes, and no leading minus sign.
func textWarning(c condition, term string) string {
	if c.in == "field" && c.op == "=" && strings.HasPrefix(c.to, "=") && !strings.Contains(term, `="`) {
		return fmt.Sprintf("%.60q compares the field with the text %.60q: write a single =", unquote(term), c.to)
	}
	if c.in != "" || isPhrase(term) {
		return ""
	}
	advice := "write a condition without spaces"
	if match := comparison.FindStringSubmatch(c.to); match != nil {
		advice = adviceFor(match[1], c.to[len(match[1]):])
	} else if !detachedOperator.MatchString(c.to) {
		return ""
	}
	return fmt.Sprintf("%.60q is not a condition, and is searched as text: %s, or quote the term if you mean the text", c.to, advice)
}

// adviceFor suggests the condition that a name and the rest of its term may stand for.
func adviceFor(name, rest string) string {
	first, _, _ := strings.Cut(strings.ToLower(name), ".")
	switch {
	case strings.HasPrefix(rest, "!="):
		return "negate a condition with a minus sign, as in -key=42 or -value.FIELD=text"
	case first == "key":
		return "write key=text, key:text or key.FIELD>10"
	case first == "value":
		return "write value:text or value.FIELD=text"
	case first == "header" || first == "headers":
		return "write header.NAME:text"
	case strings.HasPrefix(rest, "~") || strings.HasPrefix(rest, "=="):
		return "compare a field as in value.FIELD=text"
	case name == "partition" || name == "offset" || name == "timestamp":
		return "select partitions, offsets and times outside the filter, write value.FIELD=text for a field"
	}
	return fmt.Sprintf("write %.70q to compare a field", "value."+name+rest)
}

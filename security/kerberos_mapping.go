package security

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// KerberosMapping turns a Kerberos principal into a user name (sasl.kerberos.principal.to.local.rules). The first rule that applies counts:
//
//	DEFAULT                               the first component, for principals of the default realm
//	RULE:[n:format](match)s/from/to/g/L   for principals of n components; everything after the brackets is optional
//
// In the format, $0 is the realm and $1 and $2 are the components. The rule applies if match covers the whole formatted text.
type KerberosMapping struct {
	defaultRealm string
	rules        []kerberosRule
}

type kerberosRule struct {
	isDefault    bool
	components   int
	format       string
	match        *regexp.Regexp // nil: any text
	substitution *mappingRule   // nil: none
	global       bool
	letterCase   string // "L", "U" or ""
}

var (
	kerberosRuleSyntax = regexp.MustCompile(`^RULE:\[(?P<n>\d+):(?P<format>[^\]]*)\](?P<match>\([^)]*\))?` +
		`(?P<substitution>s/(?P<from>[^/]*)/(?P<to>[^/]*)/(?P<global>g)?)?/?(?P<case>[LU])?$`)
	formatParameter = regexp.MustCompile(`\$\d*`)
)

// ParseKerberosMapping parses the rules. Without rules, no principal is accepted.
func ParseKerberosMapping(rules []string, defaultRealm string) (*KerberosMapping, error) {
	m := &KerberosMapping{defaultRealm: defaultRealm}
	for _, text := range rules {
		rule, err := parseKerberosRule(text)
		if err != nil {
			return nil, fmt.Errorf("invalid rule %s: %w", text, err)
		}
		m.rules = append(m.rules, rule)
	}
	return m, nil
}

func parseKerberosRule(text string) (r kerberosRule, err error) {
	if text == "DEFAULT" {
		return kerberosRule{isDefault: true}, nil
	}
	parts := kerberosRuleSyntax.FindStringSubmatch(text)
	if parts == nil {
		return r, errors.New("write DEFAULT or RULE:[n:format](match)s/from/to/")
	}
	part := func(name string) string { return parts[kerberosRuleSyntax.SubexpIndex(name)] }
	r = kerberosRule{format: part("format"), global: part("global") != "", letterCase: part("case")}
	if r.components, err = strconv.Atoi(part("n")); err != nil {
		return r, err
	}
	for _, parameter := range formatParameter.FindAllString(r.format, -1) {
		if i, err := strconv.Atoi(parameter[1:]); err != nil || i > r.components {
			return r, fmt.Errorf("the format has %s, but only $0 to $%d exist", parameter, r.components)
		}
	}
	if match := part("match"); match != "" {
		compiled, err := newMappingRule(match[1:len(match)-1], "", "")
		if err != nil {
			return r, err
		}
		r.match = compiled.whole
	}
	if part("substitution") != "" {
		compiled, err := newMappingRule(part("from"), part("to"), "")
		if err := errors.Join(err, compiled.invalid); err != nil {
			return r, err
		}
		r.substitution = &compiled
	}
	return r, nil
}

// Name returns the user name for a principal. After an error, authentication must fail.
func (m *KerberosMapping) Name(components []string, realm string) (string, error) {
	principal := strings.Join(components, "/") + "@" + realm
	parameters := append([]string{realm}, components...)
	// A separator inside a component would let a principal of one realm match the rule for another.
	if len(components) < 1 || len(components) > 2 || slices.ContainsFunc(parameters, notSimpleName) {
		return "", fmt.Errorf("principal %q is neither NAME@REALM nor NAME/INSTANCE@REALM", principal)
	}
	for _, r := range m.rules {
		if r.isDefault && realm == m.defaultRealm {
			return components[0], nil
		}
		name, applies := r.apply(parameters)
		if !applies {
			continue
		}
		if notSimpleName(name) {
			return "", fmt.Errorf("sasl.kerberos.principal.to.local.rules maps %s to %q, which is empty or contains / or @", principal, name)
		}
		return name, nil
	}
	return "", fmt.Errorf("no rule of sasl.kerberos.principal.to.local.rules applies to %s (the default realm is %s)", principal, m.defaultRealm)
}

func notSimpleName(name string) bool { return name == "" || strings.ContainsAny(name, "/@") }

// apply takes the realm, followed by the components.
func (r *kerberosRule) apply(parameters []string) (name string, applies bool) {
	if r.isDefault || r.components != len(parameters)-1 {
		return "", false
	}
	name = formatParameter.ReplaceAllStringFunc(r.format, func(parameter string) string {
		i, _ := strconv.Atoi(parameter[1:]) // checked by parseKerberosRule
		return parameters[i]
	})
	if r.match != nil && !r.match.MatchString(name) {
		return "", false
	}
	if r.substitution != nil {
		name = r.substitution.replace(name, r.global)
	}
	switch r.letterCase {
	case "L":
		name = strings.ToLower(name)
	case "U":
		name = upperCase(name)
	}
	return name, true
}

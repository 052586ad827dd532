package config

import (
	"math"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Valid says which of a type's values are allowed.
type Valid interface {
	// Check returns why a parsed value is not allowed, as the end of a sentence; empty if it is.
	Check(parsed any) string
	// String says in words or brackets what is allowed, for listings.
	String() string
}

// sentenced is a Valid whose refusals are no mere end of the usual sentence, in Kafka's words.
type sentenced interface {
	Sentence(name string, parsed any) string
}

// atLeast allows numbers from its value up.
type atLeast float64

func (v atLeast) Check(p any) string {
	if n := number(p); n < float64(v) || math.IsNaN(n) {
		return "Value must be at least " + plain(float64(v))
	}
	return ""
}

func (v atLeast) String() string { return "[" + plain(float64(v)) + ",...]" }

// between allows numbers from lo to hi, both included.
type between struct{ lo, hi float64 }

func (v between) Check(p any) string {
	switch n := number(p); {
	case n < v.lo || math.IsNaN(n):
		return "Value must be at least " + plain(v.lo)
	case n > v.hi:
		return "Value must be no more than " + plain(v.hi)
	}
	return ""
}

func (v between) String() string { return "[" + plain(v.lo) + ",...," + plain(v.hi) + "]" }

// gzipLevel allows the levels of gzip and -1 for its default.
type gzipLevel struct{}

func (gzipLevel) Check(p any) string {
	if n := number(p); n != -1 && (n < 1 || n > 9) {
		return "Value must be between 1 and 9 or equal to -1"
	}
	return ""
}

func (gzipLevel) String() string { return "[1,...,9] or -1" }

// oneOf allows certain strings.
type oneOf []string

func (v oneOf) Check(p any) string {
	if slices.Contains(v, p.(string)) {
		return ""
	}
	return "String must be one of: " + strings.Join(v, ", ")
}

func (v oneOf) String() string { return "[" + strings.Join(v, ", ") + "]" }

// principals allows lists such as "User:a;User:b", in which each element has a type.
type principals struct{}

func (principals) Check(p any) string {
	for part := range strings.SplitSeq(p.(string), ";") {
		if part = strings.TrimSpace(part); part != "" && !strings.Contains(part, ":") {
			return "expected a string in format principalType:principalName but got " + part
		}
	}
	return ""
}

func (principals) String() string { return "[type:name;type:name...]" }

// origins allows lists of web origins, written as browsers send them. Any other spelling would never match.
type origins struct{}

func (origins) Check(p any) string {
	for _, s := range p.([]string) {
		u, err := url.Parse(s)
		if err != nil || u.Hostname() == "" || s != strings.ToLower(u.Scheme+"://"+u.Host) || strings.Contains(s, "*") ||
			u.Scheme == "http" && u.Port() == "80" || u.Scheme == "https" && u.Port() == "443" {
			return "expected an origin such as https://app.example.com, in lower case and without a wildcard, default port or path, but got " + s
		}
	}
	return ""
}

func (origins) String() string { return "scheme://host[:port]" }

// brokerIDs allows lists of broker ids, each at most once.
type brokerIDs struct{}

func (brokerIDs) Check(p any) string {
	list := p.([]string)
	for i, s := range list {
		if n, err := strconv.ParseInt(s, 10, 32); err != nil || n < 0 {
			return "expected a numeric broker id, but got " + s
		}
		if slices.Contains(list[:i], s) {
			return "duplicate broker " + s
		}
	}
	return ""
}

func (brokerIDs) String() string { return "[id,id...]" }

// oneOfFold is oneOf without regard to case.
type oneOfFold []string

func (v oneOfFold) Check(p any) string {
	if slices.ContainsFunc(v, func(s string) bool { return strings.EqualFold(s, p.(string)) }) {
		return ""
	}
	return "String must be one of (case insensitive): " + strings.Join(v, ", ")
}

func (v oneOfFold) String() string { return "(case insensitive) [" + strings.Join(v, ", ") + "]" }

// someOf allows lists of certain strings, each at most once.
type someOf struct {
	allowed []string // nil allows any string
	empty   bool     // the list may be empty
}

func (v someOf) Check(p any) string {
	list := p.([]string)
	if len(list) == 0 && !v.empty {
		return "must not be empty. Valid values include: " + v.included()
	}
	if len(distinct(list)) < len(list) {
		return "values must not be duplicated."
	}
	for _, s := range list {
		if s == "" {
			return "values must not be empty."
		}
		if v.allowed != nil && !slices.Contains(v.allowed, s) {
			return "String must be one of: " + strings.Join(v.allowed, ", ")
		}
	}
	return ""
}

func (v someOf) included() string {
	if v.allowed == nil {
		return "any non-empty value"
	}
	return "[" + strings.Join(v.allowed, ", ") + "]"
}

// Sentence blames the element that is wrong, as Kafka does.
func (v someOf) Sentence(name string, p any) string {
	reason := v.Check(p)
	if !strings.HasPrefix(reason, "String") {
		return "Configuration '" + name + "' " + reason
	}
	wrong := slices.IndexFunc(p.([]string), func(s string) bool { return !slices.Contains(v.allowed, s) })
	return invalid(p.([]string)[wrong], name, reason)
}

func (v someOf) String() string {
	switch {
	case v.allowed != nil:
		return "[" + strings.Join(v.allowed, ", ") + "]"
	case v.empty:
		return "no duplicates"
	}
	return "non-empty list"
}

// notEmpty allows any string that has a character.
type notEmpty struct{}

func (notEmpty) Check(p any) string {
	if p.(string) == "" {
		return "String must be non-empty"
	}
	return ""
}

func (notEmpty) String() string { return "non-empty string" }

// throttled allows a list of partition:broker pairs, or *.
type throttled struct{}

var throttledReplica = regexp.MustCompile(`^\d+:\d+$`)

func (v throttled) Check(p any) string {
	list := p.([]string)
	if len(list) == 1 && strings.TrimSpace(list[0]) == "*" {
		return ""
	}
	for _, s := range list {
		if !throttledReplica.MatchString(s) {
			return "it must be the literal '*' or a list of replicas in the following format: " + v.String()
		}
	}
	return ""
}

// Sentence shows the list as Kafka does.
func (v throttled) Sentence(name string, p any) string {
	return invalid("["+strings.Join(p.([]string), ", ")+"]", name, name+strings.TrimPrefix(v.Check(p), "it"))
}

func (throttled) String() string { return "[partitionId]:[brokerId],[partitionId]:[brokerId],..." }

func number(p any) float64 {
	switch n := p.(type) {
	case int64:
		return float64(n)
	case float64:
		return n
	}
	return math.NaN()
}

func plain(f float64) string { return strconv.FormatFloat(f, 'f', -1, 64) }

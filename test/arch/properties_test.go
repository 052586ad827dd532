package arch

import (
	"go/ast"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// The manual promises that each supported property has an effect, and that a live one has it without a restart. This test checks both in
// the code of a node (flow_test.go):
//
//   - A property is read if its name reaches an accessor of config.Config, or the index of a map of configs. A value that is only
//     copied to unused fields does not count, and neither does one that package config only validates.
//   - A live property must also be read by code that a running node can reach: see isEntryPoint.
//
// It does not prove that every use follows a change. That is for the tests of the component.
func TestSupportedPropertiesAreRead(t *testing.T) {
	reads := findReads(analyze(t, "node", "cmd/streambus"))
	properties := supportedProperties(t)
	for _, p := range properties {
		if p.scope == "topic" {
			for _, name := range p.defaults { // the broker's value applies wherever a topic's does
				reads.note(name, accessor, reads[p.name][mapIndex])
			}
		}
	}
	for _, p := range properties {
		found := reads[p.name]
		switch {
		case p.scope != "broker":
			if found[mapIndex] != whileRunning {
				t.Errorf("%s property %s is supported, but a running node never reads it", p.scope, p.name)
			}
		case found[accessor] == never && (found[mapIndex] == never || !p.live):
			t.Errorf("%s is supported, but nothing reads it", p.name)
		case found[accessor] == never:
			t.Errorf("%s is read only from the metadata, so a static value is silently ignored: use it, or warn about it", p.name)
		case p.live && max(found[accessor], found[mapIndex]) != whileRunning:
			t.Errorf("%s is live, but is read only at startup", p.name)
		}
	}
	// These controls fail if the analysis becomes too generous to find a fault.
	if len(properties) < 200 {
		t.Errorf("only %d properties were found in the manual", len(properties))
	}
	for name, want := range map[string]readTime{
		"replica.socket.receive.buffer.bytes": never,
		"preallocate":                         never, // copied to an unused field
		"replica.fetch.backoff.ms":            atStartup,
		"replica.socket.timeout.ms":           atStartup,
		"socket.request.max.bytes":            atStartup,
	} {
		if got := max(reads[name][accessor], reads[name][mapIndex]); got != want {
			t.Errorf("control %s has read time %d, want %d", name, got, want)
		}
	}
}

type property struct {
	name     string
	scope    string
	live     bool
	defaults []string // the broker properties that a topic or group inherits
}

// supportedProperties returns the properties that the manual lists as supported. A test of package config keeps the manual current.
func supportedProperties(t *testing.T) (all []property) {
	manual, err := os.ReadFile(filepath.Join(root(t), "docs/configuration.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(manual), "\n## Supported properties\n")
	text, _, _ = strings.Cut(text, "\n## ")
	scopes := map[string]string{
		"### Topics": "topic", "### Groups": "group", "### Client metrics subscriptions": "client metrics",
	}
	scope := "broker"
	name := ""
	for line := range strings.SplitSeq(text, "\n") {
		if next, ok := scopes[line]; ok {
			scope = next
		}
		if next, ok := strings.CutPrefix(line, "#### "); ok {
			name = next
		}
		if _, rest, ok := strings.Cut(line, " · Default: "); ok {
			defaults, _, _ := strings.Cut(rest, " · ")
			all = append(all, property{name, scope, strings.Contains(line, "**live"), strings.Split(defaults, ", ")})
		}
	}
	if len(all) == 0 || len(all) != strings.Count(text, "\n#### ") {
		t.Fatalf("docs/configuration.md has an unexpected layout: found the defaults of %d properties", len(all))
	}
	return all
}

type readTime int

const (
	never readTime = iota
	atStartup
	whileRunning
)

// The ways to read a property.
const (
	accessor = iota // sees static and dynamic broker configs
	mapIndex        // sees the configs of one resource in the metadata
)

// propertyReads holds the latest time at which each name is read, for each way.
type propertyReads map[string][2]readTime

func (r propertyReads) note(name string, way int, at readTime) {
	times := r[name]
	times[way] = max(times[way], at)
	r[name] = times
}

var accessors = []string{"get", "String", "Secret", "Bool", "Int", "Int64", "Float", "List", "Duration"}

func findReads(p *program) propertyReads {
	running := p.reachable(isEntryPoint, module+"/node.start", module+"/internal/config.Load")
	reads := propertyReads{}
	for _, site := range p.sites {
		way, name := propertyName(p, site)
		if name == nil || !p.isUsed(site) || validates(p.fullName(p.places[site].block)) {
			continue
		}
		for _, s := range p.strings(name) {
			if slices.ContainsFunc(s.parts, func(part ast.Expr) bool { return !p.isUsed(part) }) {
				continue
			}
			at := whileRunning
			for _, part := range append(s.parts, site) {
				if block := p.places[part].block; block != nil && !running[block] {
					at = atStartup
				}
			}
			reads.note(s.text, way, at)
		}
	}
	return reads
}

// validates reports whether a function of package config only checks values.
func validates(function string) bool {
	return strings.Contains(function, module+"/internal/config.") && strings.Contains(strings.ToLower(function), ".check")
}

// propertyName returns the expression for the name of the property that site reads, or nil.
func propertyName(p *program, site ast.Expr) (way int, name ast.Expr) {
	switch site := site.(type) {
	case *ast.IndexExpr:
		if of := p.info.TypeOf(site.X); of != nil && slices.Contains([]string{"map[string]string", "map[string]any"}, of.Underlying().String()) {
			return mapIndex, site.Index
		}
	case *ast.CallExpr:
		for _, callee := range p.origins(site.Fun) {
			if f, ok := p.object(callee).(*types.Func); ok && slices.Contains(accessors, f.Name()) && len(site.Args) == 1 &&
				(strings.Contains(f.FullName(), "/config.Config).") || strings.Contains(f.FullName(), "/config.View).")) {
				return accessor, site.Args[0]
			}
		}
	}
	return 0, nil
}

// isEntryPoint reports whether a block runs repeatedly in a running node: a watcher of the metadata, a request handler, the body of a
// loop that has no counter, or the function that package slog calls for each record.
func isEntryPoint(p *program, block ast.Node) bool {
	if _, ok := block.(*ast.ForStmt); ok {
		return true
	}
	if p.fullName(block) == "(*"+module+"/internal/config.Config).Level" {
		return true
	}
	return slices.ContainsFunc(p.parameters(block), func(v types.Object) bool {
		return v != nil && (v.Type().String() == module+"/controller.Changes" || v.Type().String() == "*"+module+"/broker.request")
	})
}

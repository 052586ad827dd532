package arch

import (
	"errors"
	"go/ast"
	"go/build"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// program is a rough analysis of a package and of its imports within the module: which strings and functions an expression may hold, and
// which code calls which. It ignores the order of statements, and does not follow results of functions. Other modules and the standard
// library are not loaded, which keeps it fast; expressions that depend on their types stay unknown.
type program struct {
	info    types.Info
	places  map[ast.Expr]place
	sites   []ast.Expr                  // calls and index expressions
	flows   map[types.Object][]ast.Expr // what is assigned or passed to each variable, parameter and field
	uses    map[types.Object][]ast.Expr // where each field is read
	decls   map[types.Object]*ast.FuncDecl
	methods map[string][]*types.Func // by name
	callees map[ast.Node][]ast.Node  // by block
	blocks  []ast.Node
}

// place says where an expression stands.
type place struct {
	block ast.Node     // the innermost function, function literal or loop without a counter; nil at package level
	field types.Object // the field that gets the value of the enclosing expression, or nil
}

// atomicPointer stands for sync/atomic, because much of a node's state is reached through this type.
const atomicPointer = "package atomic; type Pointer[T any] struct{}; func (*Pointer[T]) Load() *T { return nil }"

type importerFunc func(path string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }

// analyze loads pkg with its imports, and then command, of whose imports it knows only those.
func analyze(t *testing.T, pkg, command string) *program {
	p := &program{
		info:   types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}},
		places: map[ast.Expr]place{}, flows: map[types.Object][]ast.Expr{}, uses: map[types.Object][]ast.Expr{},
		decls: map[types.Object]*ast.FuncDecl{}, methods: map[string][]*types.Func{}, callees: map[ast.Node][]ast.Node{},
	}
	top, all := root(t), sources(t)
	loaded := map[string]*types.Package{}
	var load importerFunc
	complete := false
	load = func(path string) (*types.Package, error) {
		dir, ok := strings.CutPrefix(path, module+"/")
		if !ok && path != "sync/atomic" || complete && loaded[path] == nil && dir != command {
			return nil, errors.ErrUnsupported
		}
		if loaded[path] == nil {
			var files []*ast.File
			if !ok {
				f, _ := parser.ParseFile(all[0].fset, "", atomicPointer, 0)
				files = append(files, f)
			}
			for _, s := range all {
				if s.pkg != dir || s.test {
					continue
				}
				if built, _ := build.Default.MatchFile(filepath.Join(top, dir), filepath.Base(s.path)); built {
					files = append(files, s.file)
				}
			}
			loaded[path], _ = (&types.Config{Importer: load, Error: func(error) {}}).Check(path, all[0].fset, files, &p.info)
			for _, f := range files {
				p.walk(f, place{})
			}
		}
		return loaded[path], nil
	}
	_, _ = load(module + "/" + pkg)
	complete = true
	_, _ = load(module + "/" + command)
	for p.bindCalls() { // a call of a parameter has targets only once that parameter is bound
	}
	return p
}

// object returns the variable, field or function that an expression names, or nil.
func (p *program) object(e ast.Expr) types.Object {
	if s, ok := e.(*ast.SelectorExpr); ok {
		e = s.Sel
	}
	id, _ := e.(*ast.Ident)
	switch o := p.info.ObjectOf(id).(type) {
	case *types.Var:
		return o.Origin()
	case *types.Func:
		return o.Origin()
	}
	return nil
}

func (p *program) walk(node ast.Node, at place) {
	ast.Inspect(node, func(n ast.Node) bool {
		if e, ok := n.(ast.Expr); ok {
			p.places[e] = at
		}
		switch n := n.(type) {
		case *ast.FuncDecl:
			if f, ok := p.info.Defs[n.Name].(*types.Func); ok && n.Body != nil {
				p.decls[f] = n
				if n.Recv != nil {
					p.methods[f.Name()] = append(p.methods[f.Name()], f)
				}
				p.walkBlock(n, at, n.Body)
			}
			return false
		case *ast.FuncLit:
			p.walkBlock(n, at, n.Body)
			return false
		case *ast.ForStmt:
			if n.Init == nil {
				p.walkBlock(n, at, n.Cond, n.Post, n.Body)
				return false
			}
		case *ast.KeyValueExpr:
			p.assign(n.Key, n.Value, at)
			return false
		case *ast.AssignStmt:
			if len(n.Lhs) == len(n.Rhs) {
				for i := range n.Lhs {
					p.assign(n.Lhs[i], n.Rhs[i], at)
				}
				return false
			}
		default:
			p.record(n)
		}
		return true
	})
}

func (p *program) walkBlock(block ast.Node, outer place, parts ...ast.Node) {
	p.blocks = append(p.blocks, block)
	p.callees[outer.block] = append(p.callees[outer.block], block)
	for _, part := range parts {
		if part != nil {
			p.walk(part, place{block: block})
		}
	}
}

func (p *program) assign(to, value ast.Expr, at place) {
	if s, ok := to.(*ast.SelectorExpr); ok {
		p.walk(s.X, at)
	}
	if v, ok := p.object(to).(*types.Var); ok {
		p.flows[v] = append(p.flows[v], value)
		if v.IsField() {
			at.field = v
		}
	}
	p.walk(value, at)
}

// record notes the sites, the uses of fields, and the flows other than assignments and calls.
func (p *program) record(n ast.Node) {
	flow := func(to types.Object, value ast.Expr) { p.flows[to] = append(p.flows[to], value) }
	switch n := n.(type) {
	case *ast.CallExpr, *ast.IndexExpr:
		p.sites = append(p.sites, n.(ast.Expr))
	case *ast.SelectorExpr:
		p.uses[p.object(n)] = append(p.uses[p.object(n)], n)
	case *ast.ValueSpec:
		for i := range min(len(n.Names), len(n.Values)) {
			flow(p.object(n.Names[i]), n.Values[i])
		}
	case *ast.RangeStmt:
		flow(p.object(n.Value), n.X)
	case *ast.CompositeLit:
		if of := p.info.TypeOf(n); of != nil {
			if fields, ok := of.Underlying().(*types.Struct); ok {
				for i, e := range n.Elts {
					if _, keyed := e.(*ast.KeyValueExpr); !keyed && i < fields.NumFields() {
						flow(fields.Field(i), e)
					}
				}
			}
		}
	}
}

// origins returns the expressions whose value e may hold. The elements of a slice stand for the slice.
func (p *program) origins(e ast.Expr) (found []ast.Expr) {
	seen := map[types.Object]bool{}
	var follow func(ast.Expr)
	follow = func(e ast.Expr) {
		if list, ok := e.(*ast.CompositeLit); ok {
			for _, element := range list.Elts {
				follow(element)
			}
		} else if v, ok := p.object(e).(*types.Var); !ok {
			found = append(found, e)
		} else if !seen[v] && !isTableColumn(v) {
			seen[v] = true
			for _, source := range p.flows[v] {
				follow(source)
			}
		}
	}
	follow(e)
	return found
}

// isTableColumn reports whether v is config.Key.Name. Code that goes through the whole table reads no property in particular.
func isTableColumn(v *types.Var) bool {
	return v.IsField() && v.Name() == "Name" && v.Pkg().Path() == module+"/internal/config"
}

// targets returns the functions and function literals that e may be. A method of an interface stands for all its implementations.
func (p *program) targets(e ast.Expr) (blocks []ast.Node) {
	for _, origin := range p.origins(e) {
		if literal, ok := origin.(*ast.FuncLit); ok {
			blocks = append(blocks, literal)
		}
		f, _ := p.object(origin).(*types.Func)
		if decl := p.decls[f]; decl != nil {
			blocks = append(blocks, decl)
		} else if f != nil && f.Signature().Recv() != nil {
			of, _ := f.Signature().Recv().Type().Underlying().(*types.Interface)
			for _, m := range p.methods[f.Name()] {
				if of != nil && hasMethods(m.Signature().Recv().Type(), of) {
					blocks = append(blocks, p.decls[m])
				}
			}
		}
	}
	return blocks
}

// hasMethods compares only the names, because the signatures may have unknown types.
func hasMethods(t types.Type, of *types.Interface) bool {
	for m := range of.Methods() {
		if found, _, _ := types.LookupFieldOrMethod(t, true, m.Pkg(), m.Name()); found == nil {
			return false
		}
	}
	return true
}

// parameters returns those of a function or function literal.
func (p *program) parameters(block ast.Node) (list []types.Object) {
	var of *ast.FuncType
	switch f := block.(type) {
	case *ast.FuncDecl:
		of = f.Type
	case *ast.FuncLit:
		of = f.Type
	}
	for _, field := range of.Params.List {
		for _, name := range field.Names {
			list = append(list, p.object(name))
		}
	}
	return list
}

// bindCalls passes the arguments of each call to its targets, and reports whether it has found a new target.
func (p *program) bindCalls() (changed bool) {
	for _, site := range p.sites {
		call, ok := site.(*ast.CallExpr)
		if !ok {
			continue
		}
		for _, target := range p.targets(call.Fun) {
			if slices.Contains(p.callees[call], target) {
				continue
			}
			changed = true
			p.callees[call] = append(p.callees[call], target)
			caller := p.places[call].block
			p.callees[caller] = append(p.callees[caller], target)
			parameters := p.parameters(target)
			for i := 0; i < len(call.Args) && len(parameters) > 0; i++ {
				to := parameters[min(i, len(parameters)-1)]
				p.flows[to] = append(p.flows[to], call.Args[i])
			}
		}
	}
	return changed
}

// reachable returns the blocks that the entry points may call, other than through the functions whose full names are in avoid.
func (p *program) reachable(isEntry func(*program, ast.Node) bool, avoid ...string) map[ast.Node]bool {
	reached := map[ast.Node]bool{}
	var visit func(ast.Node)
	visit = func(block ast.Node) {
		if !reached[block] && !slices.Contains(avoid, p.fullName(block)) {
			reached[block] = true
			for _, callee := range p.callees[block] {
				visit(callee)
			}
		}
	}
	for _, block := range p.blocks {
		if isEntry(p, block) {
			visit(block)
		}
	}
	return reached
}

// fullName returns the qualified name of a function, or "" for another block.
func (p *program) fullName(block ast.Node) string {
	if f, ok := block.(*ast.FuncDecl); ok {
		return p.info.Defs[f.Name].(*types.Func).FullName()
	}
	return ""
}

// isUsed returns false if the value of e only goes to a field that nothing uses, other than for such fields.
func (p *program) isUsed(e ast.Expr) bool {
	seen := map[types.Object]bool{}
	var used func(ast.Expr) bool
	used = func(e ast.Expr) bool {
		field := p.places[e].field
		if field == nil || seen[field] {
			return field == nil
		}
		seen[field] = true
		return slices.ContainsFunc(p.uses[field], used)
	}
	return used(e)
}

// knownString is a string, and the constants that it is concatenated from.
type knownString struct {
	text  string
	parts []ast.Expr
}

// strings returns the known strings that e may hold.
func (p *program) strings(e ast.Expr, within ...ast.Expr) (all []knownString) {
	for _, origin := range p.origins(e) {
		if value := p.info.Types[origin].Value; value != nil && value.Kind() == constant.String {
			all = append(all, knownString{constant.StringVal(value), []ast.Expr{origin}})
		} else if sum, ok := origin.(*ast.BinaryExpr); ok && sum.Op == token.ADD && !slices.Contains(within, origin) && len(within) < 3 {
			rights := p.strings(sum.Y, append(within, origin)...)
			for _, left := range p.strings(sum.X, append(within, origin)...) {
				for _, right := range rights {
					all = append(all, knownString{left.text + right.text, slices.Concat(left.parts, right.parts)})
				}
			}
		}
	}
	return all
}

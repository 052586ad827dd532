package jsonschema

import (
	"cmp"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/streambus/streambus/internal/schema/formats/diff"
	"github.com/streambus/streambus/internal/schema/formats/limit"
)

// Compare checks that the reader accepts every value of the writer. It compares keyword by keyword, so it may reject a rewrite that
// says the same in other keywords. If lenient is set, properties and tuple items may be added to open and removed from closed content.
func Compare(reader, writer *Schema, lenient bool, budget *limit.Budget) diff.List {
	r, readerErr := reader.compiled()
	w, writerErr := writer.compiled()
	if err := cmp.Or(readerErr, writerErr); err != nil {
		return diff.New("INVALID_SCHEMA", "#", "a stored schema cannot be compared: %v", err)
	}
	c := comparison{budget: budget, lenient: lenient, terms: map[*jsonschema.Schema]*term{}, results: map[pair]diff.List{}}
	return c.schemas(r, w)
}

// pairSteps is the cost of a pair of subschemas. It is more than one step because the result stays in memory.
const pairSteps = 10

type pair struct{ reader, writer *term }

type comparison struct {
	budget   *limit.Budget
	lenient  bool
	terms    map[*jsonschema.Schema]*term
	results  map[pair]diff.List
	accepted []pair // the compatible pairs in results, in order of completion
}

func (c *comparison) schemas(r, w *jsonschema.Schema) diff.List {
	return c.compare(c.term(r), c.term(w))
}

func (c *comparison) accepts(r, w *jsonschema.Schema) bool { return len(c.schemas(r, w)) == 0 }

// compare assumes that a pair is compatible while comparing it, which ends recursion. If the assumption fails, the pairs accepted in
// the meantime are forgotten: another branch of a choice must not rely on them.
func (c *comparison) compare(r, w *term) diff.List {
	if !c.budget.Enter() {
		return nil
	}
	defer c.budget.Leave()
	key := pair{r, w}
	if found, known := c.results[key]; known || r.unconstrained() || w.impossible() || !c.budget.Spend(pairSteps) {
		return found
	}
	c.results[key] = nil
	mark := len(c.accepted)
	found := c.formulas(r, w)
	if len(found) == 0 {
		c.accepted = append(c.accepted, key)
		return nil
	}
	for _, dependent := range c.accepted[mark:] {
		delete(c.results, dependent)
	}
	c.accepted = c.accepted[:mark]
	c.results[key] = found
	return found
}

func (c *comparison) formulas(r, w *term) (found diff.List) {
	switch {
	case r.operator == allOf:
		for _, operand := range r.operands {
			found.Merge(c.compare(operand, w))
		}
	case w.isChoice():
		return c.writerChoice(r, w)
	case r.isChoice():
		return c.readerChoice(r, w)
	case w.operator == allOf:
		return c.writerConjunction(r, w)
	default:
		return c.leaves(r, w)
	}
	return found
}

func (c *comparison) writerChoice(r, w *term) (found diff.List) {
	if r.operator == oneOf && w.operator == anyOf && mayOverlap(w.operands) {
		for _, branch := range r.operands {
			if len(c.compare(branch, w)) == 0 {
				return nil
			}
		}
		return diff.New("COMBINED_TYPE_CHANGED", r.path(), "the reader's oneOf rejects values that match several branches of the writer's anyOf")
	}
	for i, branch := range w.operands {
		// Trying the same position first keeps the usual case linear.
		if !r.isChoice() || i >= len(r.operands) || len(c.compare(r.operands[i], branch)) > 0 {
			found.Merge(c.compare(r, branch))
		}
	}
	return found
}

func mayOverlap(branches []*term) bool {
	var seen typeSet
	for _, branch := range branches {
		types := branch.types
		if branch.operator != leaf {
			types = allTypes
		}
		if seen&types != 0 {
			return true
		}
		seen |= types
	}
	return false
}

func (c *comparison) readerChoice(r, w *term) (found diff.List) {
	var causes diff.List
	for _, branch := range r.operands {
		differences := c.compare(branch, w)
		if len(differences) == 0 {
			return nil
		}
		if branch.types&w.types != 0 && (causes == nil || len(differences) < len(causes)) {
			causes = differences
		}
	}
	if w.operator == allOf {
		return c.writerConjunction(r, w)
	}
	// Different branches may accept the different types of the writer.
	for _, types := range []typeSet{nulls, booleans, numbers, texts, arrays} {
		if w.types&types != 0 && w.types&^types != 0 {
			for _, part := range []typeSet{w.types & types, w.types &^ types} {
				found.Merge(c.compare(r, &term{Schema: w.Schema, types: part, values: w.values}))
			}
			return found
		}
	}
	found.Addf("SUM_TYPE_NARROWED", r.path(), "no branch of the reader accepts the writer's %s at %s", w.types, w.path())
	found.Merge(causes)
	return found
}

// writerConjunction needs one operand that the reader accepts, because the writer's values satisfy all of them.
func (c *comparison) writerConjunction(r, w *term) (found diff.List) {
	for _, operand := range w.operands {
		differences := c.compare(r, operand)
		if len(differences) == 0 {
			return c.sharedProperties(r, w)
		}
		if found == nil || len(differences) < len(found) {
			found = differences
		}
	}
	return found
}

// sharedProperties keeps the lenient policy from treating a property as new when another operand of the writer declares it.
func (c *comparison) sharedProperties(r, w *term) (found diff.List) {
	if !c.lenient || r.operator != leaf || !c.budget.Spend(len(r.Properties)*len(w.operands)) {
		return nil
	}
	for _, name := range sortedKeys(r.Properties) {
		var differences diff.List
		for _, operand := range w.operands {
			if declared := operand.Properties[name]; declared != nil {
				if differences = c.schemas(r.Properties[name], declared); len(differences) == 0 {
					break
				}
			}
		}
		found.Merge(differences)
	}
	return found
}

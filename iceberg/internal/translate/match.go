package translate

import (
	"slices"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate/decode"
)

// matcher finds or adds the columns for the fields of one struct.
type matcher struct {
	e        *evolution
	t        *spec.Type
	whole    bool             // see history.Whole
	families map[string][]int // the positions of columns, by the name of their field
	claimed  map[string]bool  // families that belong to one of the fields
	taken    map[int]bool     // by position
}

func (e *evolution) newMatcher(t *spec.Type, fields []*decode.Shape, top bool) *matcher {
	flatTop := top && e.layout.Flat
	m := &matcher{e: e, t: t, whole: flatTop && !e.spreads(), families: map[string][]int{}, claimed: map[string]bool{}, taken: map[int]bool{}}
	for i, column := range t.Fields {
		if e.mapping[column.ID].Whole == m.whole && !(flatTop && column.Name == spec.MetadataColumn) {
			name := e.mapping.fieldName(column)
			m.families[name] = append(m.families[name], i)
		}
	}
	for _, f := range fields {
		m.claimed[f.Name] = true
	}
	return m
}

func (m *matcher) history(position int) history { return m.e.mapping[m.t.Fields[position].ID] }

// mayChange reports whether the schema may promote or rename a column.
func (m *matcher) mayChange(h history) bool { return m.e.Origin != originStray || h.Foreign }

// place returns the position of a field's column.
func (m *matcher) place(f *decode.Shape) int {
	name := m.familyOf(f)
	i := m.pick(f, m.families[name])
	if i < 0 {
		i = len(m.t.Fields)
		column := m.e.newColumn(name, f)
		m.t.Fields = append(m.t.Fields, column)
		m.e.mapping[column.ID] = history{Whole: m.whole, JSONText: f.JSONText, Foreign: m.e.Origin != originOwn, Source: m.e.Source}
		m.e.unnamed[column.ID] = true
	}
	m.taken[i] = true
	m.use(i, f)
	return i
}

// familyOf returns the name of a field's family. A family under a former name is renamed first.
func (m *matcher) familyOf(f *decode.Shape) string {
	if len(m.families[f.Name]) > 0 {
		return f.Name
	}
	for _, name := range f.LaterNames {
		if m.claim(name, func(history) bool { return true }) {
			return name
		}
	}
	// A rename must not relabel the values of another record type. Versions of different subjects have no order, so those never return
	// to a former name; they could rename a column back and forth for ever.
	mayRename := func(h history) bool {
		sole := !h.Shared && (h.Source == "" || h.Source == m.e.Source)
		return sole && (m.e.Origin == originOwn && m.e.Traced || !slices.Contains(h.Names, f.Name))
	}
	for _, name := range f.Aliases {
		if m.claim(name, mayRename) {
			m.rename(name, f.Name)
			break
		}
	}
	return f.Name
}

// claim reserves a family of another name, if all its columns allow that.
func (m *matcher) claim(name string, allows func(history) bool) bool {
	family := m.families[name]
	rejects := func(i int) bool { return !m.mayChange(m.history(i)) || !allows(m.history(i)) }
	if len(family) == 0 || m.claimed[name] || slices.ContainsFunc(family, rejects) {
		return false
	}
	m.claimed[name] = true
	return true
}

func (m *matcher) rename(from, to string) {
	m.families[to] = m.families[from]
	for _, i := range m.families[to] {
		h := m.history(i)
		h.addNames(to, from)
		m.e.mapping[m.t.Fields[i].ID] = h
		m.requestName(i, to)
	}
}

// requestName makes assignNames try the name of a column's field.
func (m *matcher) requestName(position int, field string) {
	column := &m.t.Fields[position]
	column.Name = field
	h := m.history(position)
	h.Field = nil
	m.e.mapping[column.ID] = h
	m.e.unnamed[column.ID] = true
	m.e.changes++
}

// pick returns the family's column for a field's type, or -1. The columns of the topic's subject go first.
func (m *matcher) pick(f *decode.Shape, family []int) int {
	for _, foreign := range []bool{false, true} {
		for _, i := range family {
			if h := m.history(i); h.Foreign == foreign && !m.taken[i] && m.suits(m.t.Fields[i], h, f) {
				return i
			}
		}
	}
	return -1
}

func (m *matcher) suits(column spec.Field, h history, f *decode.Shape) bool {
	legacy := h.Source == "" // release 0.4.0 does not mark JSON text
	return canHold(column.Type, f, m.mayChange(h)) && (legacy || m.e.mapping.sameNotation(column, f))
}

// use notes that the schema writes to a column. A column of release 0.4.0 stays without a Source.
func (m *matcher) use(position int, f *decode.Shape) {
	column := m.t.Fields[position]
	h := m.history(position)
	adopts := h.Foreign && m.e.Origin == originOwn
	switch {
	case adopts:
		h.Foreign = false
		h.Shared = h.Shared || h.Source != m.e.Source
		h.Source = m.e.Source
	case h.Source != "" && h.Source != m.e.Source && !h.Shared:
		h.Shared = true
	default:
		return
	}
	m.e.mapping[column.ID] = h
	m.e.changes++
	if adopts && h.Field != nil {
		m.requestName(position, *h.Field)
	}
}

// displace frees the names that the topic's subject wants from the columns of other subjects.
func (m *matcher) displace() {
	wanted := map[string]bool{}
	for i, column := range m.t.Fields {
		if m.e.unnamed[column.ID] && !m.history(i).Foreign {
			wanted[lowerCase(column.Name)] = true
		}
	}
	for i, column := range m.t.Fields {
		if len(wanted) > 0 && m.history(i).Foreign && wanted[lowerCase(column.Name)] {
			m.requestName(i, m.e.mapping.fieldName(column))
		}
	}
}

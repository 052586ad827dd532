package amplification

import (
	"fmt"
	"maps"
	"math"
	"strings"

	"github.com/streambus/streambus/admin/internal/budget"
)

type object = map[string]any

// size is the limit up to which values are filled.
type size struct{ bytes, elements int }

var (
	queryLimit = size{4000, 600} // with escapes and names, these fill the 16 KiB of a header
	fieldLimit = size{budget.MaxStringBytes, budget.MaxListLength}
)

func (s size) divided(by int) size { return size{s.bytes / by, s.elements / by} }

func repeat(unit string, bytes int) string { return strings.Repeat(unit, bytes/len(unit)) }

// filled returns variants of a JSON value, in each of which one string, number, list or object is as large as allowed.
func filled(value any, s size) (variants []any) {
	switch v := value.(type) {
	case string:
		return []any{repeat("<", s.bytes), repeat("a{1000}", s.bytes/32), "orders:" + repeat("0-999999,", s.bytes/100)}
	case float64:
		return []any{math.MaxInt32}
	case []any:
		for _, element := range filled(v[0], s) {
			variants = append(variants, []any{element})
		}
		same := make([]any, s.elements/10) // many lists have this lower limit
		for i := range same {
			same[i] = v[0]
		}
		return append(variants, same, numbered(v[0], s.elements/10), numbered(v[0], s.elements))
	case object:
		lists := maps.Clone(v) // all lists at once, for handlers that combine them
		count := 0
		for name, field := range v {
			for _, variant := range filled(field, s) {
				variants = append(variants, with(v, name, variant))
			}
			switch field := field.(type) {
			case []any:
				lists[name] = numbered(field[0], s.elements/10)
				count++
			case object:
				variants = append(variants, with(v, name, widened(field, s.elements)))
			}
		}
		if count > 1 {
			variants = append(variants, lists)
		}
	}
	return variants
}

func with(o object, name string, value any) object {
	o = maps.Clone(o)
	o[name] = value
	return o
}

// numbered returns n elements like sample, which differ if possible.
func numbered(sample any, n int) []any {
	list := make([]any, n)
	for i := range list {
		switch v := sample.(type) {
		case string:
			list[i] = fmt.Sprint(v, i)
		case object:
			if list[i] = v; v["topic"] != nil {
				list[i] = with(v, "partition", i)
			}
		default:
			list[i] = i
		}
	}
	return list
}

// widened returns a map with n keys and a value of sample.
func widened(sample object, n int) object {
	wide := object{}
	for _, value := range sample {
		for i := range n {
			wide[fmt.Sprint(i)] = value
		}
	}
	return wide
}

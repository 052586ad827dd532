package controller

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// Images are read concurrently while later ones are derived from them, sometimes several from the same image.
func TestTableCopyIsIndependent(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	tables, models := []table[int]{{}}, []map[string]int{{}}
	for round := range 200 {
		from := max(len(tables)-1-rng.IntN(3), 0)
		next, model := tables[from], maps.Clone(models[from])
		next.detach()
		for range rng.IntN(200) {
			if key := fmt.Sprint(rng.IntN(5000)); rng.IntN(3) == 0 {
				next.Delete(key)
				delete(model, key)
			} else {
				next.Set(key, round)
				model[key] = round
			}
		}
		tables, models = append(tables, next), append(models, model)
	}
	for i := range tables {
		if got := maps.Collect(tables[i].withPrefix("")); !maps.Equal(got, models[i]) {
			t.Fatalf("table %d has changed", i)
		}
		var got []string
		for key := range tables[i].withPrefix("12") {
			got = append(got, key)
		}
		want := slices.DeleteFunc(slices.Sorted(maps.Keys(models[i])), func(key string) bool { return !strings.HasPrefix(key, "12") })
		if !slices.Equal(got, want) {
			t.Fatalf("table %d has %v with the prefix, want %v", i, got, want)
		}
	}
}

package translate

import (
	"fmt"
	"strings"

	"github.com/streambus/streambus/iceberg/internal/spec"
	"github.com/streambus/streambus/iceberg/internal/translate/decode"
)

const maxPathBytes = 1024

// nameIndex mirrors the indexes that Iceberg's libraries build over a schema. They join nested names with dots, without quoting, and
// fail on duplicates. Java's case-insensitive index, which Spark uses, also has short paths, without the "element" or "value" of a
// list or map of structs.
type nameIndex struct {
	paths     map[string]bool
	spellings map[string]string // full and short paths, by their lower case
}

// checkNames rejects columns that would make a table unreadable, or exceed its limits.
func checkNames(fields []spec.Field) error {
	return nameIndex{map[string]bool{}, map[string]string{}}.add(spec.Type{Kind: spec.Struct, Fields: fields}, "", "")
}

func (x nameIndex) add(t spec.Type, prefix, shortPrefix string) error {
	for _, f := range t.Fields {
		path := prefix + f.Name
		switch {
		case f.Name == "" || strings.Contains(f.Name, "\x00"):
			return fmt.Errorf("the name of column %.200q is empty or contains NUL", path)
		case len(path) > maxPathBytes:
			return fmt.Errorf("the path of column %.200q has more than %d bytes", path, maxPathBytes)
		case x.paths[path]:
			return fmt.Errorf("two columns would have the path %q", path)
		case len(x.paths) == decode.MaxFields:
			return fmt.Errorf("the table would have more than %d fields", decode.MaxFields)
		}
		x.paths[path] = true
		for _, spelling := range []string{path, shortPrefix + f.Name} {
			lower := lowerCase(spelling)
			if other, ok := x.spellings[lower]; ok && other != spelling {
				return fmt.Errorf("columns %q and %q would differ only in case", other, spelling)
			}
			x.spellings[lower] = spelling
		}
		short := shortPrefix
		if t.Kind == spec.Struct || f.Type.Kind != spec.Struct {
			short += f.Name + "."
		}
		if err := x.add(f.Type, path+".", short); err != nil {
			return err
		}
	}
	return nil
}

// lowerCase covers the two letters that Java converts differently from Go: the dotted capital I and the final sigma.
func lowerCase(s string) string {
	return strings.ReplaceAll(strings.ToLower(strings.ReplaceAll(s, "İ", "i\u0307")), "ς", "σ")
}

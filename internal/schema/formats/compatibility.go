package formats

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/streambus/streambus/internal/schema/formats/avro"
	"github.com/streambus/streambus/internal/schema/formats/diff"
	"github.com/streambus/streambus/internal/schema/formats/jsonschema"
	"github.com/streambus/streambus/internal/schema/formats/limit"
	"github.com/streambus/streambus/internal/schema/formats/protobuf"
)

// Level is a subject's compatibility level.
type Level string

// Backward: the new schema reads old data. Forward: the old schema reads new data. Full: both.
const (
	None               Level = "NONE"
	Backward           Level = "BACKWARD"
	BackwardTransitive Level = "BACKWARD_TRANSITIVE"
	Forward            Level = "FORWARD"
	ForwardTransitive  Level = "FORWARD_TRANSITIVE"
	Full               Level = "FULL"
	FullTransitive     Level = "FULL_TRANSITIVE"
)

// ParseLevel accepts a level's name in any case.
func ParseLevel(s string) (Level, error) {
	switch l := Level(strings.ToUpper(s)); l {
	case None, Backward, BackwardTransitive, Forward, ForwardTransitive, Full, FullTransitive:
		return l, nil
	}
	return "", fmt.Errorf("unknown compatibility level %.40q: use NONE, BACKWARD, FORWARD or FULL, or one of the last three with _TRANSITIVE", s)
}

// Transitive reports whether a new schema is checked against all versions instead of the latest.
func (l Level) Transitive() bool { return strings.HasSuffix(string(l), "_TRANSITIVE") }

// CheckOptions control Check.
type CheckOptions struct {
	Level   Level
	Lenient bool // compatibilityPolicy is LENIENT; only JSON Schema has such a policy
	Limits  Limits
}

// Check compares two versions in the level's directions and returns a message for each of the first incompatibilities. Its only error
// is ErrTooLarge.
func Check(next, previous *Schema, o CheckOptions) (messages []string, err error) {
	if o.Level == None {
		return nil, nil
	}
	budget := &limit.Budget{Steps: cmp.Or(o.Limits.Steps, DefaultSteps)}
	check := func(reader, writer *Schema, roles string) {
		for _, d := range compare(reader, writer, o.Lenient, budget) {
			messages = append(messages, fmt.Sprintf("%s at %s: %s (%s)", d.Rule, d.Path, d.Description, roles))
		}
	}
	if o.Level != Forward && o.Level != ForwardTransitive {
		check(next, previous, "reader: new schema, writer: old schema")
	}
	if o.Level != Backward && o.Level != BackwardTransitive {
		check(previous, next, "reader: old schema, writer: new schema")
	}
	if err := budget.Err(); err != nil {
		return nil, err
	}
	return messages, nil
}

func compare(reader, writer *Schema, lenient bool, budget *limit.Budget) diff.List {
	if reader.typ != writer.typ {
		return diff.New("SCHEMA_TYPE_CHANGED", "/", "the reader is %s, the writer %s", reader.typ, writer.typ)
	}
	switch r := reader.Parsed.(type) {
	case *avro.Schema:
		return avro.Compare(r, writer.Parsed.(*avro.Schema), budget)
	case *protobuf.Schema:
		return protobuf.Compare(r, writer.Parsed.(*protobuf.Schema), budget)
	}
	return jsonschema.Compare(reader.Parsed.(*jsonschema.Schema), writer.Parsed.(*jsonschema.Schema), lenient, budget)
}

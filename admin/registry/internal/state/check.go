package state

import (
	"context"
	"fmt"
	"runtime/debug"

	"github.com/streambus/streambus/internal/schema/formats"
)

// brokerPrincipal holds the parser's slots for work that no HTTP request has asked for.
const brokerPrincipal = "broker"

// verdict is the result of checking a stored schema.
type verdict struct {
	reason string // why the schema is invalid, or empty
	final  bool   // false while a reference is missing: compaction can move it behind its referrer
}

// CheckSchemas parses the schemas that it has not checked before, each in a slot of its own. It fails only when ctx ends.
func (m *Image) CheckSchemas(ctx context.Context) error {
	for version := range m.index.withPrefix(AllContexts) {
		if known := version.verdict.Load(); known == nil || !known.final {
			if err := m.index.check(ctx, version.Schema); err != nil {
				return err
			}
		}
	}
	return nil
}

func (x *index) check(ctx context.Context, s *Schema) error {
	release, err := formats.ParserSlots().Acquire(ctx, brokerPrincipal)
	if err != nil {
		return err
	}
	defer release()
	err = x.prepare(ctx, s)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	result := &verdict{final: !hasCode(err, InvalidSchema)}
	if result.final {
		s.summary.CompareAndSwap(nil, &summary{})
	}
	if err != nil {
		result.reason = fmt.Sprintf("%.300s", err)
	}
	s.verdict.Store(result)
	return nil
}

// prepare parses a schema completely, and keeps only its summary.
func (x *index) prepare(ctx context.Context, s *Schema) (err error) {
	defer func() { // a panic in a library would otherwise stop every broker at each start
		if cause := recover(); cause != nil {
			err = fmt.Errorf("the parser failed: %v", cause)
		}
	}()
	if err := x.checkParseMemory(s, debug.SetMemoryLimit(-1)); err != nil {
		return err
	}
	parsed, err := x.parse(ctx, s)
	if err != nil {
		return err
	}
	s.summary.Store(summarize(parsed))
	return parsed.Prepare()
}

const (
	alwaysCheckedBytes = 4 << 20 // more than the default limits admit
	parseMemoryFactor  = 128     // the peak memory of a parse for each byte of dense text
)

// checkParseMemory rejects a schema that is too large for the background check. No limit applies to imported schemas, and one that exhausted
// the memory would do so on every broker at each start. The verdict is not final, so requests can still parse the schema.
func (x *index) checkParseMemory(s *Schema, memoryLimit int64) error {
	size := int64(len(s.Text))
	for _, source := range x.allReferences(&s.Content, s.Context) {
		size += int64(len(source.Text))
	}
	if size > max(alwaysCheckedBytes, memoryLimit/parseMemoryFactor) {
		return InvalidSchema.With("not checked: parsing its %d bytes, including references, may exceed node.memory.bytes", size)
	}
	return nil
}

// Invalid is a version whose schema cannot be decoded with or compared. Its text is still served.
type Invalid struct {
	*Version
	Reason string // may quote the referenced schemas
}

// Describe names the version. It adds the reason if that cannot quote a reference, or if withReferences is set.
func (i Invalid) Describe(withReferences bool) string {
	text := fmt.Sprintf("version %d of %s (id %d)", i.Number, i.Subject, i.ID)
	if withReferences || len(i.References) == 0 {
		text += ": " + i.Reason
	}
	return text
}

// InvalidVersions returns what CheckSchemas has found so far.
func (m *Image) InvalidVersions() (list []Invalid) {
	for version := range m.index.withPrefix(AllContexts) {
		if known := version.verdict.Load(); known != nil && known.reason != "" {
			list = append(list, Invalid{version, known.reason})
		}
	}
	return list
}

// MaxListedInvalid bounds each list of invalid versions.
const MaxListedInvalid = 100

// DescribeInvalid lists the first invalid versions that the caller may read, and counts the others in a last entry.
func (v View) DescribeInvalid() (list []string) {
	all := v.InvalidVersions()
	for _, invalid := range all {
		if len(list) < MaxListedInvalid && v.Access.Allows(Describe, invalid.Subject) {
			list = append(list, invalid.Describe(v.authorizeReferences(&invalid.Content, invalid.Context) == nil))
		}
	}
	if rest := len(all) - len(list); rest > 0 {
		list = append(list, fmt.Sprintf("versions that are not listed: %d", rest))
	}
	return list
}

package state

import (
	"cmp"
	"math"
	"strconv"
	"strings"

	"github.com/streambus/streambus/internal/schema/formats"
)

// Register returns the version that a schema has, or will have after the records. A live version needs no records, in any mode.
func (v View) Register(s Subject, r Request) (*Version, []Record, error) {
	if s.Name() == "" {
		return nil, nil, InvalidSubject.With("The subject has no name.")
	}
	s, err := v.authorize(Write, s)
	if err := cmp.Or(err, r.RuleSet.validate()); err != nil {
		return nil, nil, err
	}
	t := &task{View: v}
	defer t.end()
	c, err := t.newCandidate(s, r)
	if err != nil {
		return nil, nil, err
	}
	importing := v.settings.effectiveMode(s) == Import
	if importing && r.ID > 0 {
		return t.importVersion(c, r)
	}
	known, err := t.registered(c, r)
	switch {
	case err != nil:
		return nil, nil, err
	case known != nil && r.ID > 0 && r.ID != known.ID:
		return nil, nil, IDMismatch.With("The schema is registered with id %d, not %d.", known.ID, r.ID)
	case known != nil:
		return known, nil, nil
	case importing:
		return nil, nil, NotPermitted.With("Subject %s is in import mode, which requires an id", s)
	case r.ID > 0:
		return nil, nil, NotPermitted.With("Subject %s is not in import mode", s)
	}
	return t.addVersion(c, r.Version)
}

// registered returns the live version that makes a registration redundant, or nil. By naming the next number, a request asks for a new one.
func (t *task) registered(c *candidate, r Request) (*Version, error) {
	latest := t.index.latest(c.subject, Live)
	wanted := func(v *Version) bool {
		return !v.Deleted && (r.Version <= 0 || r.Version == v.Number) && (r.Version != Latest || v == latest)
	}
	known, err := t.match(c, func(v *Version) bool { return wanted(v) && r.names(v) }, unknownForm)
	named := r.Metadata.property(versionProperty)
	if known != nil || err != nil || named == "" {
		return known, err
	}
	if next, err := t.index.nextNumber(c.subject); err != nil || named == strconv.Itoa(int(next)) {
		return nil, err
	}
	return t.match(c, wanted, unknownForm) // addVersion replaces a wrong number, so a repeated request would otherwise add another version
}

// addVersion registers a parsed candidate as the subject's next version. If wanted is positive, that must be its number.
func (t *task) addVersion(c *candidate, wanted int32) (*Version, []Record, error) {
	number, err := t.index.nextNumber(c.subject)
	if err := cmp.Or(err, t.settings.checkWritable(c.subject), t.checkReferences(c, Live)); err != nil {
		return nil, nil, err
	}
	if err := t.admit(c); err != nil {
		return nil, nil, err
	}
	if wanted > 0 && wanted != number {
		return nil, nil, InvalidSchema.With("The next version of the subject is %d, not %d.", number, wanted)
	}
	if wanted != 0 || c.Metadata.property(versionProperty) != "" {
		c.Metadata = mergeMetadata(c.Metadata, &Metadata{Properties: map[string]string{versionProperty: strconv.Itoa(int(number))}})
	}
	if messages, err := t.incompatibilities(c); err != nil {
		return nil, nil, err
	} else if len(messages) > 0 {
		return nil, nil, Incompatible.With("Schema being registered is incompatible with an earlier schema for subject %q, details: [%s]",
			c.subject, strings.Join(messages, ", "))
	}
	schema, err := t.assignID(c)
	if err != nil {
		return nil, nil, err
	}
	version := &Version{Schema: schema, Subject: c.subject, Number: number, exactIndexes: c.parsed.IndexesDependOnForm()}
	records, err := t.versionRecords(version)
	for old := range t.index.subjectWithID(c.subject, schema.ID) {
		if old.Deleted && first(t.index.referrers(old)) == nil {
			records = append(records, tombstones(old.key(), old.foreignKeys)...)
		}
	}
	return version, records, err
}

func (v View) checkReferences(c *candidate, f Filter) error {
	for _, r := range c.References {
		if target := v.index.version(c.subject.Context().Qualify(r.Subject), r.Version); target == nil || !f.accepts(target) {
			return missingReference(r)
		}
	}
	return nil
}

func (x *index) nextNumber(s Subject) (int32, error) {
	switch latest := x.latest(s, IncludeDeleted); {
	case latest == nil:
		return 1, nil
	case latest.Number == math.MaxInt32:
		return 0, InvalidVersion.With("Subject %s has no version numbers left.", s)
	default:
		return latest.Number + 1, nil
	}
}

// assignID returns the context's schema that equals a parsed candidate, or a new one with the next id.
func (t *task) assignID(c *candidate) (*Schema, error) {
	deleted, err := t.match(c, OnlyDeleted.accepts, noOtherForm)
	if err != nil {
		return nil, err
	}
	if deleted != nil && deleted.sameContract(&c.Content) && len(deleted.References) == len(c.References) {
		return deleted.Schema, nil
	}
	schema := &Schema{Content: c.Content, Context: c.subject.Context()}
	texts := []string{c.Text, c.parsed.Canonical()} // another registry may have stored the text as it was sent
	if c.normalize {
		texts = []string{c.parsed.Normalized()}
	}
	for _, text := range texts {
		schema.Text = text
		schema.GUID = schema.guid()
		for other := range t.index.withGUID(schema.GUID) {
			if other.Context == schema.Context && other.equal(&schema.Content) {
				return other.Schema, nil
			}
		}
	}
	if t.HighestID(schema.Context) == math.MaxInt32 {
		return nil, NotPermitted.With("Context %s has no ids left.", schema.Context)
	}
	schema.ID = t.HighestID(schema.Context) + 1
	return schema, nil
}

// importVersion registers a schema with a given id, without a compatibility check. It keeps the text, and with it the GUID.
func (t *task) importVersion(c *candidate, r Request) (*Version, []Record, error) {
	if err := cmp.Or(t.Access.Require(AlterConfigs, ""), t.checkReferences(c, IncludeDeleted)); err != nil {
		return nil, nil, err
	}
	var err error
	if c.parsed, err = t.parse(&c.Content, c.subject.Context(), formats.Options{Stored: true}); err != nil {
		return nil, nil, err
	}
	c.summary = summarize(c.parsed)
	if c.normalize {
		c.Text = c.parsed.Normalized()
	} else if c.Type == formats.Protobuf && !strings.ContainsAny(c.Text, ";{") { // a base64 descriptor
		c.Text = c.parsed.Canonical()
	}
	schema := &Schema{Content: c.Content, Context: c.subject.Context(), ID: r.ID, GUID: c.guid()}
	if holder := first(t.index.withID(schema.Context, r.ID)); holder != nil {
		if holder.Type != c.Type || !holder.sameContract(&c.Content) || !t.equivalent(c, holder.Schema) {
			return nil, nil, cmp.Or[error](t.proceed(), NotPermitted.With("Overwrite new schema with id %d is not permitted.", r.ID))
		}
		schema = holder.Schema
	}
	for known := range t.index.subjectWithID(c.subject, r.ID) {
		if !known.Deleted && (r.Version <= 0 || r.Version == known.Number) {
			return known, nil, nil
		}
	}
	version := &Version{Schema: schema, Subject: c.subject, Number: r.Version}
	if r.Version <= 0 {
		if version.Number, err = t.index.nextNumber(c.subject); err != nil {
			return nil, nil, err
		}
	} else if old := t.index.version(c.subject, r.Version); old != nil && old.ID != r.ID {
		return nil, nil, NotPermitted.With("Version %d of subject %s has id %d: delete it permanently first.", r.Version, c.subject, old.ID)
	}
	records, err := t.versionRecords(version)
	return version, records, err
}

func (v View) versionRecords(version *Version) ([]Record, error) {
	var records []Record
	if _, known := v.contexts.Get(version.Context); !known && version.Context != DefaultContext {
		records = append(records, version.Context.record())
	}
	r := version.record()
	added := len(r.Value) + version.overhead() + versionOverhead*len(version.References)
	return append(records, r), cmp.Or(version.Subject.validate(), v.checkCapacity(r, int64(added)))
}

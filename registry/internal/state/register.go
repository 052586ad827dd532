package state

import (
	"cmp"
	"math"
	"strings"

	"github.com/streambus/streambus/registry/internal/formats"
)

// Register returns the version that a schema has, or will have after the records. A live version needs no records, in any mode.
func (v View) Register(s Subject, r Request) (*Version, []Record, error) {
	if s.Name() == "" {
		return nil, nil, InvalidSubject.With("The subject has no name.")
	}
	if err := cmp.Or(v.Access.Require(Write, s), r.RuleSet.validate()); err != nil {
		return nil, nil, err
	}
	c, err := v.newCandidate(s, r)
	if err != nil {
		return nil, nil, err
	}
	importing := v.settings.effectiveMode(s) == Import
	if importing && r.ID > 0 {
		return v.importVersion(c, r)
	}
	known, err := v.match(c, Live)
	switch {
	case err != nil:
		return nil, nil, err
	case known != nil && r.ID > 0 && r.ID != known.ID:
		return nil, nil, IDMismatch.With("The schema is registered with id %d, not %d.", known.ID, r.ID)
	case known != nil && (r.Version <= 0 || r.Version == known.Number):
		return known, nil, nil
	case importing:
		return nil, nil, NotPermitted.With("Subject %s is in import mode, which requires an id", s)
	case r.ID > 0:
		return nil, nil, NotPermitted.With("Subject %s is not in import mode", s)
	case r.Metadata.property("confluent:version") != "":
		return nil, nil, InvalidSchema.With(`The metadata property confluent:version is not supported: set the request's "version" instead.`)
	}
	return v.addVersion(c, r.Version)
}

// addVersion registers a candidate as the subject's next version. If wanted is positive, that must be its number.
func (v View) addVersion(c *candidate, wanted int32) (*Version, []Record, error) {
	number, err := v.index.nextNumber(c.subject)
	if err := cmp.Or(err, v.settings.checkWritable(c.subject), v.checkReferences(c, Live), v.parseCandidate(c, false)); err != nil {
		return nil, nil, err
	}
	if wanted > 0 && wanted != number {
		return nil, nil, InvalidSchema.With("The next version of the subject is %d, not %d.", number, wanted)
	}
	if messages, err := v.incompatibilities(c); err != nil {
		return nil, nil, err
	} else if len(messages) > 0 {
		return nil, nil, Incompatible.With("Schema being registered is incompatible with an earlier schema for subject %q, details: [%s]",
			c.subject, strings.Join(messages, ", "))
	}
	schema, err := v.assignID(c)
	if err != nil {
		return nil, nil, err
	}
	version := &Version{Schema: schema, Subject: c.subject, Number: number}
	records, err := v.versionRecords(version)
	for old := range v.index.subjectWithID(c.subject, schema.ID) {
		if old.Deleted && first(v.index.referrers(old)) == nil {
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
func (v View) assignID(c *candidate) (*Schema, error) {
	deleted, err := v.match(c, OnlyDeleted)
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
		for other := range v.index.withGUID(schema.GUID) {
			if other.Context == schema.Context && other.equal(&schema.Content) {
				return other.Schema, nil
			}
		}
	}
	if v.HighestID(schema.Context) == math.MaxInt32 {
		return nil, NotPermitted.With("Context %s has no ids left.", schema.Context)
	}
	schema.ID = v.HighestID(schema.Context) + 1
	return schema, nil
}

// importVersion registers a schema with a given id, without a compatibility check. It keeps the text, and with it the GUID.
func (v View) importVersion(c *candidate, r Request) (*Version, []Record, error) {
	if err := cmp.Or(v.Access.Require(AlterConfigs, ""), v.checkReferences(c, IncludeDeleted)); err != nil {
		return nil, nil, err
	}
	if err := v.parseCandidate(c, true); err != nil {
		return nil, nil, err
	}
	if c.normalize {
		c.Text = c.parsed.Normalized()
	} else if c.Type == formats.Protobuf && !strings.ContainsAny(c.Text, ";{") { // a base64 descriptor
		c.Text = c.parsed.Canonical()
	}
	schema := &Schema{Content: c.Content, Context: c.subject.Context(), ID: r.ID, GUID: c.guid()}
	if holder := first(v.index.withID(schema.Context, r.ID)); holder != nil {
		if holder.Type != c.Type || !holder.sameContract(&c.Content) || !v.equivalent(c, holder.Schema) {
			return nil, nil, NotPermitted.With("Overwrite new schema with id %d is not permitted.", r.ID)
		}
		schema = holder.Schema
	}
	for known := range v.index.subjectWithID(c.subject, r.ID) {
		if !known.Deleted && (r.Version <= 0 || r.Version == known.Number) {
			return known, nil, nil
		}
	}
	version := &Version{Schema: schema, Subject: c.subject, Number: r.Version}
	if r.Version <= 0 {
		var err error
		if version.Number, err = v.index.nextNumber(c.subject); err != nil {
			return nil, nil, err
		}
	} else if old := v.index.version(c.subject, r.Version); old != nil && old.ID != r.ID {
		return nil, nil, NotPermitted.With("Version %d of subject %s has id %d: delete it permanently first.", r.Version, c.subject, old.ID)
	}
	records, err := v.versionRecords(version)
	return version, records, err
}

func (v View) versionRecords(version *Version) ([]Record, error) {
	var records []Record
	if _, known := v.contexts.Get(version.Context); !known && version.Context != DefaultContext {
		records = append(records, version.Context.record())
	}
	r := version.record()
	return append(records, r), cmp.Or(version.Subject.validate(), v.checkCapacity(r))
}

// maxRecordBytes bounds a record, whose metadata and rules can grow by inheritance.
const maxRecordBytes = 8 << 20

func (v View) checkCapacity(r Record) error {
	if len(r.Value) > maxRecordBytes {
		return TooLarge.With("A schema or config with its metadata and rules is limited to %d bytes.", maxRecordBytes)
	}
	if limit := v.Parser.limits.TotalBytes; v.index.bytes+v.settings.bytes+int64(len(r.Value)) > limit {
		return TooLarge.With("The registry is full: delete schemas permanently, or raise schema.registry.max.total.bytes from %d.", limit)
	}
	return nil
}

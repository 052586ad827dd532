package state

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/streambus/streambus/internal/schema/formats"
)

// Request is a schema that a client registers, looks up or tests.
type Request struct {
	Content
	// ID and Version are unset unless they are positive. With the version Latest, only the latest version counts as registered.
	ID        ID    `json:"id"`
	Version   int32 `json:"version"`
	Normalize bool  `json:"-"`
}

// candidate is a request, completed with what it inherits from its subject.
type candidate struct {
	Content
	subject   Subject
	config    Config
	normalize bool
	contracts []digest        // that count as equal: as sent, and with inheritance
	parsed    *formats.Schema // nil until parseCandidate
	summary   *summary
	rejection error // why the parsed text is invalid for a new version
}

// smallContractBytes is how much metadata a request may copy without a slot.
const smallContractBytes = 16 << 10

func (t *task) newCandidate(s Subject, r Request) (*candidate, error) {
	c := &candidate{Content: r.Content, subject: s, config: t.settings.effectiveConfig(s)}
	var err error
	if c.Type, err = formats.ParseType(string(c.Type)); err != nil {
		return nil, schemaError(err)
	}
	var previous Content
	if latest := t.index.latest(s, Live); latest != nil {
		previous = latest.Content
	}
	if c.Text == "" {
		if previous.Text == "" || c.Metadata == nil && c.RuleSet == nil {
			return nil, InvalidSchema.With("Empty schema")
		}
		c.Type = previous.Type
		c.Text = previous.Text
		c.References = previous.References
	}
	if c.overhead()+previous.overhead()+c.config.overhead() > smallContractBytes {
		if err := t.proceed(); err != nil {
			return nil, err
		}
	}
	c.contracts = []digest{c.contractDigest()}
	c.normalize = r.Normalize
	if t.settings.effectiveMode(s) != Import { // an import must keep its GUID
		c.normalize = c.normalize || isTrue(c.config.Normalize)
		c.Metadata = mergeMetadata(c.config.DefaultMetadata, cmp.Or(c.Metadata, previous.Metadata), c.config.OverrideMetadata)
		c.RuleSet = mergeRuleSets(c.config.DefaultRuleSet, cmp.Or(c.RuleSet, previous.RuleSet), c.config.OverrideRuleSet)
		c.contracts = append(c.contracts, c.contractDigest())
	}
	return c, t.pinReferences(c)
}

// pinReferences replaces Latest with version numbers.
func (v View) pinReferences(c *candidate) error {
	c.References = slices.Clone(c.References)
	for i, r := range c.References {
		subject := c.subject.Context().Qualify(r.Subject)
		if err := v.Access.Require(Describe, subject); err != nil {
			return err
		}
		if r.Version == Latest {
			target := v.index.latest(subject, Live)
			if target == nil {
				return missingReference(r)
			}
			c.References[i].Version = target.Number
		}
	}
	if c.normalize {
		c.References = sortedReferences(c.References)
	}
	return nil
}

func sortedReferences(list []formats.Reference) []formats.Reference {
	return slices.Compact(slices.SortedFunc(slices.Values(list), func(a, b formats.Reference) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version))
	}))
}

// formPolicy reports whether a version may match a Protobuf file in its other form, whose message indexes differ.
type formPolicy func(*Version) bool

// anyForm serves look-ups: serializers send a descriptor to find the .proto text that was registered for them.
func anyForm(*Version) bool { return true }

// unknownForm serves registrations. A version that may have lost its map entries keeps matching, or its producers would get another id,
// and with it other keys, or fail the compatibility check against later versions.
func unknownForm(v *Version) bool { return !v.exactIndexes }

func noOtherForm(*Version) bool { return false }

// match returns the subject's newest accepted version that equals a candidate, or nil. Identical text is found without parsing, and so
// regardless of limits. Unless there is a match or an error, the candidate is parsed afterwards. A version with the candidate's message
// indexes takes precedence.
func (t *task) match(c *candidate, accepts func(*Version) bool, otherForm formPolicy) (*Version, error) {
	var similar []*Version
	for version := range t.index.newestFirst(c.subject, IncludeDeleted) {
		if version.Type != c.Type || !accepts(version) || !slices.Contains(c.contracts, version.contract) {
			continue
		}
		if version.Text == c.Text && slices.Equal(version.References, c.References) {
			return version, nil
		}
		similar = append(similar, version)
	}
	if err := t.parseCandidate(c); err != nil {
		return nil, err
	}
	var fallback *Version
	for _, version := range similar {
		if t.equivalent(c, version.Schema) {
			if t.sameIndexes(c, version.Schema) {
				return version, nil
			}
			if fallback == nil && otherForm(version) {
				fallback = version
			}
		}
		if err := t.proceed(); err != nil { // an interrupted comparison is not a mismatch
			return nil, err
		}
	}
	return fallback, nil
}

// sameIndexes reports whether an equivalent schema has the Protobuf message indexes that a parsed candidate would be stored with.
func (t *task) sameIndexes(c *candidate, s *Schema) bool {
	if c.Type != formats.Protobuf {
		return true
	}
	stored := t.Parser.summaryOf(t.Ctx, t.Image, s)
	if c.normalize { // normalized text has no explicit map entries
		return stored.indexed == stored.canonical
	}
	return stored.indexed == c.summary.indexed
}

// equivalent compares a parsed candidate with a stored schema. It needs no permission on the schema's references: only a caller who has
// their complete text gets a match.
func (t *task) equivalent(c *candidate, s *Schema) bool {
	switch {
	case c.Type == formats.Avro && len(c.References) == 0 && len(s.References) > 0: // generated classes have their references inline
		parsed, err := t.Parser.stored(t.Ctx, t.Image, s)
		return err == nil && parsed.Resolved() == c.parsed.Canonical()
	case c.normalize:
		return slices.Equal(c.References, sortedReferences(s.References)) && t.Parser.summaryOf(t.Ctx, t.Image, s).normalized == c.summary.normalized
	}
	return slices.Equal(c.References, s.References) && t.Parser.summaryOf(t.Ctx, t.Image, s).canonical == c.summary.canonical
}

// names reports whether the request's versionProperty, if it has one, is that of a version.
func (r *Request) names(v *Version) bool {
	named := r.Metadata.property(versionProperty)
	return named == "" || named == cmp.Or(v.Metadata.property(versionProperty), strconv.Itoa(int(v.Number)))
}

// LookUp finds a schema among a subject's versions.
func (v View) LookUp(s Subject, r Request, f Filter) (*Version, error) {
	t := &task{View: v}
	defer t.end()
	return v.search(s, func(s Subject) (*Version, error) {
		if v.index.latest(s, f) == nil {
			return nil, subjectNotFound(s)
		}
		c, err := t.newCandidate(s, r)
		if err != nil {
			return nil, err
		}
		version, err := t.match(c, func(version *Version) bool { return f.accepts(version) && r.names(version) }, anyForm)
		if version == nil && err == nil {
			return nil, errSchemaNotFound
		}
		return version, err
	})
}

package state

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/streambus/streambus/registry/internal/formats"
)

// Request is a schema that a client registers, looks up or tests.
type Request struct {
	Content
	// ID and Version are unset unless they are positive.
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
	contracts [][]byte        // that count as equal: as sent, and with inheritance
	parsed    *formats.Schema // nil until parseCandidate
	summary   *summary
}

func (v View) newCandidate(s Subject, r Request) (*candidate, error) {
	c := &candidate{Content: r.Content, subject: s, config: v.settings.effectiveConfig(s)}
	var err error
	if c.Type, err = formats.ParseType(string(c.Type)); err != nil {
		return nil, schemaError(err)
	}
	var previous Content
	if latest := v.index.latest(s, Live); latest != nil {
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
	c.contracts = [][]byte{c.contract()}
	c.normalize = r.Normalize
	if v.settings.effectiveMode(s) != Import { // an import must keep its GUID
		c.normalize = c.normalize || c.config.Normalize != nil && *c.config.Normalize
		c.Metadata = mergeMetadata(c.config.DefaultMetadata, cmp.Or(c.Metadata, previous.Metadata), c.config.OverrideMetadata)
		c.RuleSet = mergeRuleSets(c.config.DefaultRuleSet, cmp.Or(c.RuleSet, previous.RuleSet), c.config.OverrideRuleSet)
		c.contracts = append(c.contracts, c.contract())
	}
	return c, v.pinReferences(c)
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

func (v View) parseCandidate(c *candidate, stored bool) (err error) {
	if c.parsed == nil {
		if c.parsed, err = v.parse(&c.Content, c.subject.Context(), stored); err == nil {
			c.summary = summarize(c.parsed)
		}
	}
	return err
}

// match returns the subject's newest version that equals a candidate, or nil. Identical text is found without parsing, and so regardless
// of limits. Unless there is a match or an error, the candidate is parsed afterwards.
func (v View) match(c *candidate, f Filter) (*Version, error) {
	var similar []*Version
	for version := range v.index.newestFirst(c.subject, f) {
		if version.Type != c.Type || !c.acceptsContract(&version.Content) {
			continue
		}
		if version.Text == c.Text && slices.Equal(version.References, c.References) {
			return version, nil
		}
		similar = append(similar, version)
	}
	if err := v.parseCandidate(c, false); err != nil {
		return nil, err
	}
	for _, version := range similar {
		if equal, err := inSlot(v, func() (bool, error) { return v.equivalent(c, version.Schema), nil }); err != nil {
			return nil, err
		} else if equal {
			return version, nil
		}
	}
	return nil, nil
}

var emptyContract = new(Content).contract()

func (c *candidate) acceptsContract(stored *Content) bool {
	contract := emptyContract
	if stored.Metadata != nil || stored.RuleSet != nil {
		contract = stored.contract()
	}
	return slices.ContainsFunc(c.contracts, func(accepted []byte) bool { return bytes.Equal(accepted, contract) })
}

func (v View) equivalent(c *candidate, s *Schema) bool {
	switch {
	case c.Type == formats.Avro && len(c.References) == 0 && len(s.References) > 0: // generated classes have their references inline
		parsed, err := v.Parser.stored(v.Image, s)
		return err == nil && parsed.Resolved() == c.parsed.Canonical()
	case c.normalize:
		return slices.Equal(c.References, sortedReferences(s.References)) && v.Parser.summaryOf(v.Image, s).normalized == c.summary.normalized
	}
	return slices.Equal(c.References, s.References) && v.Parser.summaryOf(v.Image, s).canonical == c.summary.canonical
}

// LookUp finds a schema among a subject's versions.
func (v View) LookUp(s Subject, r Request, f Filter) (*Version, error) {
	if _, err := v.Version(s, Latest, f); err != nil {
		return nil, err
	}
	c, err := v.newCandidate(s, r)
	if err != nil {
		return nil, err
	}
	version, err := v.match(c, f)
	if version == nil && err == nil {
		return nil, errSchemaNotFound
	}
	return version, err
}

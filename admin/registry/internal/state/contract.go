package state

// Data contracts: the metadata and rules that accompany a schema. The registry stores and inherits them; clients run the rules.

import (
	"cmp"
	"crypto/sha256"
	"io"
	"maps"
	"slices"
)

// Metadata annotates a schema.
type Metadata struct {
	Tags       map[string][]string `json:"tags,omitempty"`
	Properties map[string]string   `json:"properties,omitempty"`
	Sensitive  []string            `json:"sensitive,omitempty"`
}

// RuleSet holds a schema's rules by phase.
type RuleSet struct {
	MigrationRules []Rule `json:"migrationRules,omitempty"`
	DomainRules    []Rule `json:"domainRules,omitempty"`
	EncodingRules  []Rule `json:"encodingRules,omitempty"`
	EnableAt       string `json:"enableAt,omitempty"`
}

// Rule is a condition or a transformation.
type Rule struct {
	Name      string            `json:"name"`
	Doc       string            `json:"doc,omitempty"`
	Kind      string            `json:"kind,omitempty"`
	Mode      string            `json:"mode,omitempty"`
	Type      string            `json:"type,omitempty"`
	Tags      []string          `json:"tags,omitempty"`
	Params    map[string]string `json:"params,omitempty"`
	Expr      string            `json:"expr,omitempty"`
	OnSuccess string            `json:"onSuccess,omitempty"`
	OnFailure string            `json:"onFailure,omitempty"`
	Disabled  bool              `json:"disabled"`
}

func (c *Content) sameContract(other *Content) bool {
	if c.Metadata == other.Metadata && c.RuleSet == other.RuleSet {
		return true
	}
	return c.Metadata.property(versionProperty) == other.Metadata.property(versionProperty) && c.contractDigest() == other.contractDigest()
}

// versionProperty repeats a version's number in its metadata, which gives the version an id of its own.
const versionProperty = "confluent:version"

// contractDigest identifies the metadata and rule set, apart from versionProperty. It is zero if they are empty.
func (c *Content) contractDigest() digest {
	if c.Metadata == nil && c.RuleSet == nil {
		return digest{}
	}
	metadata := mergeMetadata(c.Metadata)
	if metadata.property(versionProperty) != "" {
		delete(metadata.Properties, versionProperty)
		metadata = mergeMetadata(metadata)
	}
	rules := mergeRuleSets(c.RuleSet)
	if metadata == nil && rules == nil {
		return digest{}
	}
	return sha256.Sum256(encode([]any{metadata, rules}))
}

func (m *Metadata) property(name string) string {
	if m == nil {
		return ""
	}
	return m.Properties[name]
}

// mergeMetadata lets later layers override earlier ones. An empty result is nil.
func mergeMetadata(layers ...*Metadata) *Metadata {
	merged := &Metadata{Tags: map[string][]string{}, Properties: map[string]string{}}
	for _, m := range layers {
		if m == nil {
			continue
		}
		for path, tags := range m.Tags {
			merged.Tags[path] = sortedSet(tags)
		}
		maps.Copy(merged.Properties, m.Properties)
		merged.Sensitive = sortedSet(slices.Concat(merged.Sensitive, m.Sensitive))
	}
	if len(merged.Tags)+len(merged.Properties)+len(merged.Sensitive) == 0 {
		return nil
	}
	return merged
}

// mergeRuleSets lets later layers replace rules of the same name. A result without rules is nil.
func mergeRuleSets(layers ...*RuleSet) *RuleSet {
	merged := &RuleSet{}
	for _, s := range layers {
		if s != nil {
			merged.MigrationRules = mergeRules(merged.MigrationRules, s.MigrationRules)
			merged.DomainRules = mergeRules(merged.DomainRules, s.DomainRules)
			merged.EncodingRules = mergeRules(merged.EncodingRules, s.EncodingRules)
			merged.EnableAt = cmp.Or(s.EnableAt, merged.EnableAt)
		}
	}
	if len(merged.rules()) == 0 {
		return nil
	}
	return merged
}

func mergeRules(merged, next []Rule) []Rule {
	replaced := map[string]bool{}
	for _, r := range next {
		replaced[r.Name] = true
	}
	merged = slices.DeleteFunc(merged, func(r Rule) bool { return replaced[r.Name] })
	for _, r := range next {
		r.Kind = cmp.Or(r.Kind, "TRANSFORM")
		r.Mode = cmp.Or(r.Mode, "WRITEREAD")
		r.Tags = sortedSet(r.Tags)
		merged = append(merged, r)
	}
	return merged
}

func (s *RuleSet) rules() []Rule {
	if s == nil {
		return nil
	}
	return slices.Concat(s.MigrationRules, s.DomainRules, s.EncodingRules)
}

// validate rejects rules that clients could not decode, which would make the schema unreadable for them.
func (s *RuleSet) validate() error {
	if s != nil && !slices.Contains([]string{"", "ALL", "CLIENT", "GATEWAY", "SERVER", "NONE"}, s.EnableAt) {
		return InvalidRuleSet.With("Unknown enableAt %q.", s.EnableAt)
	}
	for _, r := range s.rules() {
		if r.Name == "" || !slices.Contains([]string{"", "TRANSFORM", "CONDITION"}, r.Kind) ||
			!slices.Contains([]string{"", "UPGRADE", "DOWNGRADE", "UPDOWN", "WRITE", "READ", "WRITEREAD"}, r.Mode) {
			return InvalidRuleSet.With("Rule %q has no name, an unknown kind or an unknown mode.", r.Name)
		}
	}
	return nil
}

func sortedSet(list []string) []string {
	set := append([]string{}, list...)
	slices.Sort(set)
	return slices.Compact(set)
}

// present marks an optional part in a GUID's input.
const present = "\x01"

func (m *Metadata) hash(h io.Writer) {
	if m == nil {
		return
	}
	writeStrings(h, present)
	for _, path := range slices.Sorted(maps.Keys(m.Tags)) {
		writeStrings(h, path)
		writeStrings(h, sortedSet(m.Tags[path])...)
	}
	writePairs(h, m.Properties)
	writeStrings(h, sortedSet(m.Sensitive)...)
}

func (s *RuleSet) hash(h io.Writer) {
	if s == nil {
		return
	}
	writeStrings(h, present)
	for _, r := range s.rules() {
		writeStrings(h, r.Name, r.Doc, r.Kind, r.Mode, r.Type)
		writeStrings(h, sortedSet(r.Tags)...)
		writePairs(h, r.Params)
		writeStrings(h, r.Expr, r.OnSuccess, r.OnFailure)
		if r.Disabled {
			writeStrings(h, present)
		}
	}
	writeStrings(h, s.EnableAt)
}

func writePairs(h io.Writer, pairs map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(pairs)) {
		writeStrings(h, key, pairs[key])
	}
}

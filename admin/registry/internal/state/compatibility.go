package state

import (
	"cmp"
	"fmt"

	"github.com/streambus/streambus/internal/schema/formats"
)

// ByLevel makes Check use the versions that a registration would.
const ByLevel int32 = 0

// Check returns the reasons why a schema is incompatible with a version of a subject, or none. number may be Latest or ByLevel.
func (v View) Check(s Subject, number int32, r Request) ([]string, error) {
	s, err := v.authorize(Describe, s)
	if err != nil {
		return nil, err
	}
	t := &task{View: v}
	defer t.end()
	c, err := t.newCandidate(s, r)
	if err != nil {
		return nil, err
	}
	if err := t.parseCandidate(c); err != nil {
		return nil, err
	}
	if rejection := t.admit(c); rejection != nil {
		if known, err := t.match(c, Live.accepts, unknownForm); known == nil {
			return nil, cmp.Or(err, rejection)
		}
	}
	if number == ByLevel || number == Latest && v.index.latest(s, Live) == nil {
		return t.incompatibilities(c)
	}
	previous, err := v.index.find(s, number, Live)
	if err != nil {
		return nil, err
	}
	if messages := c.reservedConflicts(previous); len(messages) > 0 || !c.inGroup(previous) {
		return messages, nil
	}
	return t.compare(c, previous)
}

func (c *candidate) inGroup(v *Version) bool {
	return c.config.Group == "" || c.Metadata.property(c.config.Group) == v.Metadata.property(c.config.Group)
}

// incompatibilities compares a parsed candidate with the newest version of its compatibility group, or with all at a transitive level.
func (t *task) incompatibilities(c *candidate) ([]string, error) {
	if messages := c.reservedConflicts(t.index.latest(c.subject, Live)); len(messages) > 0 {
		return messages, nil
	}
	for previous := range t.index.newestFirst(c.subject, Live) {
		if !c.inGroup(previous) {
			continue
		}
		if messages, err := t.compare(c, previous); err != nil || len(messages) > 0 || !c.config.Level.Transitive() {
			return messages, err
		}
	}
	return nil, nil
}

func (t *task) compare(c *candidate, previous *Version) ([]string, error) {
	level, err := formats.ParseLevel(string(c.config.Level))
	if err != nil {
		return nil, InvalidLevel.With("The stored compatibility level is invalid: %v", err)
	}
	if level == formats.None {
		return nil, nil
	}
	parsed, err := t.parseStored(previous.Schema)
	if err != nil {
		return nil, err
	}
	o := formats.CheckOptions{Level: level, Lenient: c.config.Policy == lenientPolicy, Limits: t.Parser.limits.Schema}
	messages, err := formats.Check(c.parsed, parsed, o)
	if len(messages) > 0 {
		messages = append(messages, fmt.Sprintf("{oldSchemaVersion: %d}", previous.Number), fmt.Sprintf("{compatibility: '%s'}", level))
	}
	return messages, schemaError(err)
}

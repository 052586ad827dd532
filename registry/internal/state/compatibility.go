package state

import (
	"fmt"

	"github.com/streambus/streambus/registry/internal/formats"
)

// ByLevel makes Check use the versions that a registration would.
const ByLevel int32 = 0

// Check returns the reasons why a schema is incompatible with a version of a subject, or none. number may be Latest or ByLevel.
func (v View) Check(s Subject, number int32, r Request) ([]string, error) {
	if err := v.Access.Require(Describe, s); err != nil {
		return nil, err
	}
	c, err := v.newCandidate(s, r)
	if err != nil {
		return nil, err
	}
	if err := v.parseCandidate(c, false); err != nil {
		return nil, err
	}
	if number == ByLevel || number == Latest && v.index.latest(s, Live) == nil {
		return v.incompatibilities(c)
	}
	previous, err := v.index.find(s, number, Live)
	if err != nil || !c.inGroup(previous) {
		return nil, err
	}
	return v.compare(c, previous)
}

func (c *candidate) inGroup(v *Version) bool {
	return c.config.Group == "" || c.Metadata.property(c.config.Group) == v.Metadata.property(c.config.Group)
}

// incompatibilities compares a parsed candidate with the newest version of its compatibility group, or with all at a transitive level.
func (v View) incompatibilities(c *candidate) ([]string, error) {
	for previous := range v.index.newestFirst(c.subject, Live) {
		if !c.inGroup(previous) {
			continue
		}
		if messages, err := v.compare(c, previous); err != nil || len(messages) > 0 || !c.config.Level.Transitive() {
			return messages, err
		}
	}
	return nil, nil
}

func (v View) compare(c *candidate, previous *Version) ([]string, error) {
	level, err := formats.ParseLevel(string(c.config.Level))
	if err != nil {
		return nil, InvalidLevel.With("The stored compatibility level is invalid: %v", err)
	}
	if level == formats.None {
		return nil, nil
	}
	return inSlot(v, func() ([]string, error) {
		parsed, err := v.Parser.stored(v.Image, previous.Schema)
		if err != nil {
			return nil, err
		}
		o := formats.CheckOptions{Level: level, Lenient: c.config.Policy == lenientPolicy, Limits: v.Parser.limits.Schema}
		messages, err := formats.Check(c.parsed, parsed, o)
		if len(messages) > 0 {
			messages = append(messages, fmt.Sprintf("{oldSchemaVersion: %d}", previous.Number), fmt.Sprintf("{compatibility: '%s'}", level))
		}
		return messages, schemaError(err)
	})
}

package config

import (
	"errors"
	"maps"
	"slices"
)

// WithoutRejected returns next without the unchanged values that check already rejects among the stored ones, and their names. Another
// release may have stored them. They must not block other changes of the resource, so a caller validates only the result, but stores next.
// check names the rejected property with an *Error.
func WithoutRejected(stored, next map[string]string, check func(map[string]string) error) (rest map[string]string, rejected []string) {
	rest = maps.Clone(next)
	accepted := maps.Clone(stored)
	for len(accepted) > 0 {
		e, ok := errors.AsType[*Error](check(accepted))
		if !ok {
			break
		}
		old, isStored := accepted[e.Key]
		if !isStored {
			break
		}
		delete(accepted, e.Key)
		if value, kept := next[e.Key]; kept && value == old {
			delete(rest, e.Key)
			rejected = append(rejected, e.Key)
		}
	}
	return rest, rejected
}

// StoredTopic is Topic for the configs in the metadata. It ignores the names and values that this release does not know.
func (c *Config) StoredTopic(stored map[string]string) (TopicConfig, error) {
	known := maps.Clone(stored)
	maps.DeleteFunc(known, func(name, text string) bool { return ValidateTopic(name, text) != nil })
	return c.Topic(known)
}

// describeUnknown describes the stored properties that this release does not know, so that they can be found and removed. As in Kafka,
// they count as sensitive. If names is not empty, it selects among them.
func describeUnknown(scope Scope, set map[string]string, own Source, names ...string) (out []Described) {
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if _, known := lookup(scope, name); !known && (len(names) == 0 || slices.Contains(names, name)) {
			out = append(out, Described{Name: name, Source: own, Sensitive: true, Synonyms: []Synonym{{Name: name, Source: own}}})
		}
	}
	return out
}

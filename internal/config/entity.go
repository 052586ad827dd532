package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// CheckGroup returns an error if a group can't have these properties. set is everything that would then be set on the group. The
// bounds are properties of this broker, the texts Kafka's.
func (c *Config) CheckGroup(set map[string]string) error {
	values, err := parseEntity(GroupScope, set, "Unknown group config name: ")
	if err != nil {
		return err
	}
	for _, b := range groupBounds {
		if v, ok := values[b.name]; ok {
			if reason := c.outOfBounds(v.(int64), b.least, b.most); reason != "" {
				return &Error{Key: b.name, Text: b.name + " must be " + reason}
			}
		}
	}
	if err := c.checkGroupNames(values, set); err != nil {
		return err
	}
	for _, kind := range []string{"consumer", "share", "streams"} {
		session, beat := kind+".session.timeout.ms", kind+".heartbeat.interval.ms"
		if c.groupValue(values, session) <= c.groupValue(values, beat) {
			return &Error{Key: session, Text: session + " must be greater than " + beat}
		}
	}
	return checkRedeliveryBackoff(values)
}

// outOfBounds returns the range that n is not in, as the end of a sentence. Either bound may be missing.
func (c *Config) outOfBounds(n int64, least, most string) string {
	switch {
	case least == "" && n > c.Int64(most):
		return fmt.Sprintf("less than or equal to %d", c.Int64(most))
	case most == "" && n < c.Int64(least):
		return fmt.Sprintf("greater than or equal to %d", c.Int64(least))
	case least != "" && most != "" && (n < c.Int64(least) || n > c.Int64(most)):
		return fmt.Sprintf("in the range %d to %d inclusive.", c.Int64(least), c.Int64(most))
	}
	return ""
}

// checkGroupNames checks the names of topics, assignors and tags that a group is given.
func (c *Config) checkGroupNames(values map[string]any, set map[string]string) error {
	const letters, assignor, tags = "errors.deadletterqueue.topic.name", "streams.assignor.name", "streams.rack.aware.assignment.tags"
	if topic, _ := values[letters].(string); strings.HasPrefix(topic, "__") {
		return &Error{Key: letters, Text: letters + ": DLQ topic name must not start with '__'"}
	}
	var registered []string
	for _, name := range c.List("group.streams.assignors") {
		registered = append(registered, streamsAssignors[name])
	}
	if name, ok := values[assignor].(string); ok && !slices.Contains(registered, name) {
		return &Error{Key: assignor, Text: fmt.Sprintf("%s '%s' is not a registered task assignor. Registered assignors are: [%s].",
			assignor, name, strings.Join(registered, ", "))}
	}
	if distinct, ok := values[tags].([]string); ok && len(distinct) < len(splitList(strings.TrimSpace(set[tags]))) {
		return &Error{Key: tags, Text: tags + " must not contain duplicate tag keys."}
	}
	return nil
}

// groupValue returns the value that a group would have: its own, else the broker's.
func (c *Config) groupValue(values map[string]any, name string) int64 {
	if v, ok := values[name]; ok {
		return v.(int64)
	}
	return c.Int64("group." + name)
}

// GroupInt returns the number that a group has for one of its properties: what is set on it, within the broker's bounds, else the broker's own value.
func GroupInt(c *Config, set map[string]string, name string) int64 {
	k, _ := lookup(GroupScope, name)
	text, ok := set[name]
	if !ok {
		return c.Int64("group." + name)
	}
	parsed, err := k.checkSet(text)
	n, isInt := parsed.(int64)
	if err != nil || !isInt {
		return c.Int64("group." + name)
	}
	for _, b := range groupBounds {
		if b.name != name {
			continue
		}
		if b.least != "" {
			n = max(n, c.Int64(b.least))
		}
		if b.most != "" {
			n = min(n, c.Int64(b.most))
		}
	}
	return n
}

const lagObjectiveKey = "lag.objective.ms"

// LagObjective returns how long a record may wait for a group with these properties, and whether they set it. It is negative if it is disabled.
func (c *Config) LagObjective(set map[string]string) (objective time.Duration, own bool) {
	_, own = set[lagObjectiveKey]
	return duration(GroupInt(c, set, lagObjectiveKey), time.Millisecond), own
}

// GroupList returns the list that a group has for one of its properties: what is set on it, else the broker's own value.
func GroupList(c *Config, set map[string]string, name string) []string {
	k, _ := lookup(GroupScope, name)
	if text, ok := set[name]; ok {
		if parsed, err := k.checkSet(text); err == nil {
			return parsed.([]string)
		}
	}
	return c.List("group." + name)
}

// GroupText returns the text that a group has for one of its properties: what is set on it, else the default.
func GroupText(set map[string]string, name string) string {
	if _, ok := set[name]; ok {
		return Canonical(set, name)
	}
	k, _ := lookup(GroupScope, name)
	return k.Default
}

// ParseReset reads share.auto.offset.reset: a group begins at the first record, or at the first that is not older than ago, or if that is 0 at the next one.
func ParseReset(text string) (earliest bool, ago time.Duration) {
	parts := isoParts.FindStringSubmatch(strings.ToLower(text))
	if parts == nil {
		return text == "earliest", 0
	}
	for i, unit := range []time.Duration{24 * time.Hour, time.Hour, time.Minute, time.Second} {
		n, _ := strconv.ParseFloat(strings.Replace(parts[i+1], ",", ".", 1), 64)
		ago += time.Duration(n * float64(unit))
	}
	return false, ago
}

var isoParts = regexp.MustCompile(`^by_duration:p(?:(\d+)d)?(?:t(?:(\d+)h)?(?:(\d+)m)?(?:(\d+(?:[.,]\d+)?)s)?)?$`)

func parseEntity(scope Scope, set map[string]string, unknown string) (map[string]any, error) {
	values := map[string]any{}
	for _, name := range slices.Sorted(maps.Keys(set)) {
		if _, ok := lookup(scope, name); !ok {
			return nil, &Error{Key: name, Unknown: true, Text: withHint(unknown+name, NameHint(scope, name))}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(set)) {
		k, _ := lookup(scope, name)
		parsed, err := k.checkSet(set[name])
		if err != nil {
			return nil, err
		}
		values[name] = parsed
	}
	return values, nil
}

// offsetReset allows what share.auto.offset.reset takes.
type offsetReset struct{}

var isoDuration = regexp.MustCompile(`^by_duration:[pP](\d+[dD])?([tT](\d+[hH])?(\d+[mM])?(\d+([.,]\d{1,9})?[sS])?)?$`)

func (v offsetReset) Check(p any) string {
	s := p.(string)
	low := strings.ToLower(s)
	good := s == "earliest" || s == "latest" || isoDuration.MatchString(low) && !strings.HasSuffix(low, "p") && !strings.HasSuffix(low, "t")
	if good {
		return ""
	}
	return "Invalid value `" + s + "` for configuration share.auto.offset.reset. The value must be either 'earliest', 'latest' " +
		"or of the format 'by_duration:<PnDTnHnMn.nS>'."
}

func (offsetReset) String() string { return "latest, earliest, by_duration:PnDTnHnMn.nS" }

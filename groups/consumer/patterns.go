package consumer

import (
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"time"

	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/kafkaproto"
)

// Members may subscribe to all topics whose whole names match a regular expression, in RE2's syntax, which is Go's. Going through all topics of a
// large cluster takes long. So it is done in steps; and when topics are created, only those are looked at.
const (
	// matchesPerStep is how often a name is compared with an expression in one step. Each takes 0.1 to 2 µs.
	matchesPerStep = 5_000
	// leastRefresh is the pause before new topics are looked at, so that many new ones make few rebalances. Kafka has the same.
	leastRefresh = 10 * time.Second
)

// pattern is a regular expression that members are subscribed to.
type pattern struct {
	members int
	matches *matches // nil: the topics were not looked at yet

	compiled  *regexp.Regexp
	seen      int64     // version of the topics that were looked at
	seenAt    time.Time // when
	seenAllAt time.Time // when all topics were looked at, not only new ones
}

// search is the search for the topics of some expressions, which may take several steps.
type search struct {
	patterns []string
	found    [][]string // by pattern
	next     func() (string, bool)
	version  int64
	allowed  func(topic string) bool
	at       time.Time // when it goes on
}

// pattern returns what is known of an expression, and notes it if it is new.
func (g *membership) pattern(text string) *pattern {
	p := g.patterns[text]
	if p == nil {
		p = &pattern{}
		g.patterns[text] = p
	}
	return p
}

// dropUnused forgets an expression that nobody is subscribed to, and of which the log has no record.
func (g *membership) dropUnused(text string) {
	if p := g.patterns[text]; p != nil && p.members <= 0 && p.matches == nil {
		delete(g.patterns, text)
	}
}

func (g *membership) setMatches(text string, x *matches, exists bool) {
	if !exists && g.patterns[text] == nil {
		return
	}
	p := g.pattern(text)
	if p.matches != nil {
		g.subscribers.Add(p.matches.topics, -1)
		p.matches = nil
	}
	if !exists {
		g.dropUnused(text)
		return
	}
	p.matches, p.seen, p.seenAt = x, x.version, time.UnixMilli(x.at)
	if p.seenAllAt.IsZero() {
		p.seenAllAt = p.seenAt
	}
	g.subscribers.Add(x.topics, 1)
}

// compile returns the expression for whole names, or the error for the client.
func compile(text string) (*regexp.Regexp, error) {
	if _, err := regexp.Compile(text); err != nil {
		reason := err.Error()
		if e, ok := err.(*syntax.Error); ok {
			reason = e.Code.String()
		}
		return nil, kafkaproto.ErrInvalidRegularExpression.With("SubscribedTopicRegex `%s` is not a valid regular expression: %s.", text, reason)
	}
	return regexp.Compile(`\A(?:` + text + `)\z`)
}

// refreshPatterns looks for topics that match members' expressions: for new expressions at once, for others when there are new topics or
// group.consumer.regex.refresh.interval.ms is over. allowed tells whether the member that asks may see a topic. It returns true if members are now
// subscribed to other topics.
func (g *Group) refreshPatterns(s *machine.Step, allowed func(string) bool) (changed bool) {
	if g.search != nil || len(g.patterns) == 0 {
		return false
	}
	version := g.cluster.Topics.Version()
	var all []string
	for _, text := range slices.Sorted(maps.Keys(g.patterns)) {
		p := g.patterns[text]
		switch {
		case p.members <= 0:
		case p.matches == nil, p.seen > version, s.Now.Sub(p.seenAllAt) > g.cluster.RegexRefresh:
			all = append(all, text)
		case p.seen < version && s.Now.Sub(p.seenAt) > leastRefresh:
			if names, ok := g.cluster.Topics.CreatedSince(p.seen); ok {
				changed = g.addNewTopics(s, text, names, allowed) || changed
			} else {
				all = append(all, text)
			}
		}
	}
	if len(all) > 0 {
		g.search = &search{patterns: all, found: make([][]string, len(all)), next: g.cluster.Topics.Names(), version: version, allowed: allowed}
		changed = g.goOnSearching(s) || changed
	}
	return changed
}

// goOnSearching is one step of a search. The last one writes what was found.
func (g *Group) goOnSearching(s *machine.Step) (changed bool) {
	x := g.search
	for range max(matchesPerStep/len(x.patterns), 1) {
		name, ok := x.next()
		if !ok {
			g.search = nil
			for i, text := range x.patterns {
				if p := g.patterns[text]; p != nil && p.members > 0 {
					changed = g.writeMatches(s, text, x.found[i], x.version) || changed
					p.seenAllAt = s.Now
				}
			}
			return changed
		}
		for i, text := range x.patterns {
			if g.matches(text, name) && (x.allowed == nil || x.allowed(name)) {
				x.found[i] = append(x.found[i], name)
			}
		}
	}
	x.at = s.Now
	s.Timer(searchTimer+g.id, x.at)
	return false
}

// matches tells whether a topic's name matches an expression that members are subscribed to.
func (g *membership) matches(text, name string) bool {
	p := g.patterns[text]
	if p == nil {
		return false
	}
	if p.compiled == nil {
		re, err := compile(text)
		if err != nil {
			re = matchesNothing // members' expressions were checked; this one was written by another program
		}
		p.compiled = re
	}
	return p.compiled.MatchString(name)
}

var matchesNothing = regexp.MustCompile(`[^\x00-\x{10FFFF}]`)

// addNewTopics looks at new topics only. Those that matched before stay, if they still exist.
func (g *Group) addNewTopics(s *machine.Step, text string, names []string, allowed func(string) bool) (changed bool) {
	var found []string
	for _, name := range slices.Concat(g.patterns[text].matches.topics, names) {
		_, exists := g.cluster.Topics.Topic(name)
		known := g.isMatch(text, name)
		if exists && (known || g.matches(text, name) && (allowed == nil || allowed(name))) {
			found = append(found, name)
		}
	}
	slices.Sort(found)
	return g.writeMatches(s, text, slices.Compact(found), g.cluster.Topics.Version())
}

// isMatch tells whether a topic was found for an expression.
func (g *membership) isMatch(text, name string) bool {
	p := g.patterns[text]
	if p == nil || p.matches == nil {
		return false
	}
	_, ok := slices.BinarySearch(p.matches.topics, name)
	return ok
}

// writeMatches writes the topics of an expression, unless the log has the same.
func (g *Group) writeMatches(s *machine.Step, text string, names []string, version int64) (changed bool) {
	p := g.patterns[text]
	if changed = p.matches == nil || !slices.Equal(p.matches.topics, names); changed {
		x := matches{topics: names, version: version, at: s.Now.UnixMilli()}
		s.Record(machine.Record{Key: format.Key(patternKey, g.id, text), Value: format.Value(x.fields)})
		g.setMatches(text, &x, true)
	}
	p.seen, p.seenAt = version, s.Now
	return changed
}

// deleteMatches writes that the topics of an expression are not needed any more.
func (g *Group) deleteMatches(s *machine.Step, text string) {
	if p := g.patterns[text]; p != nil && p.matches != nil {
		s.Record(g.log.Tombstone(patternKey, text))
		g.setMatches(text, nil, false)
	}
}

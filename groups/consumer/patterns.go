package consumer

import (
	"regexp/syntax"
	"slices"
	"time"

	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/regex"
	"github.com/streambus/streambus/kafkaproto"
)

// Members may subscribe to all topics whose whole names match a regular expression, in RE2's syntax, which is Go's. Going through all topics of a
// large cluster takes long. So it is done in steps; and when topics are created, only those are looked at.
const (
	// matchesPerStep is how often a name is compared with an expression in one step. Each takes 0.1 to 2 µs.
	matchesPerStep = 5_000
	// costPerStep ends a step earlier if the expression is large; see regex.Pattern.Cost.
	costPerStep = 10_000_000
	// leastRefresh is the pause before new topics are looked at, so that many new ones make few rebalances. Kafka has the same.
	leastRefresh = 10 * time.Second
)

// pattern is a regular expression that members are subscribed to.
type pattern struct {
	members int
	matches *matches // nil: the topics were not looked at yet

	seen      int64     // version of the topics that were looked at
	seenAt    time.Time // when
	seenAllAt time.Time // when all topics were looked at, not only new ones
}

// search is the search for the topics of an expression, which may take several steps.
type search struct {
	pattern  string
	compiled regex.Pattern // much larger than the text, so it is kept only during a search
	found    []string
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
func compile(text string) (regex.Pattern, error) {
	p, err := regex.Names.CompileWhole(text)
	if err != nil {
		reason := err.Error()
		if e, ok := err.(*syntax.Error); ok {
			reason = e.Code.String()
		}
		return p, kafkaproto.ErrInvalidRegularExpression.With("SubscribedTopicRegex `%.1000s` is not a valid regular expression: %s.", text, reason)
	}
	return p, nil
}

// refreshDue tells whether the topics of an expression must be looked up: all of them for a new expression and after
// group.consumer.regex.refresh.interval.ms, otherwise those that have changed. A clock that was set back does not postpone it.
func (g *Group) refreshDue(now time.Time, text string) (due, full bool) {
	p := g.patterns[text]
	if p == nil || g.search != nil {
		return false, false
	}
	version := g.cluster.Topics.Version()
	full = p.matches == nil || p.seen > version || now.Sub(p.seenAllAt).Abs() > g.cluster.RegexRefresh
	return full || p.seen < version && now.Sub(p.seenAt).Abs() > leastRefresh, full
}

// refreshPattern looks up the topics of a member's expression if that is due, and returns true if they have changed. allowed tells whether the
// member may describe a topic. Only a subscriber's heartbeat refreshes an expression, because other members may have other ACLs.
func (g *Group) refreshPattern(s *machine.Step, text string, allowed func(string) bool) (changed bool) {
	due, full := g.refreshDue(s.Now, text)
	if !due {
		return false
	}
	x := &search{pattern: text, version: g.cluster.Topics.Version(), allowed: allowed}
	x.compiled, _ = compile(text) // see matches
	if names, ok := g.cluster.Topics.CreatedSince(g.patterns[text].seen); ok && !full && x.fitsStep(names) {
		return g.addNewTopics(s, x, names)
	}
	x.next = g.cluster.Topics.Names()
	g.search = x
	return g.goOnSearching(s)
}

// goOnSearching is one step of a search. The last one writes what was found.
func (g *Group) goOnSearching(s *machine.Step) (changed bool) {
	x := g.search
	for n, cost := 0, 0; n < matchesPerStep && cost < costPerStep; n++ {
		name, ok := x.next()
		if !ok {
			g.search = nil
			if p := g.patterns[x.pattern]; p != nil && p.members > 0 {
				changed = g.writeMatches(s, x.pattern, x.found, x.version)
				p.seenAllAt = s.Now
			}
			return changed
		}
		cost += x.compiled.Cost(name)
		if g.matches(x, name) {
			x.found = append(x.found, name)
		}
	}
	x.at = s.Now
	s.Timer(searchTimer+g.id, x.at)
	return false
}

// matches reports whether a search selects a topic. A stored expression that this release cannot compile keeps the topics that it has.
func (g *membership) matches(x *search, name string) bool {
	if x.compiled.Regexp == nil {
		return g.isMatch(x.pattern, name)
	}
	return x.compiled.MatchString(name) && (x.allowed == nil || x.allowed(name))
}

// fitsStep reports whether one step may match all the names.
func (x *search) fitsStep(names []string) bool {
	cost := 0
	for _, name := range names {
		cost += x.compiled.Cost(name)
	}
	return cost <= costPerStep
}

// addNewTopics looks at new topics only. Those that matched before stay, if they still exist.
func (g *Group) addNewTopics(s *machine.Step, x *search, names []string) (changed bool) {
	text := x.pattern
	var found []string
	for _, name := range slices.Concat(g.patterns[text].matches.topics, names) {
		_, exists := g.cluster.Topics.Topic(name)
		known := g.isMatch(text, name)
		if exists && (known || g.matches(x, name)) {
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

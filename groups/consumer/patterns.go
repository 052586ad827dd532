package consumer

import (
	"regexp/syntax"
	"slices"
	"time"

	"github.com/streambus/streambus/groups/format"
	"github.com/streambus/streambus/internal/machine"
	"github.com/streambus/streambus/internal/text/regex"
	"github.com/streambus/streambus/kafkaproto"
)

// Members may subscribe to all topics whose full names match a regular expression, in RE2 syntax, which is also Go's.
// Matching all topics of a large cluster takes too long for one step, so a search is spread over several. After topics
// are created, only the new ones are matched.
const (
	// matchesPerStep limits the topic names that one step matches. Each takes 0.1 to 2 µs.
	matchesPerStep = 5_000
	// costPerStep ends a step earlier if the expression is large; see regex.Pattern.Cost.
	costPerStep = 10_000_000
	// minRefreshInterval is the minimum time between two refreshes for new topics, so that a burst of creations causes
	// few rebalances. Kafka uses the same value.
	minRefreshInterval = 10 * time.Second
)

// pattern is the state of a subscribed regular expression.
type pattern struct {
	members int
	matches *matches // nil until the expression is resolved

	refreshedVersion int64     // version of the topic metadata at the last refresh
	refreshedAt      time.Time // time of the last refresh
	fullRefreshAt    time.Time // time of the last refresh that matched all topics, not only new ones
}

// search is the resolution of a regular expression to topics, which may take several steps.
type search struct {
	pattern  string
	compiled regex.Pattern // much larger than the text, so it is kept only during a search
	found    []string
	next     func() (string, bool)
	version  int64
	allowed  func(topic string) bool
	at       time.Time // when the next step is due
}

// pattern returns the state of an expression, and creates it if necessary.
func (g *membership) pattern(text string) *pattern {
	p := g.patterns[text]
	if p == nil {
		p = &pattern{}
		g.patterns[text] = p
	}
	return p
}

// dropUnused removes an expression that has neither subscribers nor a record in the log.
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
	p.matches, p.refreshedVersion, p.refreshedAt = x, x.version, time.UnixMilli(x.at)
	if p.fullRefreshAt.IsZero() {
		p.fullRefreshAt = p.refreshedAt
	}
	g.subscribers.Add(x.topics, 1)
}

// compile compiles an expression that must match a full topic name. The error is suitable for the client.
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

// refreshDue reports whether an expression must be resolved. full is set if all topics must be matched, as for a new
// expression and after group.consumer.regex.refresh.interval.ms; otherwise the new topics suffice. A clock that was set
// back does not postpone the refresh.
func (g *Group) refreshDue(now time.Time, text string) (due, full bool) {
	p := g.patterns[text]
	if p == nil || g.search != nil {
		return false, false
	}
	version := g.cluster.Topics.Version()
	full = p.matches == nil || p.refreshedVersion > version || now.Sub(p.fullRefreshAt).Abs() > g.cluster.RegexRefresh
	return full || p.refreshedVersion < version && now.Sub(p.refreshedAt).Abs() > minRefreshInterval, full
}

// refreshPattern resolves a member's expression if a refresh is due, and reports whether its topics have changed.
// allowed reports whether the member may describe a topic. Only a subscriber's heartbeat refreshes an expression,
// because other members may have different ACLs.
func (g *Group) refreshPattern(s *machine.Step, text string, allowed func(string) bool) (changed bool) {
	due, full := g.refreshDue(s.Now, text)
	if !due {
		return false
	}
	x := &search{pattern: text, version: g.cluster.Topics.Version(), allowed: allowed}
	x.compiled, _ = compile(text) // membership.matches handles a failure
	if names, ok := g.cluster.Topics.CreatedSince(g.patterns[text].refreshedVersion); ok && !full && x.fitsStep(names) {
		return g.addNewTopics(s, x, names)
	}
	x.next = g.cluster.Topics.Names()
	g.search = x
	return g.continueSearch(s)
}

// continueSearch runs one step of the search. The last step writes the result, and reports whether it has changed.
func (g *Group) continueSearch(s *machine.Step) (changed bool) {
	x := g.search
	for n, cost := 0, 0; n < matchesPerStep && cost < costPerStep; n++ {
		name, ok := x.next()
		if !ok {
			g.search = nil
			if p := g.patterns[x.pattern]; p != nil && p.members > 0 {
				changed = g.writeMatches(s, x.pattern, x.found, x.version)
				p.fullRefreshAt = s.Now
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

// addNewTopics matches only the given new topics. Previous matches are kept if their topics still exist.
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

// isMatch reports whether a topic is among the resolved topics of an expression.
func (g *membership) isMatch(text, name string) bool {
	p := g.patterns[text]
	if p == nil || p.matches == nil {
		return false
	}
	_, ok := slices.BinarySearch(p.matches.topics, name)
	return ok
}

// writeMatches writes the resolved topics of an expression if they have changed, and reports whether they have.
func (g *Group) writeMatches(s *machine.Step, text string, names []string, version int64) (changed bool) {
	p := g.patterns[text]
	if changed = p.matches == nil || !slices.Equal(p.matches.topics, names); changed {
		x := matches{topics: names, version: version, at: s.Now.UnixMilli()}
		s.Record(machine.Record{Key: format.Key(patternKey, g.id, text), Value: format.Value(x.fields)})
		g.setMatches(text, &x, true)
	}
	p.refreshedVersion, p.refreshedAt = version, s.Now
	return changed
}

// deleteMatches writes the tombstone of an expression's resolved topics.
func (g *Group) deleteMatches(s *machine.Step, text string) {
	if p := g.patterns[text]; p != nil && p.matches != nil {
		s.Record(g.log.Tombstone(patternKey, text))
		g.setMatches(text, nil, false)
	}
}

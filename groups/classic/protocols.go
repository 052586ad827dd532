package classic

import (
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kbin"
)

// countProtocols adds n to the supported count of each of the member's protocols.
func (g *membership) countProtocols(mb *member, n int) {
	for i, p := range mb.protocols {
		if slices.ContainsFunc(mb.protocols[:i], func(q Protocol) bool { return q.Name == p.Name }) {
			continue // count a duplicate only once
		}
		if g.supported[p.Name] += n; g.supported[p.Name] == 0 {
			delete(g.supported, p.Name)
		}
	}
}

// supports reports whether a joining member is compatible with the group: it has the same protocol type, and at least
// one protocol that all members support.
func (g *membership) supports(protocolType string, ps []Protocol) bool {
	if g.state == empty {
		return protocolType != "" && len(ps) > 0
	}
	if protocolType != g.protocolType {
		return false
	}
	return slices.ContainsFunc(ps, func(p Protocol) bool { return g.supported[p.Name] == len(g.members) })
}

// chooseProtocol selects the protocol by vote. Each member votes for the first of its protocols that all members
// support. In a tie, the protocol that was voted for first wins. The group must have members. Kafka:
// ClassicGroup.selectProtocol.
func (g *membership) chooseProtocol() string {
	votes := make(map[string]int, len(g.supported))
	var winner string
	var candidates []string
	for _, mb := range g.order {
		for _, p := range mb.protocols {
			if g.supported[p.Name] == len(g.members) {
				if votes[p.Name]++; votes[p.Name] == 1 {
					candidates = append(candidates, p.Name)
				}
				break
			}
		}
	}
	for i, name := range candidates {
		if i == 0 || votes[name] > votes[winner] {
			winner = name
		}
	}
	return winner
}

// readSubscriptions decodes the subscribed topics from the members' metadata, if they are consumers. If any
// subscription is malformed, every topic counts as subscribed.
func (g *membership) readSubscriptions() {
	g.subscribed, g.subscriptionsKnown = nil, false
	if !g.isConsumer() {
		return
	}
	if len(g.members) == 0 {
		g.subscriptionsKnown = true
		return
	}
	if g.protocol == nil {
		return
	}
	topics := map[string]struct{}{}
	for _, mb := range g.order {
		if !addSubscription(topics, mb.metadata(g.protocol)) {
			return
		}
	}
	g.subscribed, g.subscriptionsKnown = topics, true
}

// Subscribes reports whether a member is, or may be, subscribed to the topic.
func (g *membership) Subscribes(topic string) bool {
	if !g.subscriptionsKnown {
		return g.isConsumer()
	}
	_, ok := g.subscribed[topic]
	return ok
}

// addSubscription adds the topics in a consumer's metadata to topics. It returns false if the metadata is malformed.
// All versions start with the same fields: version, topics and user data.
func addSubscription(topics map[string]struct{}, metadata []byte) bool {
	b := kbin.Reader{Src: metadata}
	b.Int16()
	for n := b.ArrayLen(); n > 0; n-- {
		topic := b.UnsafeString()
		if !b.Ok() {
			return false
		}
		if _, ok := topics[topic]; !ok {
			topics[strings.Clone(topic)] = struct{}{}
		}
	}
	b.NullableBytes()
	return b.Ok()
}

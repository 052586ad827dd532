package lag

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/extension/keyqueues"
)

// lookAheads has the places in a sample for the state of one partition's look-ahead, by the name of the ordered group.
type lookAheads map[string]*keyqueues.State

// planLookAheads adds an ordered group to the queries of a topic. The states stay unknown unless the leaders respond.
func planLookAheads(g *Group, t *Topic, ofTopic []query) {
	if !g.ordered {
		return
	}
	t.lookAheads = slices.Repeat([]keyqueues.State{keyqueues.Unknown}, len(ofTopic))
	for i := range t.Partitions {
		id := t.Partitions[i].ID
		if ofTopic[id].lookAheads == nil {
			ofTopic[id].lookAheads = lookAheads{}
		}
		ofTopic[id].lookAheads[g.Name] = &t.lookAheads[id]
	}
}

func (l lookAheads) request(tags *kmsg.Tags) {
	if len(l) > 0 {
		keyqueues.Set(tags, keyqueues.Request{Groups: slices.Sorted(maps.Keys(l))})
	}
}

func (l lookAheads) apply(tags *kmsg.Tags) {
	if len(l) == 0 {
		return
	}
	for group, a := range keyqueues.ResponseIn(tags).Groups {
		if state := l[group]; state != nil {
			*state = a.State
		}
	}
}

// lookAhead is empty for a group that is not ordered.
func (e entry) lookAhead() keyqueues.State {
	if e.topic.lookAheads == nil {
		return ""
	}
	return e.topic.lookAheads[e.ID]
}

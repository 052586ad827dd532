package partition

// Topics in which a crash may have lost acknowledged records
//
// A broker that registers after a crash must list the topics in which it acknowledged records before they were durable.
// Otherwise the controller could elect its shortened log over a complete one. The current configuration is not
// sufficient: an operator may react to a power failure by setting log.flush.policy=always, or by removing flush.policy,
// before the broker starts again.
//
// So each directory has a note of the topics that have had a relaxed flush policy at any time since the broker's last
// start. The note is stored before such a policy takes effect. The first Apply replaces it, because the preceding
// registration has reported it.
//
// Here "adaptive" counts as "always". It has an election rule of its own (controller/protectors.go).

import (
	"slices"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

const (
	// noteUnflushed is a comma-separated list of topic ids, or allUnflushed.
	noteUnflushed = "streambus.unflushed.topics"
	allUnflushed  = "*"
)

// Flushes reports whether a node syncs all records before it acknowledges them, so that it loses none in a crash. That
// is the case if the broker's flush policy is "always", and no topic with a replica on the node overrides it.
func Flushes(broker *config.Config, image *controller.Image, node int32) bool {
	topics, ok := UnflushedTopics(broker, image, node)
	return ok && len(topics) == 0
}

// UnflushedTopics returns the topics of a node's replicas whose own configs let them lose acknowledged records in a crash. ok is false if
// the broker's flush policy allows that for any topic.
func UnflushedTopics(broker *config.Config, image *controller.Image, node int32) (topics []kafkaproto.TopicID, ok bool) {
	if !durable(FlushPolicy(broker)) {
		return nil, false
	}
	for t := range image.Topics() {
		if isUnflushed(broker, image, node, t) {
			topics = append(topics, t.ID)
		}
	}
	return topics, true
}

// UnflushedBeforeCrash is UnflushedTopics for the registration after a crash. It adds the topics that the previous
// process has noted in the directories. Elements of dirs may be nil.
func UnflushedBeforeCrash(broker *config.Config, image *controller.Image, node int32, dirs ...*log.Directory) (topics []kafkaproto.TopicID, ok bool) {
	if topics, ok = UnflushedTopics(broker, image, node); !ok {
		return nil, false
	}
	for _, d := range dirs {
		if d == nil {
			continue
		}
		noted, ok := notedUnflushed(d)
		if !ok {
			return nil, false
		}
		topics = append(topics, noted...)
	}
	return existingTopics(image, topics), true
}

// isUnflushed reports whether a topic with a replica on the node relaxes the broker's policy "always".
func isUnflushed(broker *config.Config, image *controller.Image, node int32, t *controller.Topic) bool {
	overrides := image.Config(controller.TopicConfig, t.Name)
	if overrides["flush.policy"] == "" || !slices.ContainsFunc(t.Partitions, func(p *controller.Partition) bool { return hasReplica(p, node) }) {
		return false
	}
	settings, err := newTopicSettings(t.Name, broker, overrides)
	return err != nil || !settings.rules.Durable
}

// notedUnflushed returns the topics in a directory's note. ok is false if the note means all topics, which is the case
// for any value other than a list of IDs.
func notedUnflushed(d *log.Directory) (topics []kafkaproto.TopicID, ok bool) {
	for text := range strings.FieldsFuncSeq(d.Note(noteUnflushed), func(r rune) bool { return r == ',' }) {
		id, err := kafkaproto.ParseTopicID(text)
		if err != nil {
			return nil, false
		}
		topics = append(topics, id)
	}
	return topics, true
}

// existingTopics sorts topics, and removes duplicates and deleted ones.
func existingTopics(image *controller.Image, topics []kafkaproto.TopicID) []kafkaproto.TopicID {
	topics = slices.DeleteFunc(topics, func(id kafkaproto.TopicID) bool {
		_, exists := image.TopicByID(id)
		return !exists
	})
	slices.SortFunc(topics, compareTopics)
	return slices.Compact(topics)
}

// noteUnflushed updates the notes before the step changes any partition. A full disk must not block metadata updates,
// so a failure is only reported. The topic's next change retries, and until then a registration still uses the current
// configuration.
func (s *applyStep) noteUnflushed(c controller.Changes) {
	m := s.m
	added, ok := s.unflushed(c)
	if m.applied && ok && len(added) == 0 {
		return
	}
	for _, d := range m.dirs {
		if d.Directory == nil || d.Failed() != nil {
			continue
		}
		note := allUnflushed
		if noted, listed := notedUnflushed(d.Directory); ok && !m.applied {
			note = formatTopicIDs(existingTopics(s.next, added))
		} else if ok && listed {
			note = formatTopicIDs(existingTopics(s.next, append(noted, added...)))
		}
		m.reportRetry("note_flush_policy", d.Directory.SetNote(noteUnflushed, note), "dir", d.Path)
	}
}

// unflushed is UnflushedTopics among the topics that have changed.
func (s *applyStep) unflushed(c controller.Changes) (topics []kafkaproto.TopicID, ok bool) {
	m := s.m
	if s.fullImage || s.defaultsChanged || !m.applied || !durable(FlushPolicy(m.config)) {
		return UnflushedTopics(m.config, s.next, m.nodeID)
	}
	add := func(t *controller.Topic, exists bool) {
		if exists && isUnflushed(m.config, s.next, m.nodeID, t) {
			topics = append(topics, t.ID)
		}
	}
	for _, id := range c.Topics {
		add(s.next.TopicByID(id))
	}
	for name := range s.changedConfigs {
		add(s.next.Topic(name))
	}
	return topics, true
}

func formatTopicIDs(topics []kafkaproto.TopicID) string {
	texts := make([]string, len(topics))
	for i, id := range topics {
		texts[i] = id.String()
	}
	return strings.Join(texts, ",")
}

package broker

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/registry/topicconfig"
	"github.com/streambus/streambus/security/audit"
)

// maxFailures is how many topics that could not be created are remembered.
const maxFailures = 1000

// internalCreations are the internal topics of Kafka Streams applications that this broker creates.
type internalCreations struct {
	mu      sync.Mutex
	running map[string]bool
	failed  map[string]creationFailure
}

// creationFailure says why a topic could not be created. Until then nobody tries again.
type creationFailure struct {
	text  string
	until time.Time
}

// createInternal begins to create topics that a streams group needs, unless that is under way, or failed a moment ago. It does not wait. It returns what is
// wrong, as the end of a status. Kafka: AutoTopicCreationManager.createStreamsInternalTopics.
func (r *request) createInternal(topics []streams.InternalTopic, pause time.Duration) string {
	s := r.conn.s
	if len(topics) == 0 {
		return ""
	}
	if !r.may(createOnCluster, theCluster) {
		var denied []string
		for _, t := range topics {
			if r.authorize(createTopic, t.Name) != nil {
				denied = append(denied, t.Name)
			}
		}
		if len(denied) > 0 {
			return "; Unauthorized to CREATE on topics " + strings.Join(denied, ", ") + "."
		}
	}
	missing, failures := s.creations.begin(topics, s.env.Clock.Now())
	if len(missing) > 0 {
		go s.createInternalTopics(missing, pause, r.event(audit.Changed))
	}
	return failures
}

// begin returns the topics that are to be created now, and tells why others are not.
func (c *internalCreations) begin(topics []streams.InternalTopic, now time.Time) (missing []controller.CreateTopic, failures string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running == nil {
		c.running, c.failed = map[string]bool{}, map[string]creationFailure{}
	}
	maps.DeleteFunc(c.failed, func(_ string, f creationFailure) bool { return !now.Before(f.until) })
	var texts []string
	for _, t := range topics {
		if failure, failed := c.failed[t.Name]; failed {
			texts = append(texts, fmt.Sprintf("%s (%s)", t.Name, failure.text))
		} else if !c.running[t.Name] {
			c.running[t.Name] = true
			missing = append(missing, newInternalTopic(&t))
		}
	}
	const most = 3
	switch {
	case len(texts) > most:
		failures = fmt.Sprintf("; Creation failed: %s and %d more.", strings.Join(texts[:most], ", "), len(texts)-most)
	case len(texts) > 0:
		failures = "; Creation failed: " + strings.Join(texts, ", ") + "."
	}
	return missing, failures
}

func newInternalTopic(t *streams.InternalTopic) controller.CreateTopic {
	out := controller.CreateTopic{Name: t.Name, NumPartitions: t.Partitions, ReplicationFactor: t.Replicas, Configs: make(map[string]*string, len(t.Configs))}
	if t.Replicas == 0 {
		out.ReplicationFactor = -1
	}
	for _, c := range t.Configs {
		out.Configs[c.Key] = &c.Value
	}
	return out
}

// createInternalTopics notes which topics could not be created. Nobody tries again before the pause is over.
func (s *Server) createInternalTopics(topics []controller.CreateTopic, pause time.Duration, cause audit.Event) {
	refused := map[string]error{}
	command := controller.CreateTopics{}
	for _, t := range topics {
		if topicconfig.Reserved(t.Name, s.config) {
			refused[t.Name] = kafkaproto.ErrInvalidTopicException.With("The name is reserved for the schema registry.")
		} else if err := s.checkTogether(t.Configs); err != nil {
			refused[t.Name] = err
		} else {
			command.Topics = append(command.Topics, t)
		}
	}
	if len(command.Topics) > 0 {
		answers, err := submit[[]controller.CreateTopicAnswer](s, command, 0)
		s.noteAutoCreated(cause, answers)
		for _, t := range command.Topics {
			refused[t.Name] = err
		}
		for _, a := range answers {
			if refused[a.Name] = a.Err; errors.Is(a.Err, kafkaproto.ErrTopicAlreadyExists) { // another broker has created it
				refused[a.Name] = nil
			}
		}
	}
	s.creations.end(topics, refused, s.env.Clock.Now().Add(pause))
	for _, t := range topics {
		if err := refused[t.Name]; err != nil {
			s.log.Warn("cannot create an internal topic of a streams group", "topic", t.Name, "error", err)
		} else {
			s.log.Info("internal topic of a streams group created", "topic", t.Name, "partitions", t.NumPartitions)
		}
	}
}

func (c *internalCreations) end(topics []controller.CreateTopic, refused map[string]error, until time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range topics {
		delete(c.running, t.Name)
		if err := refused[t.Name]; err != nil && len(c.failed) < maxFailures {
			text := err.Error()
			if message := kafkaproto.Message(err); message != nil {
				text = *message
			}
			c.failed[t.Name] = creationFailure{text, until}
		}
	}
}

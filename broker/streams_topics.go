package broker

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/groups/streams"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/security/audit"
)

// maxFailures limits the number of failed topic creations that are remembered.
const maxFailures = 1000

// internalCreations tracks this broker's creation of internal topics for Kafka Streams applications.
type internalCreations struct {
	mu      sync.Mutex
	running map[string]bool
	failed  map[string]creationFailure
}

// creationFailure records why a topic could not be created, and the time before which it is not retried.
type creationFailure struct {
	text  string
	until time.Time
}

// createInternal starts creating the topics that a streams group needs, except those in progress or in backoff. It does
// not wait. It returns a description of any problems, to be appended to the status detail. Kafka's counterpart is
// AutoTopicCreationManager.createStreamsInternalTopics.
func (r *request) createInternal(topics []streams.InternalTopic, backoff time.Duration) string {
	s := r.conn.s
	if len(topics) == 0 {
		return ""
	}
	if !r.may(createOnCluster, clusterResource) {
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
		go s.createInternalTopics(missing, backoff, r.event(audit.Changed))
	}
	return failures
}

// begin marks and returns the topics to create now, and describes the recent failures of the others.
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
	const maxListed = 3
	switch {
	case len(texts) > maxListed:
		failures = fmt.Sprintf("; Creation failed: %s and %d more.", strings.Join(texts[:maxListed], ", "), len(texts)-maxListed)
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

// createInternalTopics creates the topics, and records failures so that they are not retried during the backoff.
func (s *Server) createInternalTopics(topics []controller.CreateTopic, backoff time.Duration, cause audit.Event) {
	failures := map[string]error{}
	command := controller.CreateTopics{}
	for _, t := range topics {
		t = t.WithDisklessDefault(s.config)
		if topicconfig.Reserved(t.Name, s.config) {
			failures[t.Name] = kafkaproto.ErrInvalidTopicException.With("The name is reserved for the schema registry.")
		} else if err := s.checkConfigCombination(t.Configs); err != nil {
			failures[t.Name] = err
		} else {
			command.Topics = append(command.Topics, t)
		}
	}
	if len(command.Topics) > 0 {
		results, err := submit[[]controller.CreateTopicResult](s, command, 0)
		s.noteAutoCreated(cause, results)
		for _, t := range command.Topics {
			failures[t.Name] = err
		}
		for _, a := range results {
			if failures[a.Name] = a.Err; errors.Is(a.Err, kafkaproto.ErrTopicAlreadyExists) { // another broker has created it
				failures[a.Name] = nil
			}
		}
	}
	s.creations.end(topics, failures, s.env.Clock.Now().Add(backoff))
	for _, t := range topics {
		if err := failures[t.Name]; err != nil {
			s.log.Warn("cannot create an internal topic of a streams group", "topic", t.Name, "error", err)
		} else {
			s.log.Info("internal topic of a streams group created", "topic", t.Name, "partitions", t.NumPartitions)
		}
	}
}

func (c *internalCreations) end(topics []controller.CreateTopic, failures map[string]error, until time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range topics {
		delete(c.running, t.Name)
		if err := failures[t.Name]; err != nil && len(c.failed) < maxFailures {
			text := err.Error()
			if message := kafkaproto.Message(err); message != nil {
				text = *message
			}
			c.failed[t.Name] = creationFailure{text, until}
		}
	}
}

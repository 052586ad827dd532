package streams

import (
	"fmt"
	"maps"
	"slices"

	"github.com/streambus/streambus/groups/assign"
	"github.com/streambus/streambus/groups/topics"
	"github.com/streambus/streambus/kafkaproto"
)

// configuration is the result of resolving a topology against the existing topics. Kafka: ConfiguredTopology, from
// InternalTopicManager.
type configuration struct {
	// subtopologies is sorted by ID, and has the partition counts of internal topics filled in. It is empty if source
	// topics are missing, or if a topic has the wrong partition count.
	subtopologies []Subtopology
	tasks         []assign.Subtopology // parallel to subtopologies
	missing       []InternalTopic      // internal topics to create, sorted by name
	problem       *Status              // nil if tasks can be assigned
}

// configure recomputes the configuration if the topology's topics have changed.
func (g *Group) configure(t *Topology) error {
	version := g.cluster.Topics.Version()
	if g.configuration != nil && g.topicsVersion == version {
		return nil
	}
	hash := topics.HashOf(g.cluster.Topics, t.required())
	if g.configuration == nil || hash != g.topicsHash {
		c, err := configure(t, g.cluster.Topics)
		if err != nil {
			return err
		}
		g.configuration, g.topicsHash = c, hash
	}
	g.topicsVersion = version
	return nil
}

// configure computes the number of tasks, and the partition count of each internal topic. It returns an error if the
// topology is invalid. Problems that a change of topics can resolve are reported in the configuration instead.
func configure(t *Topology, all topics.Snapshot) (*configuration, error) {
	c := &configurer{all: all, subtopologies: t.sortedSubtopologies(), decided: map[string]int32{}}
	missing := c.missingSources()
	if len(missing) > 0 {
		return &configuration{problem: &Status{MissingSourceTopics, "Source topics " + summary(missing) + " are missing."}}, nil
	}
	for _, step := range []func() error{c.decideRepartition, c.alignCopartitioned, c.decideChangelogs} {
		if err := step(); err != nil {
			return nil, err
		}
		if c.problem != nil {
			return &configuration{problem: c.problem}, nil
		}
	}
	return c.finish(t.required())
}

// configurer is the state of one call of configure.
type configurer struct {
	all           topics.Snapshot
	subtopologies []Subtopology
	decided       map[string]int32 // required partition counts of internal topics
	tasks         []assign.Subtopology
	problem       *Status
}

func (c *configurer) missingSources() (names []string) {
	for i := range c.subtopologies {
		for _, name := range c.subtopologies[i].Sources {
			if _, ok := c.all.Topic(name); !ok {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// partitions returns a topic's actual partition count, or the required one if the topic does not exist yet.
func (c *configurer) partitions(name string) (int32, bool) {
	if t, ok := c.all.Topic(name); ok {
		return t.Partitions, true
	}
	n, ok := c.decided[name]
	return n, ok
}

// decideRepartition sets the partition count of each repartition topic to that of the largest input of the subtopology
// that writes it, unless the application has specified a count. That input may itself be a repartition topic, so it
// iterates until all counts are known. Kafka: RepartitionTopics.
func (c *configurer) decideRepartition() error {
	counts := map[string]int32{}
	for i := range c.subtopologies {
		for _, t := range c.subtopologies[i].RepartitionSources {
			if t.Partitions != 0 {
				counts[t.Name] = t.Partitions
			}
		}
	}
	for unresolved := true; unresolved; {
		unresolved = false
		progress := false
		for i := range c.subtopologies {
			for _, sink := range c.subtopologies[i].RepartitionSinks {
				if _, known := counts[sink]; known {
					continue
				}
				n := c.largestInput(&c.subtopologies[i], counts)
				if n == 0 {
					unresolved = true
					continue
				}
				counts[sink], progress = n, true
			}
		}
		if unresolved && !progress {
			return kafkaproto.ErrStreamsInvalidTopology.With("Failed to compute number of partitions for all repartition topics. " +
				"There may be loops in the topology that cannot be resolved.")
		}
	}
	for i := range c.subtopologies {
		for _, t := range c.subtopologies[i].RepartitionSources {
			if _, ok := counts[t.Name]; !ok {
				return kafkaproto.ErrStreamsInvalidTopology.With("Failed to compute number of partitions for all repartition topics, because " +
					"a repartition source topic is never used as a sink topic.")
			}
		}
	}
	maps.Copy(c.decided, counts)
	return nil
}

// largestInput returns the highest known partition count among a subtopology's inputs, or 0 if none is known.
func (c *configurer) largestInput(s *Subtopology, counts map[string]int32) (maxPartitions int32) {
	for _, t := range s.RepartitionSources {
		maxPartitions = max(maxPartitions, counts[t.Name])
	}
	for _, name := range s.Sources {
		n, _ := c.partitions(name)
		maxPartitions = max(maxPartitions, n)
	}
	return maxPartitions
}

// alignCopartitioned gives repartition topics the same partition count as the topics with which they are joined. Kafka:
// CopartitionedTopicsEnforcer.
func (c *configurer) alignCopartitioned() error {
	fixed, repartition := map[string]bool{}, map[string]bool{}
	for i := range c.subtopologies {
		for _, t := range c.subtopologies[i].RepartitionSources {
			repartition[t.Name], fixed[t.Name] = true, fixed[t.Name] || t.Partitions != 0
		}
	}
	for i := range c.subtopologies {
		for _, group := range c.subtopologies[i].Copartitioned {
			names, err := c.subtopologies[i].copartitioned(group)
			if err != nil {
				return err
			}
			if c.alignGroup(names, repartition, fixed); c.problem != nil {
				return nil
			}
		}
	}
	return nil
}

// copartitioned returns the topic names of a copartition group, sorted and without duplicates.
func (s *Subtopology) copartitioned(group Copartitioned) (names []string, err error) {
	for _, list := range []struct {
		indexes []int16
		names   []string
	}{{group.Sources, s.Sources}, {group.RepartitionSources, topicNames(s.RepartitionSources)}} {
		for _, i := range list.indexes {
			if i < 0 || int(i) >= len(list.names) {
				return nil, kafkaproto.ErrUnknownServerError.With("Index %d out of bounds for length %d", i, len(list.names))
			}
			names = append(names, list.names[i])
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

func (c *configurer) alignGroup(names []string, repartition, fixed map[string]bool) {
	if len(names) == 0 {
		return
	}
	// Topics whose partition count cannot be chosen determine it: external topics, or failing that, repartition topics
	// with a fixed count.
	deciding := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return repartition[name] })
	onlyRepartition := len(deciding) == 0
	if onlyRepartition {
		deciding = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !fixed[name] })
	}
	var n int32
	for i, name := range deciding {
		if has, _ := c.partitions(name); i == 0 {
			n = has
		} else if n != has {
			if onlyRepartition {
				deciding = names
			}
			c.problem = &Status{IncorrectlyPartitioned, "Following topics do not have the same number of partitions: [" + c.sizes(deciding) + "]"}
			return
		}
	}
	if len(deciding) == 0 {
		for _, name := range names {
			has, _ := c.partitions(name)
			n = max(n, has)
		}
	}
	for _, name := range names {
		if has, _ := c.partitions(name); fixed[name] && has != n {
			c.problem = &Status{IncorrectlyPartitioned, fmt.Sprintf(
				"Number of partitions [%d] of repartition topic [%s] doesn't match number of partitions [%d] of the source topic.", has, name, n)}
			return
		}
		if repartition[name] {
			c.decided[name] = n
		}
	}
}

// sizes formats the partition counts of topics as Java prints a map.
func (c *configurer) sizes(names []string) string {
	out := "{"
	for i, name := range names {
		if i > 0 {
			out += ", "
		}
		n, _ := c.partitions(name)
		out += fmt.Sprint(name, "=", n)
	}
	return out + "}"
}

// decideChangelogs computes the task count of each subtopology, and gives its changelog topics one partition per task.
// Kafka: ChangelogTopics.
func (c *configurer) decideChangelogs() error {
	for i := range c.subtopologies {
		s := &c.subtopologies[i]
		tasks := int32(0)
		for _, name := range s.inputs() {
			n, _ := c.partitions(name)
			tasks = max(tasks, n)
		}
		if tasks == 0 {
			return kafkaproto.ErrStreamsInvalidTopology.With("No source topics found for subtopology %s", s.ID)
		}
		for _, t := range s.Changelogs {
			c.decided[t.Name] = tasks
		}
		c.tasks = append(c.tasks, assign.Subtopology{ID: s.ID, Tasks: tasks, Stateful: len(s.Changelogs) > 0})
	}
	return nil
}

// finish fills in the partition counts of internal topics, and compares them with the existing topics.
func (c *configurer) finish(required []string) (*configuration, error) {
	expected := map[string]InternalTopic{}
	fill := func(of []InternalTopic) []InternalTopic {
		of = slices.Clone(of)
		for i := range of {
			if t := &of[i]; t.Partitions == 0 {
				t.Partitions = c.decided[t.Name]
			}
			expected[of[i].Name] = of[i]
		}
		return of
	}
	for i := range c.subtopologies {
		s := &c.subtopologies[i]
		s.RepartitionSources, s.Changelogs = fill(s.RepartitionSources), fill(s.Changelogs)
	}
	out := &configuration{subtopologies: c.subtopologies, tasks: c.tasks}
	for _, name := range required {
		want, internal := expected[name]
		has, exists := c.all.Topic(name)
		switch {
		case !internal:
		case want.Partitions < 1:
			return nil, kafkaproto.ErrUnknownServerError.With("Number of partitions must be at least 1.")
		case !exists:
			out.missing = append(out.missing, want)
		case has.Partitions != want.Partitions:
			return &configuration{problem: &Status{IncorrectlyPartitioned, fmt.Sprintf(
				"Existing topic %s has different number of partitions: expected %d, found %d", name, want.Partitions, has.Partitions)}}, nil
		}
	}
	if len(out.missing) > 0 {
		out.problem = &Status{MissingInternalTopics, "Internal topics are missing: " + summary(topicNames(out.missing))}
	}
	return out, nil
}

// tasksOf returns the task count of a subtopology, or false if the subtopology does not exist.
func (c *configuration) tasksOf(subtopology string) (int32, bool) {
	for _, s := range c.tasks {
		if s.ID == subtopology {
			return s.Tasks, true
		}
	}
	return 0, false
}

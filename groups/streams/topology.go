package streams

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/groups/format"
)

// Topology describes the topics that an application reads and writes. Its subtopologies run independently, each with
// one task per partition number of its input topics.
type Topology struct {
	Epoch         int32
	Subtopologies []Subtopology
}

// Subtopology is a part of a topology.
type Subtopology struct {
	ID                 string
	Sources            []string // external input topics
	SourcePatterns     []string // regular expressions, which are not supported
	Changelogs         []InternalTopic
	RepartitionSinks   []string
	RepartitionSources []InternalTopic
	Copartitioned      []Copartitioned // groups of topics that must have the same partition count
}

// Copartitioned is a copartition group, as indexes into the Subtopology fields with the same names.
type Copartitioned struct {
	Sources, SourcePatterns, RepartitionSources []int16
}

// InternalTopic is a repartition or changelog topic of an application.
type InternalTopic struct {
	Name       string
	Partitions int32 // 0 to derive it from the topology
	Replicas   int16 // 0 for the default replication factor
	Configs    []Pair
}

// Pair is a key-value pair, such as a config or a client tag.
type Pair struct{ Key, Value string }

// sortedSubtopologies returns the subtopologies sorted by ID.
func (t *Topology) sortedSubtopologies() []Subtopology {
	return slices.SortedFunc(slices.Values(t.Subtopologies), func(a, b Subtopology) int { return cmp.Compare(a.ID, b.ID) })
}

// equal reports whether two topologies are equal, regardless of the order of their subtopologies.
func (t *Topology) equal(u *Topology) bool {
	return t.Epoch == u.Epoch && slices.EqualFunc(t.sortedSubtopologies(), u.sortedSubtopologies(), func(a, b Subtopology) bool {
		return a.ID == b.ID && slices.Equal(a.Sources, b.Sources) && slices.Equal(a.SourcePatterns, b.SourcePatterns) &&
			slices.EqualFunc(a.Changelogs, b.Changelogs, InternalTopic.equal) && slices.Equal(a.RepartitionSinks, b.RepartitionSinks) &&
			slices.EqualFunc(a.RepartitionSources, b.RepartitionSources, InternalTopic.equal) && slices.EqualFunc(a.Copartitioned, b.Copartitioned, Copartitioned.equal)
	})
}

func (t InternalTopic) equal(u InternalTopic) bool {
	return t.Name == u.Name && t.Partitions == u.Partitions && t.Replicas == u.Replicas && slices.Equal(t.Configs, u.Configs)
}

func (c Copartitioned) equal(d Copartitioned) bool {
	return slices.Equal(c.Sources, d.Sources) && slices.Equal(c.SourcePatterns, d.SourcePatterns) && slices.Equal(c.RepartitionSources, d.RepartitionSources)
}

// inputs returns the names of the topics that the subtopology reads.
func (s *Subtopology) inputs() []string {
	return append(slices.Clone(s.Sources), topicNames(s.RepartitionSources)...)
}

func topicNames(topics []InternalTopic) []string {
	names := make([]string, len(topics))
	for i := range topics {
		names[i] = topics[i].Name
	}
	return names
}

// Topics returns the names of all topics in the topology, sorted and without duplicates.
func (t *Topology) Topics() []string {
	names := t.required()
	for i := range t.Subtopologies {
		names = append(names, t.Subtopologies[i].RepartitionSinks...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// required returns the names of the topics that must exist, sorted and without duplicates.
func (t *Topology) required() (names []string) {
	for i := range t.Subtopologies {
		names = append(append(names, t.Subtopologies[i].inputs()...), topicNames(t.Subtopologies[i].Changelogs)...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (t *Topology) fields(c *format.Coder) {
	c.Int32(&t.Epoch)
	format.Array(c, &t.Subtopologies, func(c *format.Coder, s *Subtopology) {
		c.String(&s.ID)
		format.Array(c, &s.Sources, (*format.Coder).String)
		format.Array(c, &s.SourcePatterns, (*format.Coder).String)
		format.Array(c, &s.Changelogs, internalTopicFields)
		format.Array(c, &s.RepartitionSinks, (*format.Coder).String)
		format.Array(c, &s.RepartitionSources, internalTopicFields)
		format.Array(c, &s.Copartitioned, func(c *format.Coder, x *Copartitioned) {
			format.Array(c, &x.Sources, (*format.Coder).Int16)
			format.Array(c, &x.SourcePatterns, (*format.Coder).Int16)
			format.Array(c, &x.RepartitionSources, (*format.Coder).Int16)
			c.Tags()
		})
		c.Tags()
	})
	c.Tags()
}

func internalTopicFields(c *format.Coder, t *InternalTopic) {
	c.String(&t.Name)
	c.Int32(&t.Partitions)
	c.Int16(&t.Replicas)
	format.Array(c, &t.Configs, pairFields)
	c.Tags()
}

func pairFields(c *format.Coder, p *Pair) {
	c.String(&p.Key)
	c.String(&p.Value)
	c.Tags()
}

// summary formats a sorted list of topics for a status, naming at most three.
func summary(names []string) string {
	const maxNames = 3
	if len(names) <= maxNames {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d additional topics", strings.Join(names[:maxNames], ", "), len(names)-maxNames)
}

package streams

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/streambus/streambus/groups/format"
)

// Topology is what an application reads and writes. Its subtopologies run on their own: each reads its topics by tasks, one for each partition number.
type Topology struct {
	Epoch         int32
	Subtopologies []Subtopology
}

// Subtopology is a part of a topology.
type Subtopology struct {
	ID                 string
	Sources            []string // topics that the application has not made itself
	SourcePatterns     []string // regular expressions, which are not supported
	Changelogs         []InternalTopic
	RepartitionSinks   []string
	RepartitionSources []InternalTopic
	Copartitioned      []Copartitioned // topics that must have the same number of partitions
}

// Copartitioned are topics of a subtopology, as indexes of its fields.
type Copartitioned struct {
	Sources, SourcePatterns, RepartitionSources []int16
}

// InternalTopic is a topic that an application has for itself.
type InternalTopic struct {
	Name       string
	Partitions int32 // 0: follows from the topology
	Replicas   int16 // 0: the default
	Configs    []Pair
}

// Pair is a text with a name.
type Pair struct{ Key, Value string }

// inOrder returns the subtopologies sorted by their ids.
func (t *Topology) inOrder() []Subtopology {
	return slices.SortedFunc(slices.Values(t.Subtopologies), func(a, b Subtopology) int { return cmp.Compare(a.ID, b.ID) })
}

// equal tells whether two topologies are the same, in whatever order their subtopologies are.
func (t *Topology) equal(u *Topology) bool {
	return t.Epoch == u.Epoch && slices.EqualFunc(t.inOrder(), u.inOrder(), func(a, b Subtopology) bool {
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

// inputs are the names of the topics that the subtopology reads.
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

// Topics are the names of all topics that the topology has, each once, in order.
func (t *Topology) Topics() []string {
	names := t.required()
	for i := range t.Subtopologies {
		names = append(names, t.Subtopologies[i].RepartitionSinks...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// required are the topics that must exist, each once, in order.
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

// summary names up to three of some topics, which are in order.
func summary(names []string) string {
	const most = 3
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d additional topics", strings.Join(names[:most], ", "), len(names)-most)
}

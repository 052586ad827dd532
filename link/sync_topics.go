package link

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// plan is what makes the mirrors like the source's topics.
type plan struct {
	selected int
	topics   []controller.MirrorTopic // to create, or to give partitions or leader epochs
	configs  []controller.ChangeConfig
	obsolete []controller.DeleteTopic
	refused  []error
}

// topicsAtOnce is how many topics one request to the source, or one command, has.
const topicsAtOnce = 500

// planTopics reads the source's topics, and changes nothing.
func (s *source) planTopics(ctx context.Context) (*plan, error) {
	other, err := s.readPeerState(ctx, true)
	if err != nil {
		return nil, err
	}
	if other.State == controller.LinkFollowing && s.opened.Paired {
		return nil, errBothStandby
	}
	m, err := s.metadata(ctx, nil)
	if err != nil {
		return nil, err
	}
	image, p := s.Quorum.Image(), &plan{}
	wanted := s.selectTopics(image, m.Topics, other, p)
	for some := range slices.Chunk(wanted, topicsAtOnce) {
		configs, err := s.readConfigs(ctx, some, p)
		if err != nil {
			return nil, err
		}
		for _, t := range some {
			if set, ok := configs[t.Name]; ok {
				p.add(image, t, set)
			}
		}
	}
	if s.opened.Paired {
		s.planInternal(image, wanted, other, p)
	}
	return p, nil
}

// selectTopics returns the topics that the link is to copy, and adds those that it can't to p.refused.
func (s *source) selectTopics(image *controller.Image, topics []kmsg.MetadataResponseTopic, other *peerState, p *plan) (wanted []controller.MirrorTopic) {
	copies := map[kafkaproto.TopicID]*controller.Topic{}
	for t := range image.Topics() {
		if t.MirroredBy() != "" {
			copies[t.Origin.SourceID] = t
		}
	}
	brokers := len(slices.Collect(image.Brokers())) // also those that are away: they get their replicas when they are back
	for i := range topics {
		t, name := &topics[i], textOf(topics[i].Topic)
		begun := copies[t.TopicID] != nil && copies[t.TopicID].MirroredBy() == s.opened.Name
		if !begun && !s.topics.selects(name) || len(t.Partitions) == 0 || slices.Contains(other.Lost, name) ||
			!s.opened.Paired && (t.IsInternal || kafkaproto.InternalTopic(s.Rename+name)) {
			continue
		}
		m := s.mirrorOf(t, brokers)
		if m.Origin.Via = []string{s.opened.Peer}; !s.opened.Paired {
			m.Origin.Via = slices.Concat(other.Via[name], m.Origin.Via)
		}
		if err := s.checkTopic(image, t, &m, copies[t.TopicID]); err != nil {
			p.refused = append(p.refused, err)
			continue
		}
		wanted = append(wanted, m)
	}
	p.selected = len(wanted)
	return wanted
}

func (s *source) mirrorOf(t *kmsg.MetadataResponseTopic, brokers int) controller.MirrorTopic {
	m := controller.MirrorTopic{
		Name: s.Rename + textOf(t.Topic), ID: t.TopicID, Origin: controller.Origin{Link: s.opened.Name, SourceID: t.TopicID},
		Replicas: cmp.Or(s.Replicas, int16(max(1, min(len(t.Partitions[0].Replicas), brokers)))), Epochs: make([]int32, len(t.Partitions)),
	}
	if s.Rename != "" { // clients know one name for an id
		sum := sha256.Sum256(append([]byte(s.Rename), t.TopicID[:]...))
		sum[0] &= 0x7f
		m.ID = kafkaproto.TopicID(sum[:16])
	}
	for _, p := range t.Partitions {
		if p.Partition >= 0 && int(p.Partition) < len(m.Epochs) {
			m.Epochs[p.Partition] = p.LeaderEpoch
		}
	}
	return m
}

// checkTopic says why a topic can't be copied. copied is the mirror that it has here, if any.
func (s *source) checkTopic(image *controller.Image, t *kmsg.MetadataResponseTopic, m *controller.MirrorTopic, copied *controller.Topic) error {
	name := textOf(t.Topic)
	here, exists := image.Topic(m.Name)
	switch {
	case slices.Contains(m.Origin.Via, image.ClusterID()):
		return fmt.Errorf("topic %s came from this cluster, and copying it would create a cycle: exclude it with --exclude-topics", name)
	case copied != nil && copied.MirroredBy() != s.opened.Name:
		return fmt.Errorf("topic %s is copied by link %s already, as %s", name, copied.MirroredBy(), copied.Name)
	case t.AuthorizedOperations >= 0 && t.AuthorizedOperations&(1<<kmsg.ACLOperationRead) == 0:
		return s.denied("Read", "--topic "+name)
	case copied != nil || exists && here.Internal:
		return nil
	case exists && here.MirroredBy() == s.opened.Name:
		return errRecreated(m.Name)
	case exists:
		return fmt.Errorf("topic %s exists here with other content: delete it, which loses its records, or use --exclude-topics or --rename", m.Name)
	}
	return controller.ValidateTopicName(m.Name)
}

func errRecreated(mirror string) error {
	return stopped{fmt.Errorf("the topic was deleted and re-created at the source: delete %s in this cluster to copy the new one, which loses the old topic's records", mirror)}
}

// add plans what a mirror lacks.
func (p *plan) add(image *controller.Image, m controller.MirrorTopic, configs map[string]string) {
	here, exists := image.TopicByID(m.ID)
	if !exists || here.MirroredBy() == "" {
		m.Configs = configChanges(nil, configs)
		p.topics = append(p.topics, m)
		return
	}
	if len(m.Epochs) > len(here.Partitions) ||
		slices.ContainsFunc(here.Partitions[:len(m.Epochs)], func(p *controller.Partition) bool { return p.NearSource(m.Epochs[p.ID]) }) {
		p.topics = append(p.topics, m)
	}
	if set := configChanges(image.Config(controller.TopicConfig, m.Name), configs); len(set) > 0 {
		p.configs = append(p.configs, controller.ChangeConfig{Kind: controller.TopicConfig, Name: m.Name, Set: set})
	}
}

// planInternal looks for topics of coordinators that the source hides, or has dropped at its promotion.
func (s *source) planInternal(image *controller.Image, wanted []controller.MirrorTopic, other *peerState, p *plan) {
	for _, name := range other.Internal {
		if !slices.ContainsFunc(wanted, func(m controller.MirrorTopic) bool { return m.Name == name }) {
			p.refused = append(p.refused, s.denied("Read", "--topic "+name))
		}
	}
	if t, ok := image.Topic(kafkaproto.TransactionsTopic); ok && t.MirroredBy() != "" && other.State == controller.LinkLeading && !slices.Contains(other.Internal, t.Name) {
		p.obsolete = append(p.obsolete, controller.DeleteTopic{ID: t.ID})
	}
}

func (s *source) applyTopics(ctx context.Context, p *plan) error {
	errs := []error{s.mirrorTopics(ctx, p.topics)}
	if s.following() == nil {
		return errs[0]
	}
	errs = append(errs, s.changeConfigs(ctx, p.configs))
	if len(p.obsolete) > 0 {
		_, err := s.Quorum.Submit(ctx, controller.DeleteTopics{Topics: p.obsolete})
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (s *source) changeConfigs(ctx context.Context, changes []controller.ChangeConfig) error {
	var errs []error
	for some := range slices.Chunk(changes, topicsAtOnce) {
		answers, err := submit[[]controller.ChangeConfigsAnswer](ctx, s.Service, controller.ChangeConfigs{Resources: some})
		errs = append(errs, err)
		for _, a := range answers {
			errs = append(errs, about(a.Resource.Name, a.Err))
		}
	}
	return errors.Join(errs...)
}

func (s *source) mirrorTopics(ctx context.Context, topics []controller.MirrorTopic) error {
	var errs []error
	for some := range slices.Chunk(topics, topicsAtOnce) {
		answers, err := submit[[]controller.MirrorTopicAnswer](ctx, s.Service, controller.MirrorTopics{Link: s.opened.Name, Topics: some})
		if err != nil {
			return err
		}
		for i, a := range answers {
			errs = append(errs, about(some[i].Name, a.Err))
		}
	}
	return errors.Join(errs...)
}

// following returns the link as it is now; nil unless it follows.
func (s *source) following() *controller.Link {
	if l := s.Quorum.Image().Link(s.opened.Name); l != nil && l.State == controller.LinkFollowing {
		return l
	}
	return nil
}

// about puts a name before an error, which may be nil.
func about(name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", name, err)
}

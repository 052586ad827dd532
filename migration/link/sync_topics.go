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
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/link/internal/copying"
)

// plan is the set of changes that make the mirror topics match the source's topics.
type plan struct {
	selected int
	topics   []controller.MirrorTopic // topics to create, or that need more partitions or higher leader epochs
	configs  []controller.ChangeConfig
	obsolete []controller.DeleteTopic
	orphans  []*controller.Topic
	rejected []error

	// These only describe the source.
	fromKafka bool
	overrides map[string]map[string]string // by topic
	omitted   map[string][]string          // the topics that set each config that is not copied
}

// maxTopicsPerRequest is the max number of topics in one request to the source, or in one controller command.
const maxTopicsPerRequest = 500

// planTopics reads the source's topics and returns the plan for them. It changes nothing.
func (s *source) planTopics(ctx context.Context) (*plan, error) {
	other, err := s.readPeerState(ctx, true)
	if err != nil {
		return nil, err
	}
	if other.State == controller.LinkFollowing && s.opened.Paired {
		return nil, errBothStandby
	}
	before := s.Quorum.Image()
	m, err := s.metadata(ctx, nil)
	if err != nil {
		return nil, err
	}
	image, p := s.Quorum.Image(), &plan{fromKafka: other.Cluster == "", orphans: s.orphans(before, m.Topics)}
	wanted := s.selectTopics(image, m.Topics, other, p)
	for chunk := range slices.Chunk(wanted, maxTopicsPerRequest) {
		configs, err := s.readConfigs(ctx, chunk, p)
		if err != nil {
			return nil, err
		}
		for _, t := range chunk {
			set, ok := configs[t.Name]
			if !ok {
				continue
			}
			if err := s.adaptDiskless(image, t, set); err != nil {
				p.rejected = append(p.rejected, err)
				continue
			}
			p.add(image, t, set)
		}
	}
	if s.Forwarding {
		p.rejected = append(p.rejected, s.checkForwardingRights(ctx, m.Topics)...)
	}
	if s.opened.Paired {
		s.planInternal(image, wanted, other, p)
	}
	return p, nil
}

// selectTopics returns the topics that the link should copy, and adds those that it cannot copy to p.rejected.
func (s *source) selectTopics(image *controller.Image, topics []kmsg.MetadataResponseTopic, other *peerState, p *plan) (wanted []controller.MirrorTopic) {
	copies := map[kafkaproto.TopicID]*controller.Topic{}
	for t := range image.Topics() {
		if t.MirroredBy() != "" {
			copies[t.Origin.SourceID] = t
		}
	}
	brokers := len(slices.Collect(image.Brokers())) // includes offline brokers, which get their replicas when they return
	for i := range topics {
		t, name := &topics[i], textOf(topics[i].Topic)
		begun := copies[t.TopicID] != nil && copies[t.TopicID].MirroredBy() == s.opened.Name
		if !begun && !s.topics.selects(name) || s.neverCopies(t, other) && !s.takesOverCoordinators(t) {
			continue
		}
		if t.TopicID == [16]byte{} {
			if !slices.Contains(p.rejected, errNoTopicIDs) {
				p.rejected = append(p.rejected, errNoTopicIDs)
			}
			continue
		}
		m := s.mirrorOf(t, brokers)
		if m.Origin.Via = []string{s.opened.Peer}; !s.opened.Paired {
			m.Origin.Via = slices.Concat(other.Via[name], m.Origin.Via)
		}
		if err := s.checkTopic(image, t, &m, copies[t.TopicID]); err != nil {
			p.rejected = append(p.rejected, err)
			continue
		}
		wanted = append(wanted, m)
	}
	p.selected = len(wanted)
	return wanted
}

var errNoTopicIDs = errors.New("the source's topics have no ids: set inter.broker.protocol.version to 2.8 or later on all its brokers, and restart them. " +
	"Kafka cannot be downgraded below that version afterwards")

// neverCopies reports whether a topic is left out regardless of the filters.
func (s *source) neverCopies(t *kmsg.MetadataResponseTopic, other *peerState) bool {
	name := textOf(t.Topic)
	return len(t.Partitions) == 0 || slices.Contains(other.Lost, name) || !s.opened.Paired && (t.IsInternal || kafkaproto.InternalTopic(s.Rename+name))
}

// takesOverCoordinators reports whether a forwarding link makes an exception from neverCopies.
func (s *source) takesOverCoordinators(t *kmsg.MetadataResponseTopic) bool {
	return s.Forwarding && len(t.Partitions) > 0 && kafkaproto.InternalTopic(textOf(t.Topic))
}

// cappedReplicas returns the replication factor for a topic that should have want replicas. If the cluster is still too small, it leaves
// the choice to the controller, which then adds replicas as brokers join.
func (s *source) cappedReplicas(want, brokers int) int16 {
	if brokers < min(want, controller.MaxDefaultReplicas) && s.Config.Origin("default.replication.factor") == config.OriginDefault {
		return -1
	}
	return int16(max(1, min(want, brokers)))
}

func (s *source) mirrorOf(t *kmsg.MetadataResponseTopic, brokers int) controller.MirrorTopic {
	m := controller.MirrorTopic{
		Name: s.Rename + textOf(t.Topic), ID: t.TopicID, Origin: controller.Origin{Link: s.opened.Name, SourceID: t.TopicID},
		Replicas: cmp.Or(s.Replicas, s.cappedReplicas(len(t.Partitions[0].Replicas), brokers)), Epochs: make([]int32, len(t.Partitions)),
	}
	if s.Rename != "" { // clients map an ID to one name, so a renamed mirror needs its own ID
		digest := sha256.Sum256(append([]byte(s.Rename), t.TopicID[:]...))
		digest[0] &= 0x7f
		m.ID = kafkaproto.TopicID(digest[:16])
	}
	for _, p := range t.Partitions {
		if p.Partition >= 0 && int(p.Partition) < len(m.Epochs) {
			m.Epochs[p.Partition] = p.LeaderEpoch
		}
	}
	return m
}

// checkTopic returns the reason why a topic cannot be copied, or nil. copied is its existing mirror, if any.
func (s *source) checkTopic(image *controller.Image, t *kmsg.MetadataResponseTopic, m *controller.MirrorTopic, copied *controller.Topic) error {
	name := textOf(t.Topic)
	local, exists := image.Topic(m.Name)
	switch {
	case slices.Contains(m.Origin.Via, image.ClusterID()):
		return fmt.Errorf("topic %s came from this cluster, and copying it would create a cycle: exclude it with --exclude-topics", name)
	case copied != nil && copied.MirroredBy() != s.opened.Name:
		return fmt.Errorf("topic %s is copied by link %s already, as %s", name, copied.MirroredBy(), copied.Name)
	case t.AuthorizedOperations >= 0 && t.AuthorizedOperations&(1<<kmsg.ACLOperationRead) == 0:
		return s.denied("Read", "--topic "+name)
	case copied != nil || exists && local.Internal:
		return nil
	case exists && local.MirroredBy() == s.opened.Name && s.Forwarding:
		return fmt.Errorf("topic %s was re-created at the source, and is unavailable here until the old mirror's records are saved in %s", name, m.Name+lostSuffix)
	case exists && local.MirroredBy() == s.opened.Name:
		return errRecreated(m.Name)
	case exists:
		return fmt.Errorf("topic %s exists here with other content: delete it, which loses its records, or use --exclude-topics or --rename", m.Name)
	}
	return controller.ValidateTopicName(m.Name)
}

func errRecreated(mirror string) error {
	return copying.Stopped(fmt.Errorf("the topic was deleted and re-created at the source: run `streambus link recopy %s --force` to copy the new one, which loses the old topic's records", mirror))
}

// add plans the creation of a mirror, or the partitions, leader epochs and configs that it lacks.
func (p *plan) add(image *controller.Image, m controller.MirrorTopic, configs map[string]string) {
	local, exists := image.TopicByID(m.ID)
	if !exists || local.MirroredBy() == "" {
		m.Configs = configChanges(nil, configs)
		p.topics = append(p.topics, m)
		return
	}
	if len(m.Epochs) > len(local.Partitions) ||
		slices.ContainsFunc(local.Partitions[:len(m.Epochs)], func(p *controller.Partition) bool { return p.NearSource(m.Epochs[p.ID]) }) {
		p.topics = append(p.topics, m)
	}
	if set := configChanges(image.Config(controller.TopicConfig, m.Name), configs); len(set) > 0 {
		p.configs = append(p.configs, controller.ChangeConfig{Kind: controller.TopicConfig, Name: m.Name, Set: set})
	}
}

// planInternal handles the coordinators' topics of a pair. It reports those that the link's user may not read, and
// deletes the mirror of __transaction_state if the source dropped that topic when it was promoted.
func (s *source) planInternal(image *controller.Image, wanted []controller.MirrorTopic, other *peerState, p *plan) {
	for _, name := range other.Internal {
		if !slices.ContainsFunc(wanted, func(m controller.MirrorTopic) bool { return m.Name == name }) {
			p.rejected = append(p.rejected, s.denied("Read", "--topic "+name))
		}
	}
	if t, ok := image.Topic(kafkaproto.TransactionsTopic); ok && t.MirroredBy() != "" && other.State == controller.LinkLeading && !slices.Contains(other.Internal, t.Name) {
		p.obsolete = append(p.obsolete, controller.DeleteTopic{ID: t.ID})
	}
}

func (s *source) applyTopics(ctx context.Context, p *plan) error {
	errs := []error{s.mirrorProtectedTopics(ctx, p.topics)}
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
	for chunk := range slices.Chunk(changes, maxTopicsPerRequest) {
		results, err := submit[[]controller.ChangeConfigsResult](ctx, s.Service, controller.ChangeConfigs{Resources: chunk})
		errs = append(errs, err)
		for _, a := range results {
			errs = append(errs, wrapError(a.Resource.Name, a.Err))
		}
	}
	return errors.Join(errs...)
}

func (s *source) mirrorTopics(ctx context.Context, topics []controller.MirrorTopic) error {
	var errs []error
	for chunk := range slices.Chunk(topics, maxTopicsPerRequest) {
		results, err := submit[[]controller.MirrorTopicResult](ctx, s.Service, controller.MirrorTopics{Link: s.opened.Name, Topics: chunk})
		if err != nil {
			return err
		}
		for i, a := range results {
			errs = append(errs, wrapError(chunk[i].Name, a.Err))
		}
	}
	return errors.Join(errs...)
}

// following returns the link's current metadata, or nil unless the link is following.
func (s *source) following() *controller.Link {
	if l := s.Quorum.Image().Link(s.opened.Name); l != nil && l.State == controller.LinkFollowing {
		return l
	}
	return nil
}

// wrapError prefixes an error with a name. It returns nil for a nil error.
func wrapError(name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", name, err)
}

package store

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/streambus/streambus/admin/registry/internal/state"
	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/controller/topicconfig"
	"github.com/streambus/streambus/kafkaproto"
)

// Owner names the registry that writes to the topic.
type Owner string

// Owners.
const (
	BuiltIn  Owner = topicconfig.Owner
	External Owner = "external"
	NoTopic  Owner = "none"
)

// Ownership says who may write to the topic.
type Ownership struct {
	Owner  Owner `json:"owner"`
	Mirror bool  `json:"mirror"`
}

const mirrorMessage = "The registry is read-only, because a link mirrors %s: write to the source cluster, or switch the link."

var (
	errOwner  = state.NotPermitted.With("The registry is read-only, because another registry owns %s: stop that one, then run `streambus schema adopt`.", topicconfig.Topic)
	errMoving = state.Standby.With("The registry is read-only, because %s was released or came through a link: send changes to the registry "+
		"that owns it. If none does, run `streambus schema adopt`.", topicconfig.Topic)
	errOpenTxn = fmt.Errorf("a producer's transaction is open on %s: wait until it ends, or find it with `streambus txn list` and abort it", topicconfig.Topic)
)

// Ownership returns the state in the current cluster metadata.
func (s *Store) Ownership(ctx context.Context) (Ownership, error) {
	if err := s.o.SyncMetadata(ctx); err != nil {
		return Ownership{}, unavailable(err)
	}
	return ownershipOf(s.o.Controller.Image()), nil
}

func ownershipOf(image *controller.Image) Ownership {
	topic, ok := image.Topic(topicconfig.Topic)
	if !ok {
		return Ownership{Owner: NoTopic, Mirror: image.Standby() != nil}
	}
	o := Ownership{Owner: External, Mirror: topic.MirroredBy() != ""}
	if topicconfig.Owned(image.Config(controller.TopicConfig, topic.Name)) {
		o.Owner = BuiltIn
	}
	return o
}

// findTopic returns nil without an error only if the controller confirms that the topic does not exist.
func (s *Store) findTopic() (*controller.Topic, error) {
	image := s.o.Controller.Image()
	if _, ok := image.Topic(topicconfig.Topic); !ok {
		ctx, cancel := context.WithTimeout(s.ctx, callTimeout)
		defer cancel()
		if err := s.o.SyncMetadata(ctx); err != nil {
			return nil, fmt.Errorf("asking the controller for %s: %w", topicconfig.Topic, err)
		}
		image = s.o.Controller.Image()
	}
	topic, ok := image.Topic(topicconfig.Topic)
	if ok && len(topic.Partitions) > 1 {
		return nil, state.StoreFailed.With("%s has %d partitions, but a registry needs exactly one.", topic.Name, len(topic.Partitions))
	}
	return topic, nil
}

// writableTopic checks the ownership, and creates the topic for the first change.
func (s *Store) writableTopic(ctx context.Context) (id kafkaproto.TopicID, err error) {
	writable := Ownership{Owner: BuiltIn}
	if ownershipOf(s.o.Controller.Image()) != writable {
		if err := s.o.SyncMetadata(ctx); err != nil {
			return id, err
		}
	}
	if ownershipOf(s.o.Controller.Image()) == (Ownership{Owner: NoTopic}) {
		if err := s.createTopic(ctx, BuiltIn); err != nil {
			return id, err
		}
	}
	image := s.o.Controller.Image()
	topic, exists := image.Topic(topicconfig.Topic)
	switch o := ownershipOf(image); {
	case o.Mirror && image.Standby() != nil: // clients try their next URL after a 503
		return id, state.Standby.With("This cluster is the standby of a link: send changes to the registry of the active cluster.")
	case o.Mirror:
		return id, state.Standby.With(mirrorMessage, topicconfig.Topic)
	case !exists:
		return id, fmt.Errorf("%s is being created", topicconfig.Topic)
	case o != writable && (topic.Origin != nil || image.Config(controller.TopicConfig, topic.Name)[topicconfig.OwnerKey] != ""):
		return id, errMoving
	case o != writable:
		return id, errOwner
	}
	return topic.ID, nil
}

// ownedConfigs excludes unclean elections, which could lose a schema and then assign its id again.
func ownedConfigs() map[string]*string {
	return map[string]*string{topicconfig.OwnerKey: new(topicconfig.Owner), "cleanup.policy": new("compact"), "unclean.leader.election.enable": new("false")}
}

func (s *Store) createTopic(ctx context.Context, owner Owner) error {
	topic := controller.CreateTopic{Name: topicconfig.Topic, NumPartitions: 1, ReplicationFactor: s.o.ReplicationFactor(), Configs: ownedConfigs()}
	topic.Configs[topicconfig.OwnerKey] = new(string(owner))
	answer, err := s.o.Controller.Submit(ctx, controller.CreateTopics{Topics: []controller.CreateTopic{topic}})
	if err != nil {
		return err
	}
	switch err := answer.([]controller.CreateTopicResult)[0].Err; {
	case err == nil:
		s.o.Logger.Info("schema registry created its topic", "topic", topic.Name, "replicas", topic.ReplicationFactor)
	case !errors.Is(err, kafkaproto.ErrTopicAlreadyExists):
		return state.StoreFailed.With("Cannot create %s: %v", topic.Name, err)
	}
	return nil
}

// Adopt makes the built-in registry the topic's only writer. When it returns nil, the leader rejects all producers. Without force, it
// refuses a topic that may lack schemas, or that has invalid ones, which describeInvalid lists for the caller.
func (s *Store) Adopt(ctx context.Context, force bool, describeInvalid func(*state.Image) []string) error {
	image, err := s.Current(ctx)
	if err != nil {
		return err
	}
	if s.current.Load().openTxn && !ownershipOf(s.o.Controller.Image()).Mirror { // a commit would add schemas that nothing has checked
		return state.NotPermitted.With("Nothing was changed, because %v.", errOpenTxn)
	}
	if image.CheckSchemas(ctx) != nil {
		return state.Timeout.With("The broker is still parsing the stored schemas. Nothing was changed: try again.")
	}
	objections := ""
	if gap := s.describeGap(); gap != "" {
		objections = gap + ", so schemas may be lost and their ids assigned again. "
	}
	if invalid := describeInvalid(image); len(invalid) > 0 && ownershipOf(s.o.Controller.Image()).Owner != BuiltIn {
		objections += "These schemas cannot be parsed, so decoding and compatibility checks may fail: " + strings.Join(invalid, "; ") + ". "
	}
	if objections != "" && !force {
		return state.NotPermitted.With("%sTo accept that, run `streambus schema adopt --force`.", objections)
	}
	if err := s.configure(ctx, ownedConfigs()); err != nil {
		return err
	}
	return s.Update(ctx, func(m *state.Image) ([]state.Record, error) { return m.PinIDs(), nil })
}

// describeGap says why the image of another registry's topic may be incomplete, or returns "".
func (s *Store) describeGap() string {
	configs := s.o.Controller.Image().Config(controller.TopicConfig, topicconfig.Topic)
	switch current := s.current.Load(); {
	case topicconfig.Owned(configs):
	case current.start > 0 && !topicconfig.Compacted(configs):
		return fmt.Sprintf("The records of %s before offset %d were deleted", topicconfig.Topic, current.start)
	case current.image.Skipped() > 0:
		return fmt.Sprintf("%d records of %s were skipped (see the broker's log)", current.image.Skipped(), topicconfig.Topic)
	}
	return ""
}

// Release opens the topic to another registry, which the built-in one then follows. It creates a missing topic, or the first change would
// take the ownership. The config stays set, which tells a released topic from one that was never adopted.
func (s *Store) Release(ctx context.Context) error {
	o, err := s.Ownership(ctx)
	if err == nil && o == (Ownership{Owner: NoTopic}) {
		err = s.createTopic(ctx, External)
	}
	if err != nil || o == (Ownership{Owner: External}) {
		return err
	}
	return s.configure(ctx, map[string]*string{topicconfig.OwnerKey: new(string(External))})
}

// configure changes the topic's configs, if it exists.
func (s *Store) configure(ctx context.Context, set map[string]*string) error {
	switch o, err := s.Ownership(ctx); {
	case o.Mirror:
		return state.NotPermitted.With(mirrorMessage, topicconfig.Topic)
	case err != nil || o.Owner == NoTopic:
		return err
	}
	change := controller.ChangeConfig{Kind: controller.TopicConfig, Name: topicconfig.Topic, Set: set}
	answer, err := s.o.Controller.Submit(ctx, controller.ChangeConfigs{Resources: []controller.ChangeConfig{change}})
	if err == nil {
		err = answer.([]controller.ChangeConfigsResult)[0].Err
	}
	if err != nil {
		return state.StoreFailed.With("Cannot change the owner of %s: %v", topicconfig.Topic, err)
	}
	return nil
}

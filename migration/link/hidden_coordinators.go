package link

// Some hosted services hide the coordinators' topics, and respond as if they did not exist. A forwarding link can then neither route
// group and transaction requests, nor take their state over. A new cluster responds in the same way, because it creates each of these
// topics on first use. So a topic counts as hidden only if the source has state that it must have stored there.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// coordinatorTopics are indexed by the coordinator type of FindCoordinator.
var coordinatorTopics = [...]string{kafkaproto.OffsetsTopic, kafkaproto.TransactionsTopic, kafkaproto.ShareGroupsTopic}

// checkCoordinatorTopics returns an error if the source hides a coordinator's topic. A source that cannot be checked is only noted.
func (s *source) checkCoordinatorTopics(ctx context.Context, f *findings) error {
	hidden, err := s.hiddenCoordinatorTopics(ctx, true)
	if err != nil {
		f.note("cannot check that the source shows its internal topics: %s", summary(lines(err)))
	}
	return s.hiddenCoordinatorsError(hidden)
}

func (s *source) hiddenCoordinatorsError(hidden []string) error {
	if len(hidden) == 0 {
		return nil
	}
	remedy := "use --mode standby"
	if l := s.Quorum.Image().Link(s.opened.Name); l != nil && modeOf(l) == modeForwarding {
		remedy = fmt.Sprintf("move the clients back to the source, run `streambus link delete %s --delete-mirrors`, and create the link with --mode standby", l.Name)
	}
	return fmt.Errorf("the source hides %s, as some hosted services do, so a forwarding link cannot serve its groups and transactions, "+
		"and a live switch would lose their offsets and state: %s, which copies the offsets through Kafka's API", strings.Join(hidden, " and "), remedy)
}

// watchCoordinatorTopics keeps a hidden topic among the link's problems. Only one node lists the source's groups and transactions.
func (r *runningLink) watchCoordinatorTopics(ctx context.Context) {
	for r.Forwarding && env.Sleep(ctx, r.Env.Clock, metadataInterval) {
		var hidden []string
		var err error
		if r.following() != nil {
			active := activeBrokers(r.Quorum.Image())
			hidden, err = r.hiddenCoordinatorTopics(ctx, len(active) > 0 && active[0] == r.NodeID)
		}
		if err != nil && len(hidden) == 0 && r.lacksCoordinatorMirror(kafkaproto.OffsetsTopic) {
			continue // the last result stays, and the sync tasks report an unreachable source
		}
		r.hidesCoordinators.Store(len(hidden) > 0)
		began := r.problems.set("coordinators", lines(r.hiddenCoordinatorsError(hidden)))
		if began {
			r.Logger.Warn("the link's source hides its internal topics", "link", r.opened.Name, "topics", hidden)
		}
	}
}

func (s *source) lacksCoordinatorMirror(topic string) bool {
	t, ok := s.Quorum.Image().Topic(topic)
	return !ok || t.MirroredBy() == ""
}

// noteCoordinators records a coordinator that the source has named for a client. That proves that its topic exists, although the client
// cannot go on to create a group or a transaction that the source would list.
func (s *source) noteCoordinators(req kmsg.Request, resp kmsg.Response) {
	find, _ := req.(*kmsg.FindCoordinatorRequest)
	found, _ := resp.(*kmsg.FindCoordinatorResponse)
	if find == nil || found == nil || find.CoordinatorType < 0 || int(find.CoordinatorType) >= len(coordinatorTopics) {
		return
	}
	if len(found.Coordinators) == 1 && found.Coordinators[0].ErrorCode == 0 {
		s.hasCoordinator[find.CoordinatorType].Store(true)
	}
}

// hiddenCoordinatorTopics returns the coordinators' topics that the source uses, but does not show. Without list, it relies on
// noteCoordinators alone. After an error the result is partial.
func (s *source) hiddenCoordinatorTopics(ctx context.Context, list bool) (hidden []string, errs error) {
	for kind, topic := range coordinatorTopics {
		if !s.lacksCoordinatorMirror(topic) {
			continue
		}
		used := s.hasCoordinator[kind].Load()
		if !used && list {
			var err error
			used, err = s.listsStateOf(ctx, topic)
			errs = errors.Join(errs, err)
		}
		if used {
			hidden = append(hidden, topic)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, nodeTimeout)
	defer cancel()
	hidden, err := s.withoutVisible(ctx, hidden)
	if len(hidden) > 0 && env.Sleep(ctx, s.Env.Clock, orphanDelay) { // one of the source's brokers may not know a new topic yet
		hidden, err = s.withoutVisible(ctx, hidden)
	}
	return hidden, errors.Join(errs, err)
}

// listsStateOf reports whether the source lists anything that it stores in a coordinator's topic. Unlike FindCoordinator, these requests
// do not create the topic.
func (s *source) listsStateOf(ctx context.Context, topic string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	if topic == kafkaproto.TransactionsTopic {
		list, err := kmsg.NewPtrListTransactionsRequest().RequestWith(ctx, s)
		return list != nil && len(list.TransactionStates) > 0, err
	}
	consumers, shares, err := s.groupReader().listGroups(ctx)
	if topic == kafkaproto.OffsetsTopic {
		return len(consumers)+len(shares) > 0, err
	}
	offsets, offsetsErr := s.groupReader().readShareOffsets(ctx, shares)
	return slices.ContainsFunc(shares, func(group string) bool { return len(offsets[group]) > 0 }), errors.Join(err, offsetsErr)
}

// withoutVisible removes the topics that the source lists, and those for which checkForwardingRights names a missing permission.
func (s *source) withoutVisible(ctx context.Context, topics []string) ([]string, error) {
	if len(topics) == 0 {
		return nil, nil
	}
	listed, err := s.metadata(ctx, nil)
	if err != nil {
		return nil, err
	}
	named, err := s.metadata(ctx, topics)
	if err != nil {
		return nil, err
	}
	visible := map[string]bool{}
	for _, t := range named.Topics {
		visible[textOf(t.Topic)] = t.ErrorCode == kafkaproto.ErrTopicAuthorizationFailed.Num
	}
	for _, t := range listed.Topics {
		if len(t.Partitions) > 0 {
			visible[textOf(t.Topic)] = true
		}
	}
	return slices.DeleteFunc(topics, func(topic string) bool { return visible[topic] }), nil
}

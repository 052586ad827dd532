// Package eventlog logs changes of brokers, partition leaders and ISRs. It compares consecutive metadata images, so every node's log has the
// events of the whole cluster. The metadata records no reasons; they are inferred from what else changed.
package eventlog

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
)

// maxDetailed is the number of partitions with the same event and reason that get a line each. More are summarized in one line.
const maxDetailed = 10

// Log is a metadata watcher.
type Log struct {
	log  *slog.Logger
	last *controller.Image
}

// New returns a Log. Its first image is the baseline.
func New(log *slog.Logger) *Log { return &Log{log: log} }

// Apply logs how next differs from the previous image.
func (l *Log) Apply(next *controller.Image, c controller.Changes) {
	d := diff{before: l.last, after: next}
	l.last = next
	if d.before == nil {
		return
	}
	if c.All {
		for b := range next.Brokers() {
			d.logBroker(l.log, b.ID)
		}
		for t := range next.Topics() {
			d.addTopic(t)
		}
	} else {
		for _, id := range c.Brokers {
			d.logBroker(l.log, id)
		}
		for _, id := range c.Topics {
			if t, ok := next.TopicByID(id); ok {
				d.addTopic(t)
			}
		}
	}
	for _, g := range d.groups {
		g.write(l.log)
	}
}

// event is a kind of partition change with its cause.
type event struct {
	level           slog.Level
	message, reason string
	broker          int32 // the broker that the reason refers to
}

type change struct {
	topic         string
	before, after *controller.Partition
}

// reassignedAway reports whether a reassignment has removed a replica. One image can hold several changes, so the next reassignment may
// already be adding it again. The removal has then left a higher leader epoch, which a leader that shrinks its ISR does not.
func (c change) reassignedAway(id int32) bool {
	return !slices.Contains(c.after.Replicas, id) || slices.Contains(c.after.Adding, id) && c.after.LeaderEpoch > c.before.LeaderEpoch
}

// group collects the partitions that have the same event.
type group struct {
	event
	count int
	first []change
}

func (g *group) write(log *slog.Logger) {
	ctx := context.Background()
	if g.count > maxDetailed {
		var names []string
		for _, c := range g.first {
			names = append(names, fmt.Sprintf("%s:%d", c.topic, c.after.ID))
		}
		log.Log(ctx, g.level, g.message, "partitions", g.count, "reason", g.reason, "broker", g.broker, "first", names)
		return
	}
	for _, c := range g.first {
		log.Log(ctx, g.level, g.message, "topic", c.topic, "partition", c.after.ID, "reason", g.reason, "broker", g.broker,
			"leader", c.after.Leader, "previous_leader", c.before.Leader, "leader_epoch", c.after.LeaderEpoch, "isr", c.after.ISR, "previous_isr", c.before.ISR)
	}
}

type diff struct {
	losses        map[kafkaproto.TopicPartition]controller.PossibleLoss // see lossCause
	before, after *controller.Image
	groups        []*group
	departures    map[int32]string // caches departure
}

func (d *diff) add(e event, c change) {
	i := slices.IndexFunc(d.groups, func(g *group) bool { return g.event == e })
	if i < 0 {
		i = len(d.groups)
		d.groups = append(d.groups, &group{event: e})
	}
	g := d.groups[i]
	if g.count++; g.count <= maxDetailed {
		g.first = append(g.first, c)
	}
}

func (d *diff) logBroker(log *slog.Logger, id int32) {
	old, existed := d.before.Broker(id)
	b, exists := d.after.Broker(id)
	switch {
	case !exists:
		log.Info("broker unregistered", "broker", id)
	case !existed || b.Epoch != old.Epoch:
		log.Info("broker registered", "broker", id, "epoch", b.Epoch)
	case b.ShuttingDown && !old.ShuttingDown:
		log.Info("broker shutting down", "broker", id)
	case b.Fenced && old.Active():
		log.Warn("broker fenced", "broker", id, "reason", "session expired or connection lost")
	case b.Active() && !old.Active():
		log.Info("broker unfenced", "broker", id)
	}
}

func (d *diff) addTopic(t *controller.Topic) {
	old, ok := d.before.TopicByID(t.ID)
	if !ok {
		return
	}
	for i := range min(len(old.Partitions), len(t.Partitions)) {
		c := change{t.Name, old.Partitions[i], t.Partitions[i]}
		if c.before == c.after {
			continue
		}
		if c.before.Leader != c.after.Leader {
			d.add(d.leaderEvent(c), c)
		}
		for _, id := range c.before.ISR {
			if !slices.Contains(c.after.ISR, id) {
				level, reason := d.removal(c, id)
				d.add(event{level, "ISR shrank", reason, id}, c)
			}
		}
		for _, id := range c.after.ISR {
			if !slices.Contains(c.before.ISR, id) && id != c.after.Leader {
				d.add(event{slog.LevelInfo, "ISR expanded", "replica caught up", id}, c)
			}
		}
	}
}

func (d *diff) leaderEvent(c change) event {
	const changed = "partition leader changed"
	old, leader := c.before.Leader, c.after.Leader
	switch {
	case leader == controller.NoLeader:
		_, reason := d.removal(c, old)
		return event{slog.LevelWarn, "partition has no leader", reason, old}
	case d.compared(c):
		return event{slog.LevelWarn, changed, "most complete running replica after an unclean shutdown", leader}
	case d.lossCause(c) == controller.LossUnclean:
		return event{slog.LevelWarn, changed, "unclean election", leader}
	case old == controller.NoLeader:
		return event{slog.LevelInfo, changed, "eligible replica returned", leader}
	case !slices.Contains(c.after.ISR, old) || d.departure(old) != "" || d.slow(c, old):
		level, reason := d.removal(c, old)
		return event{level, changed, reason, old}
	case d.after.TakesNoLeaders(old):
		return event{slog.LevelInfo, changed, "broker drained", old}
	}
	return event{slog.LevelInfo, changed, "preferred leader election", leader}
}

// lossCause returns that of a possible loss which the change has recorded, or "".
func (d *diff) lossCause(c change) controller.LossCause {
	if d.losses == nil {
		d.losses = controller.UnprovenReplicas{Image: d.after}.NewLosses(d.before)
	}
	t, ok := d.after.Topic(c.topic)
	if !ok {
		return ""
	}
	return d.losses[kafkaproto.TopicPartition{Topic: t.ID, Partition: c.after.ID}].Cause
}

// compared reports whether the partition was waiting for a comparison of its replicas' logs, which has now chosen the
// leader.
func (d *diff) compared(c change) bool {
	t, ok := d.before.Topic(c.topic)
	if !ok {
		return false
	}
	unproven := controller.UnprovenReplicas{Image: d.before}.Of(t.ID, c.before)
	return slices.Contains(unproven, c.after.Leader) || slices.ContainsFunc(unproven, d.after.Active) && !slices.Contains(c.before.ELR, c.after.Leader)
}

// removal explains why a broker has left a partition's ISR or leadership.
func (d *diff) removal(c change, id int32) (slog.Level, string) {
	switch departure := d.departure(id); {
	case departure != "":
		return slog.LevelInfo, departure
	case c.reassignedAway(id):
		return slog.LevelInfo, "reassignment"
	case d.slow(c, id):
		return slog.LevelWarn, "slow disk"
	case id == c.before.Leader:
		return slog.LevelWarn, "replica failed"
	}
	return slog.LevelWarn, "replica fell behind or failed"
}

func (d *diff) slow(c change, id int32) bool {
	t, ok := d.after.Topic(c.topic)
	return ok && slices.Contains(controller.SlowReplicas{Image: d.after}.Of(t.ID, c.after), id)
}

// departure returns the reason why a broker went out of service, or "" if it has not.
func (d *diff) departure(id int32) string {
	reason, cached := d.departures[id]
	if cached {
		return reason
	}
	old, existed := d.before.Broker(id)
	switch b, exists := d.after.Broker(id); {
	case !exists:
		reason = "broker unregistered"
	case existed && b.Epoch != old.Epoch:
		reason = "broker restarted"
	case b.ShuttingDown || existed && old.ShuttingDown:
		reason = "controlled shutdown"
	case b.Fenced:
		reason = "broker fenced"
	}
	if d.departures == nil {
		d.departures = map[int32]string{}
	}
	d.departures[id] = reason
	return reason
}

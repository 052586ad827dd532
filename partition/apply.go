package partition

import (
	"maps"
	"math"
	"slices"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// Apply brings the partitions of this node from one metadata image to the next: it opens and deletes logs, begins leader epochs and
// applies configs. With the first image it also removes logs that the metadata does not list. When Apply returns, Partition finds
// all partitions of the new image. Apply may wait for the disk.
func (m *Manager) Apply(next *controller.Image, c controller.Changes) {
	m.applying.Lock()
	defer m.applying.Unlock()
	if m.closed {
		return
	}
	s := newStep(m, next, c)
	if s.broker {
		m.setThrottles()
	}
	if m.applied {
		s.last = m.image
	} else {
		s.resolveMoves()
	}
	s.resolveDoubts()
	s.noteUnflushed(c)
	s.find(c)
	s.open()
	s.publish()
	s.follow()
	s.delete()
	if c.All {
		s.removeStrays()
	} else if s.last != nil {
		s.deleteQuarantined(c)
	}
	s.reportLost()
	if !m.applied {
		m.resumeMoves()
	}
	m.applied = true
	m.proposals.logs.metadataChanged(c)
	m.proposals.disks.metadataChanged(s, c)
}

// step is the work of one Apply. It is collected first, so that the engine opens many logs with one call.
type step struct {
	m       *Manager
	next    *controller.Image
	last    *controller.Image                  // of the Apply before; nil in the first one, and in steps that repair something
	all     bool                               // the image is a new one as a whole
	broker  bool                               // what is set on brokers has changed, so topics' defaults may have
	configs map[string]bool                    // names of topics whose configs have changed
	topics  []*controller.Topic                // whose partitions have to be updated
	changed map[kafkaproto.TopicID]*hosted     // what replaces Manager.topics; nil for a topic that was deleted
	inDoubt map[kafkaproto.TopicPartition]bool // see isInDoubt
	missing map[kind][]missing                 // logs to open
	kinds   []kind                             // of missing, in the order in which they came up
	counts  map[*Dir]int                       // logs in each directory; nil until a new log needs a directory
	anew    map[kafkaproto.TopicPartition]bool // new partitions: no directory has a log of them
	lost    []kafkaproto.TopicPartition        // replicas that can't be served
	leaving []*Partition                       // of which this node has no replica any more

	defaults *topic // the settings of a topic without configs; nil until one came up
}

// kind is what logs must have in common so that one call of the engine opens them.
type kind struct {
	dir    *Dir
	config log.LogConfig
}

// missing is a log to open, and the topic that its partition is added to.
type missing struct {
	id   kafkaproto.TopicPartition
	into *hosted
}

func newStep(m *Manager, next *controller.Image, c controller.Changes) *step {
	s := &step{
		m: m, next: next, all: c.All, broker: c.ConfigsOf(controller.BrokerConfig), configs: make(map[string]bool),
		changed: make(map[kafkaproto.TopicID]*hosted), missing: make(map[kind][]missing),
		anew: make(map[kafkaproto.TopicPartition]bool),
	}
	for _, r := range c.Configs {
		if r.Kind == controller.TopicConfig {
			s.configs[r.Name] = true
		}
	}
	return s
}

// find collects the work that the changes cause.
func (s *step) find(c controller.Changes) {
	if s.all {
		s.changed = make(map[kafkaproto.TopicID]*hosted, s.next.NumTopics())
		for t := range s.next.Topics() {
			s.topic(t)
		}
		for _, id := range slices.SortedFunc(maps.Keys(s.m.topics), compareTopics) {
			if _, ok := s.next.TopicByID(id); !ok {
				s.leaveTopic(id)
			}
		}
		return
	}
	for _, id := range c.Topics {
		if t, ok := s.next.TopicByID(id); ok {
			s.topic(t)
		} else {
			s.leaveTopic(id)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.configs)) {
		if t, ok := s.next.Topic(name); ok {
			s.topic(t)
		}
	}
	if s.broker {
		for t := range s.next.Topics() {
			s.topic(t)
		}
	}
}

func hosts(p *controller.Partition, node int32) bool { return slices.Contains(p.Replicas, node) }

// topic collects the work for one topic of the image.
func (s *step) topic(t *controller.Topic) {
	if _, done := s.changed[t.ID]; done {
		return
	}
	old := s.m.topics[t.ID]
	h := &hosted{settings: s.settings(t, old).withOrigin(t.Origin), partitions: make([]*Partition, len(t.Partitions))}
	var told []*controller.Partition
	if old != nil {
		if copy(h.partitions, old.partitions); old.settings == h.settings {
			told = s.told(t)
		}
	}
	for i, part := range t.Partitions {
		p := h.partitions[i]
		if p != nil && i < len(told) && told[i] == part {
			continue
		}
		switch mine := hosts(part, s.m.nodeID); {
		case mine && p == nil:
			s.want(missing{kafkaproto.TopicPartition{Topic: t.ID, Partition: part.ID}, h})
		case mine:
			if old.settings != h.settings {
				s.reconfigure(p, h.settings)
			}
		case p != nil:
			s.leaving = append(s.leaving, p)
			h.partitions[i] = nil
		}
	}
	s.topics = append(s.topics, t)
	s.changed[t.ID] = h
}

func (s *step) want(w missing) {
	d := s.place(w.id)
	if d == nil {
		s.lost = append(s.lost, w.id)
		return
	}
	if err := s.discardStaleCopy(w); err != nil {
		s.offlineIf(w.id, err)
		s.m.openLater(w.id, d)
		return
	}
	k := kind{d, w.into.settings.log}
	if s.missing[k] == nil {
		s.kinds = append(s.kinds, k)
	}
	s.missing[k] = append(s.missing[k], w)
}

// settings returns a topic's settings: the known ones if its configs have not changed, else new ones.
func (s *step) settings(t *controller.Topic, old *hosted) *topic {
	if old != nil && !s.all && !s.broker && !s.configs[t.Name] {
		return old.settings
	}
	settings := s.newSettings(t.Name)
	settings.generation = s.next.Generation(t.ID)
	settings.held = s.next.BackStep() != ""
	if old != nil {
		settings.traffic = old.settings.traffic
	}
	return settings
}

// newSettings reads a topic's configs. That takes longer than all else that a start does for a topic, so it is done once for those without any.
func (s *step) newSettings(name string) *topic {
	overrides := s.next.Config(controller.TopicConfig, name)
	if len(overrides) == 0 && s.defaults != nil {
		return s.defaults.named(name)
	}
	settings, err := newTopic(name, s.m.config, overrides, FlushPolicy(s.m.config))
	if err != nil && s.m.events.BadConfig != nil {
		s.m.events.BadConfig(name, err)
	}
	if settings.log.Compact {
		settings.log.Replicas = replicaChecker{s.m}
	}
	if settings.iceberg && !settings.log.Tiered { // local retention loses no record
		settings.log.Hold = cleanupHold{s.m}
	}
	if settings.log.Tiered && s.m.carrier != nil {
		settings.log.Store = storeChecker{s.m}
	}
	if len(overrides) == 0 {
		s.defaults = settings
	}
	return settings
}

func (s *step) reconfigure(p *Partition, t *topic) {
	if p.topic.Load().mirror && !t.mirror { // nobody may write until the leader epoch that comes with this change has begun
		p.retire(notLeader, leaderHint{controller.NoLeader, kafkaproto.NoLeaderEpoch})
	}
	p.log().SetConfig(t.log)
	p.configure(t)
}

func (s *step) leaveTopic(id kafkaproto.TopicID) {
	h := s.m.topics[id]
	if h == nil {
		return
	}
	s.changed[id] = nil
	for _, p := range h.partitions {
		if p != nil {
			s.leaving = append(s.leaving, p)
		}
	}
}

// open has the engines open the missing logs, with one call for those that share a directory and a config. If a directory fails
// meanwhile, its new logs are made in another one.
func (s *step) open() {
	for i := 0; i < len(s.kinds); i++ {
		k := s.kinds[i]
		list := s.missing[k]
		delete(s.missing, k)
		ids := make([]kafkaproto.TopicPartition, len(list))
		for i, w := range list {
			ids[i] = w.id
		}
		logs, err := k.dir.Engine.CreateLogs(ids, k.config)
		if err != nil {
			s.offline(ids, err)
			s.notOpened(list, k.dir)
			continue
		}
		for i, w := range list {
			delete(s.m.lostLogs, w.id)
			logs[i].RepairOnce()
			w.into.partitions[w.id.Partition] = s.m.newPartition(w.id, stored{logs[i], k.dir}, w.into.settings)
		}
	}
}

// notOpened handles logs that a directory could not open. They are tried again later, or in another directory if this one has failed.
func (s *step) notOpened(list []missing, d *Dir) {
	failed := d.Failed() != nil
	for _, w := range list {
		if failed {
			s.anew[w.id] = !d.holds(w.id)
			s.want(w)
		} else {
			s.m.openLater(w.id, d)
		}
	}
}

func (s *step) offline(ids []kafkaproto.TopicPartition, err error) {
	if s.m.events.Offline != nil {
		s.m.events.Offline(ids, err)
	}
}

// publish makes the new image and its partitions visible to Manager.Partition.
func (s *step) publish() {
	m := s.m
	m.mu.Lock()
	defer m.mu.Unlock()
	m.image = s.next
	if len(m.topics) == 0 {
		m.topics = make(map[kafkaproto.TopicID]*hosted, len(s.changed))
	}
	for id, h := range s.changed {
		if h == nil {
			delete(m.topics, id)
		} else {
			m.topics[id] = h
		}
	}
}

// follow tells each partition who leads it.
func (s *step) follow() {
	for _, t := range s.topics {
		told := s.told(t)
		for i, p := range s.changed[t.ID].partitions {
			if p == nil || i < len(told) && told[i] == t.Partitions[i] || s.retireFailed(p, t.Partitions[i]) {
				continue
			}
			part := t.Partitions[i]
			if part.Leader != controller.NoLeader && slices.Contains(part.ISR, s.m.nodeID) {
				p.unproven.Store(false)
			}
			if part.Leader == s.m.nodeID {
				p.lead(decidedOf(part))
			} else {
				p.follow(leaderHint{part.Leader, part.LeaderEpoch}, slices.Contains(part.ISR, s.m.nodeID))
			}
		}
	}
}

// told returns what the partitions of a topic were told by the last Apply, or nil if all of them must be told again. A move changes one
// partition of a topic that may have thousands.
func (s *step) told(t *controller.Topic) []*controller.Partition {
	if s.last == nil || s.all || s.broker || s.configs[t.Name] || len(s.kinds) > 0 {
		return nil
	}
	if was, ok := s.last.TopicByID(t.ID); ok && was.Origin == t.Origin {
		return was.Partitions
	}
	return nil
}

// delete removes the partitions of which this node has no replica any more, and deletes their logs. There is one exception: if the
// image is new as a whole, a topic that it does not contain may not have been deleted, so removeStrays decides on those logs.
func (s *step) delete() {
	var ids []kafkaproto.TopicPartition
	for _, p := range s.leaving {
		part, known := s.next.Partition(p.id)
		// With backups Carrier.Sweep deletes what the store has, as a restore may need it yet.
		if c := s.m.carrier; c != nil && !known && !s.all && p.tiering.Load() != nil && !s.m.config.Bool("backup.enable") {
			defer c.Forget(p.storageID(), math.MaxInt32)
		}
		if known {
			p.retire(notLeader, leaderHint{part.Leader, part.LeaderEpoch})
		} else {
			p.retire(kafkaproto.ErrUnknownTopicOrPartition, leaderHint{controller.NoLeader, kafkaproto.NoLeaderEpoch})
		}
		p.log().SetListener(nil)
		s.offlineIf(p.id, s.m.endMove(p))
		if known || !s.all {
			ids = append(ids, p.id)
		}
	}
	s.deleteLogs(ids)
}

// deleteLogs deletes logs in all directories that work. Logs in a failed directory are removed at a later start.
func (s *step) deleteLogs(ids []kafkaproto.TopicPartition) {
	for _, d := range s.m.dirs {
		stored := slices.DeleteFunc(slices.Clone(ids), func(id kafkaproto.TopicPartition) bool { return !d.holds(id) })
		if len(stored) == 0 || d.Failed() != nil {
			continue
		}
		if err := d.Engine.DeleteLogs(stored...); err != nil {
			s.offline(stored, err)
			if d.Failed() == nil {
				s.m.deleteLater(stored)
			}
		}
	}
	for _, id := range ids {
		delete(s.m.lostLogs, id)
	}
}

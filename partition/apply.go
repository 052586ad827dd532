package partition

import (
	"maps"
	"math"
	"slices"
	"strconv"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
)

// Apply updates the replicas of this node to a new metadata image: it opens and deletes logs, applies configs, and
// makes replicas leaders or followers. It corresponds to Kafka's ReplicaManager.applyDelta. With a full image, such as
// the first, it also removes the logs that the metadata does not list. When Apply returns, Manager.Partition finds all
// replicas of the new image. Apply may wait for the disk.
//
// After an election, the step that matters is assignRoles. The steps before it find the changed topics and open their
// logs, and those after it remove replicas and send reports to the controller.
func (m *Manager) Apply(next *controller.Image, c controller.Changes) {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	if !m.closed {
		m.apply(next, c)
	}
}

// apply is Apply. applyMu is held.
func (m *Manager) apply(next *controller.Image, c controller.Changes) {
	m.reportRetry("diskless_gc", m.referencing.load(m))
	s := newApplyStep(m, next, c)
	if c.ConfigsOf(controller.BrokerConfig) || c.Features || m.applied && next.GoingBack() != m.image.Load().GoingBack() {
		m.setThrottles()
		inherited := inheritedSettings(m.config, next)
		s.defaultsChanged = !slices.Equal(inherited, m.inherited)
		m.inherited = inherited
	}
	m.fetchers.resize() // the default depends on the number of brokers
	if m.applied {
		s.prev = m.image.Load()
	} else {
		s.resolveMoves()
	}
	s.resolveDoubts()
	s.noteUnflushed(c)
	s.collectChanges(c)
	m.referencing.save(m)
	s.open()
	s.publish()
	s.assignRoles()
	s.removeLeaving()
	if c.All {
		s.removeStrays()
	} else if s.prev != nil {
		s.deleteQuarantined(c)
	}
	s.reportLost()
	if !m.applied {
		m.resumeMoves()
	}
	m.applied = true
	m.logReports.metadataChanged(c) // reports the logs of leaderless partitions (log_reports.go)
	m.disks.metadataChanged(s, c)   // reports replicas on slow disks (slow_disks.go)
	if (controller.AckClaims{Image: next}).Changed(c) {
		m.claims.metadataChanged()
	}
}

// inheritedSettings returns the dynamic broker configs and the features on which all topics depend. Only a change of one
// reconfigures all partitions, which delays elections on a large node. A drain or a throttle does not.
func inheritedSettings(c *config.Config, image *controller.Image) []string {
	values := []string{
		image.BackStep(), strconv.FormatBool(image.GoingBack()), strconv.FormatBool(image.Features()[controller.StreambusVersion] >= controller.FlushPolicyLevel),
		strconv.FormatBool(canPack(image)),
		strconv.Itoa(int(image.MinISR("", c))), strconv.Itoa(int(image.MinISR(kafkaproto.TransactionsTopic, c))), // each kind of topic
	}
	for _, k := range config.Keys() {
		if k.Scope == config.TopicScope {
			value, _ := c.TopicDefault(k.Name)
			values = append(values, value)
		}
	}
	return values
}

// applyStep holds the work of one Apply. The work is collected first, so that the storage engine can open many logs in
// one call.
type applyStep struct {
	m               *Manager
	next            *controller.Image
	prev            *controller.Image                   // the previous image; nil in the first Apply, and in retries and repairs
	fullImage       bool                                // next replaces the whole image
	defaultsChanged bool                                // see inheritedSettings
	changedConfigs  map[string]bool                     // names of topics whose configs have changed
	topics          []*controller.Topic                 // topics whose partitions must be updated
	changed         map[kafkaproto.TopicID]*hostedTopic // new entries of Manager.topics; nil for a deleted topic
	inDoubt         map[kafkaproto.TopicPartition]bool  // see isInDoubt
	missing         map[logGroup][]missingLog           // logs to open
	groups          []logGroup                          // the keys of missing, in insertion order
	counts          map[*Dir]int                        // logs per directory; nil until a new log needs a directory
	newLogs         map[kafkaproto.TopicPartition]bool  // partitions of which no directory has a log
	lost            []kafkaproto.TopicPartition         // replicas that cannot be served
	leaving         []*Partition                        // replicas that are no longer assigned to this node

	defaults *topicSettings // the settings of topics without configs; nil until first needed
}

// logGroup identifies the logs that the storage engine can open in one call.
type logGroup struct {
	dir    *Dir
	config log.LogConfig
}

// missingLog is a log to open, and the topic to which its partition is added.
type missingLog struct {
	id   kafkaproto.TopicPartition
	into *hostedTopic
}

func newApplyStep(m *Manager, next *controller.Image, c controller.Changes) *applyStep {
	s := &applyStep{
		m: m, next: next, fullImage: c.All, changedConfigs: make(map[string]bool),
		changed: make(map[kafkaproto.TopicID]*hostedTopic), missing: make(map[logGroup][]missingLog),
		newLogs: make(map[kafkaproto.TopicPartition]bool),
	}
	for _, r := range c.Configs {
		if r.Kind == controller.TopicConfig {
			s.changedConfigs[r.Name] = true
		}
	}
	return s
}

// collectChanges collects the work for all topics that the changes affect.
func (s *applyStep) collectChanges(c controller.Changes) {
	if s.fullImage {
		s.changed = make(map[kafkaproto.TopicID]*hostedTopic, s.next.NumTopics())
		for t := range s.next.Topics() {
			s.collectTopic(t)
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
			s.collectTopic(t)
		} else {
			s.leaveTopic(id)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(s.changedConfigs)) {
		if t, ok := s.next.Topic(name); ok {
			s.collectTopic(t)
		}
	}
	if s.defaultsChanged {
		for t := range s.next.Topics() {
			s.collectTopic(t)
		}
	}
}

func hasReplica(p *controller.Partition, node int32) bool { return slices.Contains(p.Replicas, node) }

// collectTopic collects the work for one topic of the image.
func (s *applyStep) collectTopic(t *controller.Topic) {
	if _, done := s.changed[t.ID]; done {
		return
	}
	old := s.m.topics[t.ID]
	h := &hostedTopic{settings: s.settings(t, old).withOrigin(t.Origin), partitions: make([]*Partition, len(t.Partitions))}
	var previous []*controller.Partition
	if old != nil {
		if copy(h.partitions, old.partitions); old.settings == h.settings {
			previous = s.previousStates(t)
		}
	}
	for i, part := range t.Partitions {
		p := h.partitions[i]
		if p != nil && i < len(previous) && previous[i] == part {
			continue
		}
		switch assigned := hasReplica(part, s.m.nodeID); {
		case assigned && p == nil:
			s.requestOpen(missingLog{kafkaproto.TopicPartition{Topic: t.ID, Partition: part.ID}, h})
		case assigned:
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

// requestOpen chooses a directory for a log, and adds the log to those that open will open or create.
func (s *applyStep) requestOpen(w missingLog) {
	d := s.chooseDir(w.id)
	if d == nil {
		s.lost = append(s.lost, w.id)
		return
	}
	if err := s.discardStaleCopy(w); err != nil {
		s.emitOfflineOnError(w.id, err)
		s.m.openLater(w.id, d)
		return
	}
	k := logGroup{d, w.into.settings.log}
	if s.missing[k] == nil {
		s.groups = append(s.groups, k)
	}
	s.missing[k] = append(s.missing[k], w)
}

// settings returns a topic's settings. It reuses the current ones unless a config has changed.
func (s *applyStep) settings(t *controller.Topic, old *hostedTopic) *topicSettings {
	if old != nil && !s.fullImage && !s.defaultsChanged && !s.changedConfigs[t.Name] {
		return old.settings
	}
	settings := s.newSettings(t.Name)
	settings.rules.MinInSync = s.next.MinISR(t.Name, s.m.config)
	settings.generation = s.next.Generation(t.ID)
	if settings.disklessUntil = s.next.DisklessDisabledIn(t.ID); settings.disklessUntil > 0 {
		settings.log.References = true
	}
	settings = s.m.referencing.adjust(t.ID, settings)
	settings.packs = settings.permitsPacking() && canPack(s.next)
	settings.writesBlocked = s.next.BackStep() != ""
	settings.onlyMarkers = nil
	if s.next.GoingBack() && !kafkaproto.InternalTopic(t.Name) && !t.KeepsLost() {
		settings.onlyMarkers = errLinkBack
	}
	settings.log.SuspendRetention = settings.onlyMarkers != nil && !settings.log.Tiered // local retention loses no record
	if old != nil {
		settings.traffic = old.settings.traffic
	}
	return settings
}

// newSettings parses a topic's configs. That is the most expensive part of starting a topic, so topics without configs
// share one result.
func (s *applyStep) newSettings(name string) *topicSettings {
	overrides := s.next.Config(controller.TopicConfig, name)
	if len(overrides) == 0 && s.defaults != nil {
		return s.defaults.named(name)
	}
	settings, err := newTopicSettings(name, s.m.config, overrides)
	if err != nil && s.m.events.BadConfig != nil {
		s.m.events.BadConfig(name, err)
	}
	if settings.log.Compact {
		settings.log.Replicas = replicaChecker{s.m}
	}
	s.m.holdCleanup(settings)
	if settings.log.Tiered && s.m.carrier != nil {
		settings.log.Store = storeChecker{s.m}
	}
	if len(overrides) == 0 {
		s.defaults = settings
	}
	return settings
}

func (s *applyStep) reconfigure(p *Partition, t *topicSettings) {
	if p.topic.Load().mirror && !t.mirror { // reject writes until the promoted mirror's new leader epoch has begun
		p.stopServing(errNotLeader, leaderHint{controller.NoLeader, kafkaproto.NoLeaderEpoch})
	}
	p.log().SetConfig(t.log)
	p.configure(t)
}

func (s *applyStep) leaveTopic(id kafkaproto.TopicID) {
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

// open opens or creates the missing logs, with one call to the storage engine per directory and config. If a directory
// fails meanwhile, its new logs are created in another one.
func (s *applyStep) open() {
	for i := 0; i < len(s.groups); i++ {
		k := s.groups[i]
		list := s.missing[k]
		delete(s.missing, k)
		ids := make([]kafkaproto.TopicPartition, len(list))
		for i, w := range list {
			ids[i] = w.id
		}
		logs, err := k.dir.Engine.CreateLogs(ids, k.config)
		if err != nil {
			s.emitOffline(ids, err)
			s.handleOpenFailure(list, k.dir)
			continue
		}
		for i, w := range list {
			delete(s.m.lostLogs, w.id)
			logs[i].RepairOnce()
			w.into.partitions[w.id.Partition] = s.m.newPartition(w.id, logLocation{logs[i], k.dir}, w.into.settings)
		}
	}
}

// handleOpenFailure handles logs that a directory could not open. They are retried later or, if the directory has
// failed, placed in another one.
func (s *applyStep) handleOpenFailure(list []missingLog, d *Dir) {
	failed := d.Failed() != nil
	for _, w := range list {
		if failed {
			s.newLogs[w.id] = !d.hasLog(w.id)
			s.requestOpen(w)
		} else {
			s.m.openLater(w.id, d)
		}
	}
}

func (s *applyStep) emitOffline(ids []kafkaproto.TopicPartition, err error) {
	if s.m.events.Offline != nil {
		s.m.events.Offline(ids, err)
	}
}

// publish makes the new image and its partitions visible to Manager.Partition.
func (s *applyStep) publish() {
	m := s.m
	m.mu.Lock()
	defer m.mu.Unlock()
	m.image.Store(s.next) // first, so that no partition is newer than the image
	if len(m.topics) == 0 {
		m.topics = make(map[kafkaproto.TopicID]*hostedTopic, len(s.changed))
	}
	for id, h := range s.changed {
		if h == nil {
			delete(m.topics, id)
			m.lookup.Delete(id)
		} else {
			m.topics[id] = h
			m.lookup.Store(id, h)
		}
	}
}

// assignRoles makes each changed replica a leader or a follower, according to the new image.
func (s *applyStep) assignRoles() {
	for _, t := range s.topics {
		previous := s.previousStates(t)
		for i, p := range s.changed[t.ID].partitions {
			if p == nil || i < len(previous) && previous[i] == t.Partitions[i] || s.stopIfDirFailed(p, t.Partitions[i]) {
				continue
			}
			part := t.Partitions[i]
			if part.Leader != controller.NoLeader && slices.Contains(part.ISR, s.m.nodeID) {
				p.mayLackTombstones.Store(false)
			}
			if part.Leader == s.m.nodeID {
				p.becomeLeader(decidedOf(part))
			} else {
				p.becomeFollower(leaderHint{part.Leader, part.LeaderEpoch}, slices.Contains(part.ISR, s.m.nodeID))
			}
			p.updateReliance(s.next, part)
		}
	}
}

// previousStates returns the partition states that the previous Apply applied to a topic, or nil if all of its
// partitions must be updated. Callers skip the unchanged partitions, because a reassignment changes one partition of a
// topic that may have thousands.
func (s *applyStep) previousStates(t *controller.Topic) []*controller.Partition {
	if s.prev == nil || s.fullImage || s.defaultsChanged || s.changedConfigs[t.Name] || len(s.groups) > 0 {
		return nil
	}
	if was, ok := s.prev.TopicByID(t.ID); ok && was.Origin == t.Origin {
		return was.Partitions
	}
	return nil
}

// removeLeaving stops the replicas that are no longer assigned to this node, and deletes their logs. There is one
// exception: a topic that is missing from a full image has not necessarily been deleted, so removeStrays decides about
// its logs.
func (s *applyStep) removeLeaving() {
	var ids []kafkaproto.TopicPartition
	for _, p := range s.leaving {
		part, known := s.next.Partition(p.id)
		// With backups enabled, a restore may still need the tiered objects, so Carrier.Sweep deletes them later.
		if c := s.m.carrier; c != nil && !known && !s.fullImage && p.tiering.Load() != nil && !s.m.config.Bool("backup.enable") {
			defer c.Forget(p.storageID(), math.MaxInt32)
		}
		if known {
			p.stopServing(errNotLeader, leaderHint{part.Leader, part.LeaderEpoch})
		} else {
			p.stopServing(kafkaproto.ErrUnknownTopicOrPartition, leaderHint{controller.NoLeader, kafkaproto.NoLeaderEpoch})
		}
		p.log().SetListener(nil)
		s.emitOfflineOnError(p.id, s.m.endMove(p))
		if known || !s.fullImage {
			ids = append(ids, p.id)
		}
	}
	s.deleteLogs(ids)
}

// deleteLogs deletes logs from all online directories. Logs in a failed directory are removed at a later start.
func (s *applyStep) deleteLogs(ids []kafkaproto.TopicPartition) {
	for _, d := range s.m.dirs {
		stored := slices.DeleteFunc(slices.Clone(ids), func(id kafkaproto.TopicPartition) bool { return !d.hasLog(id) })
		if len(stored) == 0 || d.Failed() != nil {
			continue
		}
		if err := d.Engine.DeleteLogs(stored...); err != nil {
			s.emitOffline(stored, err)
			if d.Failed() == nil {
				s.m.deleteLater(stored)
			}
		}
	}
	for _, id := range ids {
		delete(s.m.lostLogs, id)
	}
}

// discardStaleCopy deletes the existing log of a compacted partition that a reassignment is adding to this node. The log may date from
// an earlier assignment that ended while the node was down, and tombstones and markers have been expiring since. An interrupted copy
// looks the same, and starts over too. Without a leader the log stays, because it may be the best copy left.
func (s *applyStep) discardStaleCopy(w missingLog) error {
	self := s.m.nodeID
	p, ok := s.next.Partition(w.id)
	if !ok || !w.into.settings.log.Compact || p.Leader == controller.NoLeader {
		return nil
	}
	if !slices.Contains(p.Adding, self) || slices.Contains(p.ISR, self) || slices.Contains(p.ELR, self) {
		return nil
	}
	for _, d := range s.m.dirs {
		if d.hasLog(w.id) && d.Failed() == nil {
			if err := deleteDurably(d, w.id); err != nil {
				return err
			}
		}
	}
	return nil
}

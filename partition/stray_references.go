package partition

// A log can have references although the metadata does not say so: it is quarantined, the metadata was restored from before its topic became
// diskless, or the disk is a snapshot from before the topic became ordinary again. These stray references must keep their WAL objects, and must
// not reach consumers. Finding them by reading every log would take hours, so each data directory lists the topics whose logs may have
// references. The metadata adds a topic to that list, but only a search of its logs removes it.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore/diskless"
)

// referencingFile has one topic ID per line. All data directories have the same list, because logs move between them.
const referencingFile = "diskless-topics"

// referencingTopics is the content of referencingFile. Manager.applyMu guards it.
type referencingTopics struct {
	ids      map[kafkaproto.TopicID]bool
	loaded   bool
	unsaved  bool
	searches map[*log.Log]*diskless.ReferenceSearch // of logs that are not replicas
}

// load adds the lists of all online directories, unless it has succeeded before.
func (r *referencingTopics) load(m *Manager) (err error) {
	if r.loaded {
		return nil
	}
	for _, d := range m.dirs {
		if d.Failed() != nil {
			continue
		}
		name := filepath.Join(d.Path, referencingFile)
		data, readErr := m.env.FS.ReadFile(name)
		if !errors.Is(readErr, fs.ErrNotExist) {
			err = errors.Join(err, readErr)
		}
		for line := range strings.FieldsSeq(string(data)) {
			id, parseErr := kafkaproto.ParseTopicID(line)
			if parseErr != nil {
				err = fmt.Errorf("%s is corrupt; remove it: %w", name, parseErr)
				continue
			}
			r.add(id)
		}
	}
	r.loaded = err == nil
	return err
}

func (r *referencingTopics) add(id kafkaproto.TopicID) {
	if r.ids == nil {
		r.ids = map[kafkaproto.TopicID]bool{}
	}
	r.unsaved = r.unsaved || !r.ids[id]
	r.ids[id] = true
}

// save writes the list if it has changed. After a failure, the next call tries again.
func (r *referencingTopics) save(m *Manager) {
	if !r.unsaved || !r.loaded {
		return
	}
	var data []byte
	for _, id := range slices.SortedFunc(maps.Keys(r.ids), compareTopics) {
		data = fmt.Appendln(data, id)
	}
	var err error
	for _, d := range m.dirs {
		if d.Failed() == nil {
			err = errors.Join(err, m.env.FS.WriteFileAtomic(filepath.Join(d.Path, referencingFile), data))
		}
	}
	r.unsaved = err != nil
	m.reportRetry("diskless_gc", err)
}

// adjust lists a topic that may have references by the metadata, and returns the settings with which the logs of a listed one are read.
func (r *referencingTopics) adjust(id kafkaproto.TopicID, settings *topicSettings) *topicSettings {
	if settings.log.References {
		r.add(id)
	} else if r.ids[id] {
		settings = settings.named(settings.name) // topics without configs share theirs
		settings.log.References = true
		settings.log.Compact = false
	}
	return settings
}

// acceptsReferences reports whether the metadata allows references. Otherwise neither a leader nor a follower appends one.
func (t *topicSettings) acceptsReferences() bool { return t.diskless || t.disklessUntil > 0 }

func (t *topicSettings) strayReferences() bool { return t.log.References && !t.acceptsReferences() }

// straySearch is a log of a listed topic. replica is nil unless it is served.
type straySearch struct {
	log     *log.Log
	search  *diskless.ReferenceSearch
	replica *Partition
}

// FindStrayReferences searches all logs on the node's disks that may have references, except the replicas that an image knows as such.
// Topics without any become ordinary. If ctx ends, the next call continues the search.
func (m *Manager) FindStrayReferences(ctx context.Context, image *controller.Image) (strays []diskless.StrayLog, err error) {
	searches, ordinary, err := m.referencing.plan(m, image)
	if err != nil {
		return nil, err
	}
	for _, s := range searches {
		id := s.log.ID()
		oldest, err := s.search.Oldest(ctx, s.log, s.log.Ends().Written)
		if err != nil {
			return nil, fmt.Errorf("searching log %s for references: %w", id, err)
		}
		found := oldest != math.MaxUint32
		if found {
			strays = append(strays, diskless.StrayLog{ID: id, Oldest: oldest})
			delete(ordinary, id.Topic)
		}
		if s.replica != nil {
			s.replica.foundReferences.Store(found)
		}
	}
	m.referencing.remove(m, ordinary)
	return strays, nil
}

func knowsReferences(image *controller.Image, id kafkaproto.TopicID) bool {
	t, ok := image.TopicByID(id)
	return ok && image.HasReferences(t)
}

// plan returns the logs to search, and the listed topics whose logs are all among them and can get no further reference.
func (r *referencingTopics) plan(m *Manager, image *controller.Image) (searches []straySearch, ordinary map[kafkaproto.TopicID]bool, err error) {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	if err := r.load(m); err != nil || len(r.ids) == 0 {
		return nil, nil, err
	}
	ordinary = maps.Clone(r.ids)
	maps.DeleteFunc(ordinary, func(id kafkaproto.TopicID, _ bool) bool {
		return knowsReferences(image, id) || knowsReferences(m.image.Load(), id)
	})
	previous := r.searches
	r.searches = map[*log.Log]*diskless.ReferenceSearch{}
	for _, l := range r.logs(m) {
		id := l.ID()
		part, known := image.Partition(id)
		switch p := m.topics[id.Topic].partition(id.Partition); {
		case p == nil || p.log() != l:
			r.searches[l] = cmp.Or(previous[l], new(diskless.ReferenceSearch))
			searches = append(searches, straySearch{l, r.searches[l], nil})
		case !known || !hasReplica(part, m.nodeID) || !knowsReferences(image, id.Topic):
			searches = append(searches, straySearch{l, &p.references, p})
		default:
			p.foundReferences.Store(false)
		}
	}
	return searches, ordinary, nil
}

// logs returns the logs of the listed topics in all online directories.
func (r *referencingTopics) logs(m *Manager) (logs []*log.Log) {
	for _, d := range m.dirs {
		if d.Failed() != nil {
			continue
		}
		logs = append(logs, log.QuarantinedLogs(d.Engine)...)
		for _, id := range d.Engine.Logs() {
			if l, ok := d.Engine.Log(id); ok {
				logs = append(logs, l)
			}
		}
	}
	return slices.DeleteFunc(logs, func(l *log.Log) bool { return !r.ids[l.ID().Topic] })
}

// remove removes topics from the list, and derives their settings again.
func (r *referencingTopics) remove(m *Manager, topics map[kafkaproto.TopicID]bool) {
	m.applyMu.Lock()
	defer m.applyMu.Unlock()
	if m.closed || !m.applied {
		return
	}
	image := m.image.Load()
	var changes controller.Changes
	for id := range topics {
		delete(r.ids, id) // adjust adds it again if the topic has become diskless during the search
		r.unsaved = true
		if t, ok := image.TopicByID(id); ok {
			changes.Configs = append(changes.Configs, controller.ConfigResource{Kind: controller.TopicConfig, Name: t.Name})
		}
	}
	if len(changes.Configs) > 0 {
		m.apply(image, changes)
	}
	r.save(m)
}

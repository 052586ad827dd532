package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/internal/textfile"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/takeover"
)

// ImportOptions say how to import.
type ImportOptions struct {
	DryRun bool
	Copy   bool   // copy the segments instead of linking them
	Topics string // a file with the output of kafka-topics --describe, for a Kafka with ZooKeeper
	// Progress is told of steps, two for each segment, on any goroutine. It may be nil.
	Progress func(done, total int64)
}

// Summary is what an import has taken, or would.
type Summary struct {
	Cluster    string   `json:"cluster"`
	Node       int32    `json:"node"`
	Dirs       []string `json:"dirs"`
	Topics     int      `json:"topics"`
	ACLs       int      `json:"acls"`
	Users      int      `json:"credentials"`
	Partitions int      `json:"partitions"` // on this node
	Segments   int      `json:"segments"`
	Bytes      int64    `json:"bytes"`
	Notes      []string `json:"notes"` // what was left out or recovered
}

// importer is one import.
type importer struct {
	*Layout
	fs      env.FS
	o       ImportOptions
	kafka   []*kafkaDir // one for each of Layout.all
	image   *controller.Image
	logs    []*kafkaLog
	state   state
	summary Summary
	steps   atomic.Int64
	total   int64
}

// Import makes this node's data directories. It reads and checks everything before it writes anything, and the directories appear by a
// rename. After an error or a kill it can be repeated.
func (l *Layout) Import(o ImportOptions) (*Summary, error) {
	im := &importer{Layout: l, fs: l.env.FS, o: o, summary: Summary{Node: l.node, Notes: []string{}}}
	im.state = state{Version: stateVersion, ID: l.env.Rand.Uint64(), Clean: true}
	err := im.run()
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w: run StreamBus as the user that Kafka ran as", err)
	}
	return &im.summary, err
}

func (im *importer) run() error {
	if err := im.identifyDirs(); err != nil {
		return err
	}
	locks, err := lockAll(im.fs, im.all())
	if err != nil {
		return err
	}
	defer locks.release()
	for _, step := range []func() error{im.readMetadata, im.checkEarlierImport, im.findLogs, im.choosePlaces, im.loadLogs, im.checkRoom} {
		if err := step(); err != nil {
			return err
		}
	}
	if im.o.DryRun {
		return nil
	}
	return im.write()
}

func (im *importer) note(format string, args ...any) {
	im.summary.Notes = append(im.summary.Notes, fmt.Sprintf(format, args...))
}

func (im *importer) stepDone() {
	if done := im.steps.Add(1); im.o.Progress != nil {
		im.o.Progress(done, im.total)
	}
}

func (im *importer) identifyDirs() error {
	for _, path := range im.all() {
		d, err := identify(im.fs, path, im.node)
		if err != nil {
			return err
		}
		if err := checkOwner(im.fs, path); err != nil && !im.o.Copy {
			return fmt.Errorf("%w, or pass --copy", err)
		}
		for _, other := range im.kafka {
			switch {
			case other.cluster != d.cluster:
				return fmt.Errorf("%s belongs to cluster %s, and %s to %s: correct log.dirs", path, d.cluster, other.path, other.cluster)
			case other.path == path || d.id != "" && other.id == d.id:
				return fmt.Errorf("%s and %s are the same directory, or one is a copy: correct log.dirs", other.path, path)
			}
		}
		im.kafka = append(im.kafka, d)
	}
	im.summary.Cluster, im.state.ZooKeeper = im.kafka[0].cluster, im.kafka[0].zooKeeper
	return nil
}

func (im *importer) readMetadata() error {
	read := im.readKRaft
	if im.state.ZooKeeper {
		read = im.readDescribed
	}
	m, err := read()
	if err != nil {
		return err
	}
	image, leftOut, err := m.Image(im.summary.Cluster, uint32(im.state.ID))
	if err != nil {
		return err
	}
	s := &im.summary
	s.Topics, s.ACLs, s.Users, s.Notes = image.NumTopics(), image.Rules().Len(), len(m.Users()), append(s.Notes, leftOut...)
	if im.image = image; !im.state.ZooKeeper {
		im.image, err = takeover.WithOrigin(image)
	}
	return err
}

func (im *importer) readKRaft() (*takeover.Metadata, error) {
	dir := filepath.Join(im.metadataDir, metadataLog)
	switch {
	case im.o.Topics != "":
		return nil, errors.New("this Kafka uses KRaft, not ZooKeeper: omit --topics")
	case !exists(im.fs, dir):
		return nil, fmt.Errorf("%s is missing: set log.dirs and metadata.log.dir as Kafka had them", dir)
	}
	m, err := ReadMetadata(im.fs, dir)
	if err != nil {
		return nil, err
	}
	if im.controller && max(im.voters, 1) < len(m.Voters) {
		return nil, fmt.Errorf("any of Kafka's voters %v may have the newest metadata: list them all in controller.quorum.bootstrap.servers", m.Voters)
	}
	if b := m.Brokers()[im.node]; b != nil {
		for _, id := range b.Directories {
			if text := kafkaproto.TopicID(id).String(); !slices.ContainsFunc(im.kafka, func(d *kafkaDir) bool { return d.id == text }) {
				return nil, fmt.Errorf("node %d had a directory with directory.id %s, which is missing: add it to log.dirs", im.node, text)
			}
		}
	}
	im.state.Epoch, im.state.End, im.state.LastRun = int32(m.Epoch), int64(m.End), im.lastRun(m)
	return m, nil
}

func (im *importer) readDescribed() (*takeover.Metadata, error) {
	if im.o.Topics == "" {
		return nil, fmt.Errorf("%s belongs to a Kafka with ZooKeeper: migrate it to KRaft with Kafka 3.9, or give --topics with the output of kafka-topics --describe", im.dirs[0])
	}
	text, err := textfile.Read(im.fs.ReadFile, im.o.Topics)
	if err != nil {
		return nil, err
	}
	m, err := takeover.ReadDescribedTopics(string(text))
	if err != nil {
		return nil, fmt.Errorf("%s is %w", im.o.Topics, err)
	}
	if len(m.Brokers()) > 1 && im.voters == 0 {
		return nil, fmt.Errorf("%s lists %d brokers, but this node would bootstrap a single-node cluster: set controller.quorum.voters on all nodes", im.o.Topics, len(m.Brokers()))
	}
	im.state.LastRun = im.lastRunWithZooKeeper()
	im.note("ACLs, users, quotas and dynamic configs of brokers stay in ZooKeeper: create them again")
	return m, nil
}

// checkEarlierImport refuses to replace directories that have newer records than Kafka's.
func (im *importer) checkEarlierImport() error {
	for _, dir := range im.dirs {
		own := ownDir(im.fs, dir)
		if own == "" || !exists(im.fs, filepath.Join(own, servedFile)) {
			continue
		}
		earlier, err := readState(im.fs, own)
		if err != nil {
			return err
		}
		if earlier.LastRun == im.state.LastRun {
			return fmt.Errorf("%s is imported already, and StreamBus has run there: use streambus serve, or move %s away to start over", dir, own)
		}
	}
	return nil
}

func (im *importer) findLogs() error {
	found := map[takeover.LogName]*kafkaLog{}
	for _, d := range im.kafka[:len(im.dirs)] {
		notes, err := d.readCheckpoints(im.fs)
		if err != nil {
			return err
		}
		if im.summary.Notes = append(im.summary.Notes, notes...); !d.clean && im.broker {
			im.state.Clean = false
			im.note("%s was not shut down cleanly: its logs are read from their recovery points", d.path)
		}
		names, err := im.fs.List(d.path)
		if err != nil {
			return err
		}
		for _, text := range names {
			name, ok := takeover.ParseLogName(text)
			if isUnservedLog(text) {
				im.note("%s is skipped: Kafka does not serve it", filepath.Join(d.path, text))
			}
			if !ok || text == metadataLog || !isDir(im.fs, filepath.Join(d.path, text)) {
				continue
			}
			if other := found[name]; other != nil {
				return fmt.Errorf("%s is in both %s and %s: move the older one out of log.dirs, and keep it until you have checked that no records are missing", name, other.dir.path, d.path)
			}
			found[name] = &kafkaLog{fs: im.fs, dir: d, name: name}
			im.logs = append(im.logs, found[name])
		}
	}
	if err := inParallel(len(im.logs), im.listLog); err != nil {
		return err
	}
	return im.compareWithMetadata(found)
}

func (im *importer) listLog(i int) (err error) {
	l := im.logs[i]
	l.id, err = readOptional(im.fs, filepath.Join(l.path(), topicIDFile), func(data []byte) (id kafkaproto.TopicID, err error) {
		if len(data) > 0 {
			return takeover.ReadTopicID(data)
		}
		if t, ok := im.image.Topic(l.name.Topic); ok {
			id = t.ID // Kafka was killed before it wrote the file
		}
		return id, nil
	})
	if err == nil {
		l.logFiles, err = listLog(im.fs, l.path())
	}
	return err
}

// compareWithMetadata names logs without metadata, and the other way round. The first are linked all the same, because another node may have
// newer metadata. If none has, the node puts them aside when it starts.
func (im *importer) compareWithMetadata(found map[takeover.LogName]*kafkaLog) error {
	for _, l := range im.logs {
		p, ok := im.image.Partition(kafkaproto.TopicPartition{Topic: l.id, Partition: kafkaproto.PartitionID(l.name.Partition)})
		if !ok || !slices.Contains(p.Replicas, im.node) {
			im.note("%s is skipped: the metadata has no such replica (topic id %s)", l.path(), l.id)
		}
	}
	im.logs = slices.DeleteFunc(im.logs, func(l *kafkaLog) bool { return l.id == kafkaproto.TopicID{} })
	for t := range im.image.Topics() {
		for _, p := range t.Partitions {
			name := takeover.LogName{Topic: t.Name, Partition: int32(p.ID)}
			if l := found[name]; l != nil && l.id == t.ID || !slices.Contains(p.Replicas, im.node) {
				continue
			}
			if inSync := slices.Contains(p.ISR, im.node) || slices.Contains(p.ELR, im.node); inSync && im.state.Clean && found[name] == nil {
				return fmt.Errorf("%s is missing from log.dirs: add the directory that has it, or create an empty directory of that name to import without its records", name)
			}
			im.note("%s has no log on this node, and begins empty here", name)
		}
	}
	return nil
}

func (im *importer) loadLogs() error {
	for _, l := range im.logs {
		im.total += 2 * int64(len(l.segments))
	}
	if err := inParallel(len(im.logs), func(i int) error { return im.logs[i].load(im.stepDone) }); err != nil {
		return err
	}
	s := &im.summary
	for _, l := range im.logs {
		s.Partitions, s.Segments, s.Notes = s.Partitions+1, s.Segments+len(l.segments), append(s.Notes, l.notes...)
		for _, facts := range l.facts {
			s.Bytes += facts.bytes
		}
		if slices.ContainsFunc(l.facts, func(f segmentFacts) bool { return f.old }) {
			im.note("%s has segments from before Kafka 0.11, which are copied in format v2", l.name)
		}
	}
	return nil
}

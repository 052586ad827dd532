package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/kafkaimport"
)

// ImportOptions say how to import.
type ImportOptions struct {
	DryRun bool
	Copy   bool // copy the segments instead of linking them
	// For a Kafka with ZooKeeper: files with the output of kafka-topics --describe, kafka-acls --list and kafka-configs --describe.
	// The last two may be "none".
	Topics, ACLs, Configs string
	// Sources are those of the configuration. Their file and environment are taken for Kafka's, to compare what they mean to both programs.
	Sources config.Sources
	// For a dry run: the properties that the configuration has ignored, and an optional check whether a node would start.
	UnknownProperties []string
	CheckConfig       func(*config.Config) error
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
	Quotas     int      `json:"quotas"`
	Partitions int      `json:"partitions"` // on this node
	Segments   int      `json:"segments"`
	Bytes      int64    `json:"bytes"`
	Notes      []string `json:"notes"` // what was left out or recovered
	// Differences are those from Kafka that this cluster would notice. Only a dry run has them.
	Differences []string `json:"differences,omitempty"`
}

// importer is one import.
type importer struct {
	*Layout
	fs      env.FS
	o       ImportOptions
	kafka   []*kafkaDir       // one for each of Layout.all
	image   *controller.Image // nil if the metadata is unreadable
	logs    []*kafkaLog
	state   state
	summary Summary
	steps   atomic.Int64
	total   int64

	kafkaConfig *kafkaConfig
	registered  []controller.Listener // what this broker last advertised, according to KRaft's metadata

	running    bool // a dry run has found the directories in use
	objections []error
}

// Import makes this node's data directories. It reads and checks everything before it writes anything, and the directories appear by a
// rename. After an error or a kill it can be repeated. The error joins all objections.
func (l *Layout) Import(o ImportOptions) (*Summary, error) {
	im := &importer{Layout: l, fs: l.env.FS, o: o, summary: Summary{Node: l.node, Notes: []string{}}}
	im.state = state{Version: stateVersion, ID: l.env.Rand.Uint64(), Clean: true}
	switch {
	case !im.identifyDirs():
	case o.DryRun:
		im.dryRun()
	default:
		im.object(im.run())
	}
	return &im.summary, errors.Join(im.objections...)
}

func (im *importer) run() error {
	locks, err := lockAll(im.fs, im.all())
	if err != nil {
		return err
	}
	defer locks.release()
	im.check()
	if len(im.objections) > 0 {
		return nil
	}
	return im.write()
}

// check reads everything. It continues after an objection, so that one run finds them all.
func (im *importer) check() {
	im.object(im.readMetadata())
	if im.image != nil {
		im.object(im.checkEarlierImport())
	}
	var err error
	im.kafkaConfig, err = im.readKafkaConfig()
	im.object(err)
	im.checkAddresses()
	im.findLogs()
	im.choosePlaces()
	im.loadLogs()
	im.checkRoom()
}

// object records a reason not to import, unless err is nil.
func (im *importer) object(err error) {
	if errors.Is(err, fs.ErrPermission) {
		err = fmt.Errorf("%w: run StreamBus as the user that Kafka ran as", err)
	}
	if err != nil {
		im.objections = append(im.objections, err)
	}
}

// forEachLog calls do in parallel. It drops each log for which that fails, with an objection.
func (im *importer) forEachLog(do func(*kafkaLog) error) {
	errs := make([]error, len(im.logs))
	_ = inParallel(len(im.logs), func(i int) error {
		errs[i] = do(im.logs[i])
		return nil
	})
	var kept []*kafkaLog
	for i, err := range errs {
		if err == nil {
			kept = append(kept, im.logs[i])
		} else if im.deletedMeanwhile(err) {
			im.note("%s was not checked, because Kafka deleted files meanwhile", im.logs[i].name)
		} else {
			im.object(err)
		}
	}
	im.logs = kept
}

func (im *importer) note(format string, args ...any) {
	im.summary.Notes = append(im.summary.Notes, fmt.Sprintf(format, args...))
}

func (im *importer) stepDone() {
	if done := im.steps.Add(1); im.o.Progress != nil {
		im.o.Progress(done, im.total)
	}
}

// identifyDirs reports whether all directories are this node's. Otherwise further checks would only repeat that.
func (im *importer) identifyDirs() bool {
	if im.config.Origin("log.dirs") == config.OriginDefault && !exists(im.fs, filepath.Join(im.dirs[0], metaFile)) {
		im.object(fmt.Errorf("log.dirs is not set, so Kafka uses /tmp/kafka-logs, and StreamBus would use %s: set log.dirs=/tmp/kafka-logs", im.config.String("log.dirs")))
		return false
	}
	im.adoptGeneratedID()
	for _, path := range im.all() {
		im.object(im.identifyDir(path))
	}
	if len(im.kafka) < len(im.all()) {
		return false
	}
	im.summary.Cluster, im.state.ZooKeeper = im.kafka[0].cluster, im.kafka[0].zooKeeper
	return true
}

// adoptGeneratedID objects if the configuration leaves the id to Kafka, which keeps it in meta.properties. The other checks continue with that id.
func (im *importer) adoptGeneratedID() {
	if im.config.Origin("node.id") != config.OriginDefault {
		return
	}
	_, err := identify(im.fs, im.dirs[0], im.node)
	other, ok := errors.AsType[*otherNodeError](err)
	if !ok {
		return
	}
	// Kafka rejects a configured id above reserved.broker.max.id, so the property would prevent a rollback.
	im.object(fmt.Errorf("the configuration has no broker id, so Kafka uses %[1]d from %[2]s, and StreamBus would use %[3]d: "+
		"pass --node-id %[1]d to import and serve", other.owner, metaFile, im.node))
	layout := *im.Layout
	layout.node = other.owner
	im.Layout = &layout
	im.summary.Node = other.owner
}

func (im *importer) identifyDir(path string) error {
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
	return nil
}

func (im *importer) readMetadata() error {
	read := im.readKRaft
	if im.state.ZooKeeper {
		read = im.readToolOutputs
		im.note("import back needs KRaft: to return to this Kafka, stop StreamBus and start Kafka, which loses the new records")
	}
	m, err := read()
	if m == nil {
		return err
	}
	im.object(err)
	image, leftOut, err := m.Image(im.summary.Cluster, uint32(im.state.ID))
	if image == nil {
		return err
	}
	im.object(err)
	if !im.state.ZooKeeper {
		image, err = kafkaimport.WithOrigin(image)
		if err != nil {
			return err
		}
	}
	image, skipped, err := im.WithInitialUsers(image)
	if err != nil {
		return err
	}
	im.image = image
	s := &im.summary
	s.Topics, s.ACLs, s.Users = image.NumTopics(), image.Rules().Len(), countCredentials(image)
	for _, limits := range image.Quotas().All() {
		s.Quotas += len(limits)
	}
	s.Notes = append(s.Notes, slices.Concat(leftOut, skipped)...)
	return nil
}

func (im *importer) readKRaft() (*kafkaimport.Metadata, error) {
	dir := filepath.Join(im.metadataDir, metadataLog)
	if im.o.Topics+im.o.ACLs+im.o.Configs != "" {
		im.object(errors.New("this Kafka uses KRaft, not ZooKeeper: omit --topics, --acls and --configs"))
	}
	if !exists(im.fs, dir) {
		return nil, fmt.Errorf("%s is missing: set log.dirs and metadata.log.dir as Kafka had them", dir)
	}
	m, err := ReadMetadata(im.fs, dir)
	if im.deletedMeanwhile(err) {
		m, err = ReadMetadata(im.fs, dir)
	}
	if err != nil {
		return nil, err
	}
	if im.controller && max(im.voters, 1) < len(m.Voters) {
		im.object(fmt.Errorf("any of Kafka's voters %v may have the newest metadata: list them all in controller.quorum.bootstrap.servers", m.Voters))
	}
	if b := m.Brokers()[im.node]; b != nil {
		im.registered = b.Listeners
		for _, id := range b.Directories {
			if text := kafkaproto.TopicID(id).String(); !slices.ContainsFunc(im.kafka, func(d *kafkaDir) bool { return d.id == text }) {
				im.object(fmt.Errorf("node %d had a directory with directory.id %s, which is missing: add it to log.dirs", im.node, text))
			}
		}
	}
	if err := m.CheckRollback(im.node); err != nil {
		im.note("%v", err)
	}
	im.state.Epoch, im.state.End, im.state.LastRun = int32(m.Epoch), int64(m.End), im.lastRun(m)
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

func (im *importer) findLogs() {
	found := map[kafkaimport.LogName]*kafkaLog{}
	for _, d := range im.kafka[:len(im.dirs)] {
		notes, err := d.readCheckpoints(im.fs)
		im.object(err)
		im.summary.Notes = append(im.summary.Notes, notes...)
		if !d.clean && im.broker && !im.running {
			im.state.Clean = false
			im.note("%s was not shut down cleanly: its logs are read from their recovery points", d.path)
		}
		names, err := im.fs.List(d.path)
		im.object(err)
		for _, text := range names {
			name, ok := kafkaimport.ParseLogName(text)
			if isUnservedLog(text) {
				im.note("%s is skipped: Kafka does not serve it", filepath.Join(d.path, text))
			}
			if !ok || text == metadataLog || !isDir(im.fs, filepath.Join(d.path, text)) {
				continue
			}
			if other := found[name]; other != nil {
				im.object(fmt.Errorf("%s is in both %s and %s: move the older one out of log.dirs, and keep it until you have checked that no records are missing", name, other.dir.path, d.path))
				continue
			}
			found[name] = &kafkaLog{fs: im.fs, dir: d, name: name}
			im.logs = append(im.logs, found[name])
		}
	}
	im.forEachLog(im.listLog)
	if im.image != nil {
		im.compareWithMetadata(found)
	}
}

func (im *importer) listLog(l *kafkaLog) (err error) {
	l.id, err = readOptional(im.fs, filepath.Join(l.path(), topicIDFile), func(data []byte) (id kafkaproto.TopicID, err error) {
		if len(data) > 0 {
			return kafkaimport.ReadTopicID(data)
		}
		if im.image == nil {
			return id, nil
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
// newer metadata. If none has, the node puts them aside when it starts. With ZooKeeper all nodes have the same, which may be outdated.
func (im *importer) compareWithMetadata(found map[kafkaimport.LogName]*kafkaLog) {
	for _, l := range im.logs {
		p, ok := im.image.Partition(kafkaproto.TopicPartition{Topic: l.id, Partition: kafkaproto.PartitionID(l.name.Partition)})
		switch {
		case ok && slices.Contains(p.Replicas, im.node):
		case im.state.ZooKeeper && !l.isEmpty():
			im.object(fmt.Errorf("%s has records, but %s has no such replica: save all files again as a super user or, "+
				"if Kafka no longer serves this log, move it out of log.dirs once Kafka has stopped", l.path(), im.o.Topics))
		default:
			im.note("%s is skipped: the metadata has no such replica (topic id %s)", l.path(), l.id)
		}
	}
	im.logs = slices.DeleteFunc(im.logs, func(l *kafkaLog) bool { return l.id == kafkaproto.TopicID{} })
	for t := range im.image.Topics() {
		for _, p := range t.Partitions {
			name := kafkaimport.LogName{Topic: t.Name, Partition: int32(p.ID)}
			if l := found[name]; l != nil && l.id == t.ID || !slices.Contains(p.Replicas, im.node) {
				continue
			}
			if inSync := slices.Contains(p.ISR, im.node) || slices.Contains(p.ELR, im.node); inSync && im.state.Clean && found[name] == nil {
				im.object(im.missingLog(name))
				continue
			}
			im.note("%s has no log on this node, and begins empty here", name)
		}
	}
}

func (im *importer) missingLog(name kafkaimport.LogName) error {
	remedy := "add the directory that has it, or create an empty directory of that name to import without its records"
	if im.running {
		remedy = "add the directory that has it, or repeat the dry run if Kafka was just creating, moving or deleting it"
	}
	if im.state.ZooKeeper {
		remedy = "save all files again if the topic has changed since; otherwise " + remedy
	}
	return fmt.Errorf("%s is missing from log.dirs: %s", name, remedy)
}

func (im *importer) loadLogs() {
	for _, l := range im.logs {
		im.total += 2 * int64(len(l.segments))
	}
	im.forEachLog(func(l *kafkaLog) error {
		if im.running {
			return l.survey(im.stepDone)
		}
		return l.load(im.stepDone)
	})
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
}

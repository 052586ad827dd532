package backup

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/objstore"
	"github.com/streambus/streambus/objstore/tier"
	"github.com/streambus/streambus/objstore/tier/remotelog"
	"github.com/streambus/streambus/objstore/timeline"
)

// Target is the node that a restore makes.
type Target struct {
	Env    env.Env
	NodeID int32
	Broker bool // it has partitions, and is not a controller alone
	// Dirs are its data directories (log.dirs). They must be empty, not exist, or have an interrupted restore of the same point.
	Dirs []string
	// MetadataDir is metadata.log.dir, or "". A restore does not write there, but rejects the metadata of an earlier cluster.
	MetadataDir string
	// Progress is called with the bytes that have come.
	Progress func(bytes int64)
	// Planned, if set, is called with the restore point before any records are copied.
	Planned func(at time.Time)
	// Warn, if set, is called with a risk that does not prevent the restore.
	Warn func(text string)
	// AcceptGaps restores what the backup has and lists the rest in Restored.Gaps. Otherwise gaps are ErrGaps.
	AcceptGaps bool
	// DryRun stops after planning.
	DryRun bool
}

// Restored is what a restore has done.
type Restored struct {
	At                 time.Time // may be a little before the point that was asked for
	Topics, Partitions int
	Bytes              int64 // of records written to the disk
	Tiered             int   // logs whose older records stay in the store
	Gaps               []string
	Omissions          []string  // what the point lacks although it has no gaps
	IcebergTopics      []string  // the sorted topics with an iceberg.mode
	Heartbeat          time.Time // when the original cluster last reported to the store; zero if unknown
}

// ErrNotEmpty: there is something where a restore would write.
var ErrNotEmpty = errors.New("not empty")

// restore is one restore of one node.
type restore struct {
	c        *Catalog
	o        Target
	at       kafkaproto.Timestamp // the point's number
	label    kafkaproto.Timestamp
	image    *controller.Image // as the new cluster begins
	logs     map[kafkaproto.TopicPartition]*history
	dirs     []*log.Directory
	engines  []*log.Engine
	open     map[kafkaproto.TopicPartition]*restoredLog
	outcomes *outcomes
	carrier  *remotelog.Carrier
	found    Restored
	state    Unfinished
	resumes  bool
}

// restoredLog is a log while it is restored.
type restoredLog struct {
	*history
	id      kafkaproto.TopicPartition
	log     *log.Log
	next    kafkaproto.Offset
	begun   bool
	origin  controller.Origin
	commits *commits // of __consumer_offsets
	markers map[kafkaproto.ProducerID]markerTimes
	// untiered has the objects that are yet to be appended; see cutTier and stageUntiered.
	untiered tier.Manifest
	// resumedAt is where an earlier run has stopped, or 0.
	resumedAt kafkaproto.Offset
}

// Restore writes the data directories of one node, as they were at a point. All nodes of the cluster are restored from the same point, then started. After an
// error the directories are empty, or the same call resumes the restore (restore_resume.go).
func (c *Catalog) Restore(ctx context.Context, p Point, o Target) (Restored, error) {
	if _, ok := p.image.Broker(o.NodeID); !ok && o.Broker {
		return Restored{}, fmt.Errorf("cluster %s had no broker %d: set node.id (--node-id) to one of its broker ids", c.Cluster, o.NodeID)
	}
	earlier, err := findUnfinished(o)
	if err != nil && !o.DryRun {
		return Restored{}, err
	}
	d, err := timeline.Read(ctx, c.store, c.root)
	if err != nil && !errors.Is(err, timeline.ErrDescriptor) {
		return Restored{}, err
	}
	if d.Retired && o.Warn != nil {
		o.Warn("the restored cluster will delete this backup: " + retiredHint(d.ID))
	}
	pl, err := c.planRestore(ctx, p, allTopics)
	if err != nil {
		return Restored{}, err
	}
	p = pl.Point
	r := &restore{
		c: c, o: o, at: p.round, label: p.label(), logs: pl.logs, open: map[kafkaproto.TopicPartition]*restoredLog{},
		outcomes: newOutcomes(p.label()), found: Restored{At: p.At, Gaps: pl.gaps, IcebergTopics: icebergTopics(p.image), Heartbeat: d.Heartbeat},
	}
	r.found.Omissions = c.omissions(p)
	if len(pl.gaps) > 0 && !o.AcceptGaps {
		return r.found, c.rejectGaps(ctx, pl, pl.gaps)
	}
	if o.Planned != nil && (earlier == nil || earlier.At.Equal(p.At)) { // begin rejects another point
		o.Planned(p.At)
	}
	if o.DryRun {
		return r.found, nil
	}
	if err := c.findFinalRecords(ctx, pl); err != nil {
		return r.found, err
	}
	if r.image, err = p.image.Restored(controller.RestoreOptions{
		ForkedAt:  r.label,
		Directory: func(node int32) [16]byte { return r.directory(node, 0) }, ProducerID: producerIDs(c.root, r.at) + 1<<39, // above those of newProducerID
	}); err != nil {
		return r.found, err
	}
	if err := r.begin(earlier); err != nil {
		return r.found, err
	}
	err = r.writeDirectories(ctx, p)
	return r.found, err
}

// writeDirectories leaves the directories complete, resumable or empty. It changes only those that it has locked, because another
// process may have taken them during the planning.
func (r *restore) writeDirectories(ctx context.Context, p Point) (err error) {
	defer func() {
		for _, d := range r.dirs {
			err = errors.Join(err, d.Close())
		}
	}()
	err = r.lockDirectories()
	if err != nil && r.resumes {
		return err
	}
	if err == nil {
		err = r.openEngines()
	}
	resumable := r.resumes
	if err == nil {
		resumable = true
		err = r.run(ctx, p)
	}
	err = errors.Join(err, r.closeEngines())
	if err == nil {
		err = writeImage(r.o.Env.FS, r.o.Dirs[0], r.image)
	}
	if err == nil {
		err = r.removeState()
	}
	switch {
	case err == nil:
		return nil
	case resumable:
		return fmt.Errorf("%w; the restore is unfinished: %s", err, r.state.Remedy())
	}
	return errors.Join(err, empty(r.o.Env.FS, r.o.Dirs[:len(r.dirs)]))
}

func icebergTopics(image *controller.Image) (topics []string) {
	for name := range image.ConfigNames(controller.TopicConfig) {
		if config.IcebergModeOf(image.Config(controller.TopicConfig, name)) != "" {
			topics = append(topics, name)
		}
	}
	slices.Sort(topics)
	return topics
}

// lostAndFound is in directories that are the root of a disk.
const lostAndFound = "lost+found"

func checkEmpty(f env.FS, dirs []string) error {
	for _, dir := range dirs {
		names, err := f.List(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if names = slices.DeleteFunc(names, func(n string) bool { return n == lostAndFound }); len(names) > 0 {
			return fmt.Errorf("%s is %w: it contains %s. A restore needs empty directories: move this one aside, because emptying it deletes any records that the backup lacks", dir, ErrNotEmpty, names[0])
		}
	}
	return nil
}

// empty removes what an unfinished restore has left in directories that were empty.
func empty(f env.FS, dirs []string) (err error) {
	for _, dir := range dirs {
		names, _ := f.List(dir)
		for _, name := range names {
			if name != lostAndFound {
				err = errors.Join(err, f.RemoveAll(filepath.Join(dir, name)))
			}
		}
	}
	return err
}

// directory is the id of a node's data directory. It follows from the restore, so that each node knows those of the others.
func (r *restore) directory(node int32, n int) (id [16]byte) {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d %d %d", r.c.root, r.at, node, n))
	copy(id[:], sum[:])
	id[0] &= 0x7f // so that its text does not begin with '-'
	return id
}

// producerIDs is where the producer ids of a restored cluster begin: at a random multiple of 2^40, the same on each node.
func producerIDs(cluster string, at kafkaproto.Timestamp) int64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "%s %d", cluster, at))
	return int64(1+binary.BigEndian.Uint32(sum[:])>>11) << 40
}

func (r *restore) lockDirectories() error {
	for i, dir := range r.o.Dirs {
		d, err := r.openDirectory(dir, r.directory(r.o.NodeID, i))
		if err != nil {
			return err
		}
		r.dirs = append(r.dirs, d)
	}
	if r.resumes {
		return r.reloadState()
	}
	return nil
}

// openEngines also saves r.state.
func (r *restore) openEngines() error {
	for _, d := range r.dirs {
		if err := d.MarkForked(); err != nil {
			return err
		}
		e, err := log.Open(log.Options{Directory: d, Env: r.o.Env, FlushPolicy: log.FlushNever, ReserveBytes: -1})
		if err != nil {
			return err
		}
		r.engines = append(r.engines, e)
	}
	if err := log.RecordDirectories(r.dirs); err != nil {
		return err
	}
	return r.saveState()
}

func (r *restore) closeEngines() (err error) {
	for _, e := range r.engines {
		err = errors.Join(err, e.Close())
	}
	r.engines = nil
	return err
}

func (r *restore) openDirectory(path string, id [16]byte) (*log.Directory, error) {
	if !r.resumes {
		return log.CreateDirectory(r.o.Env, path, r.o.NodeID, id, r.c.Cluster)
	}
	d, err := log.OpenDirectory(r.o.Env, path, r.o.NodeID)
	if err == nil && d.ID() != id {
		return nil, errors.Join(fmt.Errorf("%s had another position in log.dirs when the restore began", path), d.Close())
	}
	return d, err
}

// scratchDir is emptied by each run, and when the node starts.
func (r *restore) scratchDir() string { return filepath.Join(r.o.Dirs[0], "cold") }

func (r *restore) run(ctx context.Context, p Point) error {
	if err := r.createLogs(); err != nil {
		return err
	}
	if r.state.Ending == nil {
		if err := r.copyRecords(ctx, p); err != nil {
			return err
		}
		if err := r.planEnding(); err != nil {
			return err
		}
	}
	r.found.Bytes = r.state.Ending.Bytes
	r.found.Tiered = r.state.Ending.Tiered
	return r.eachLog(r.applyEnding)
}

func (r *restore) copyRecords(ctx context.Context, p Point) (err error) {
	r.carrier, err = r.c.openCarrier(p, r.o.Env, r.scratchDir())
	if err != nil {
		return err
	}
	defer r.carrier.Close()
	for _, step := range []func(context.Context) error{r.cutTiers, r.replayLogs, r.adoptAll, r.stageUntiered, r.fill} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return r.eachLog(r.appendUntiered)
}

func (r *restore) eachLog(do func(*restoredLog) error) error {
	for _, id := range slices.SortedFunc(maps.Keys(r.open), kafkaproto.TopicPartition.Compare) {
		if err := do(r.open[id]); err != nil {
			return fmt.Errorf("log %s of %s: %w", id, r.open[id].topic, err)
		}
	}
	return nil
}

// createLogs creates or opens the logs that this node has replicas of.
func (r *restore) createLogs() error {
	n := 0
	r.found.Topics = 0
	for t := range r.image.Topics() {
		r.found.Topics++
		byEngine := make([][]kafkaproto.TopicPartition, len(r.engines))
		for i, p := range t.Partitions {
			if slices.Contains(p.Replicas, r.o.NodeID) {
				e := n % len(r.engines)
				byEngine[e] = append(byEngine[e], kafkaproto.TopicPartition{Topic: t.ID, Partition: kafkaproto.PartitionID(i)})
				n++
			}
		}
		for i, ids := range byEngine {
			if len(ids) == 0 {
				continue
			}
			logs, err := r.engines[i].CreateLogs(ids, log.LogConfig{})
			if err != nil {
				return err
			}
			for _, l := range logs {
				r.addLog(l)
			}
		}
	}
	r.found.Partitions = n
	return nil
}

func (r *restore) addLog(l *log.Log) {
	out := newRestoredLog(l.ID(), r.logs[l.ID()], r.image)
	out.log = l
	r.open[l.ID()] = out
	if out.topic == kafkaproto.OffsetsTopic {
		out.commits = newCommits()
	}
}

func newRestoredLog(id kafkaproto.TopicPartition, h *history, image *controller.Image) *restoredLog {
	l := &restoredLog{history: h, id: id, next: h.begin, markers: map[kafkaproto.ProducerID]markerTimes{}}
	if t, _ := image.TopicByID(id.Topic); t.Origin != nil {
		l.origin = *t.Origin
	}
	return l
}

// adoptAll makes the logs continue after their tiered objects. Concurrent logs also share their syncs.
func (r *restore) adoptAll(ctx context.Context) error {
	skip := recordIn(&r.found.Gaps, r.o.AcceptGaps)
	adoptions := objstore.NewTransfers(ctx, 0)
	for _, id := range slices.SortedFunc(maps.Keys(r.open), kafkaproto.TopicPartition.Compare) {
		l := r.open[id]
		if _, adopted := log.Carry(l.log).Tiered(); l.manifest == nil || l.begun && !adopted { // an earlier run has accepted that gap
			continue
		}
		var err error
		adoptions.GoInOrder(0, func(ctx context.Context) error {
			err = r.adopt(ctx, l)
			return nil
		}, func() error {
			if err != nil {
				return skipCorrupt(skip, fmt.Errorf("%s: offsets %d to %d: %w", l.name(id), l.start, l.next-1, err))
			}
			l.begun = true
			r.found.Tiered++
			if objects := l.manifest.Objects; r.o.Progress != nil {
				r.o.Progress(int64(objects[len(objects)-1].Footer))
			}
			return nil
		})
	}
	return adoptions.Wait()
}

func (r *restore) adopt(ctx context.Context, l *restoredLog) error {
	if _, err := r.o.Env.FS.Size(timeline.SeedPath(r.o.Dirs[0], l.manifest.Log)); err == nil && l.begun { // by an earlier run
		return nil
	}
	s, err := r.carrier.StateOf(ctx, l.manifest)
	if err != nil {
		return err
	}
	if err := r.writeSeed(*l.manifest, s.Epochs); err != nil || l.begun {
		return err
	}
	return log.Carry(l.log).Adopt(s.Tiered, s.Epochs, s.Producers)
}

// writeSeed leaves the manifest with which the log begins in the new timeline.
func (r *restore) writeSeed(m tier.Manifest, epochs []log.EpochStart) error {
	for _, e := range epochs {
		m.Epochs = append(m.Epochs, tier.EpochStart(e))
	}
	name := timeline.SeedPath(r.o.Dirs[0], m.Log)
	if err := r.o.Env.FS.MkdirAll(filepath.Dir(name)); err != nil {
		return err
	}
	return r.o.Env.FS.WriteFileAtomic(name, m.Encode())
}

// mirrored reports whether a link has copied a batch. Its transaction was decided by the source's coordinators, not by this cluster's.
func (l *restoredLog) mirrored(b kafkaproto.Batch) bool {
	return l.origin.Link != "" || b.PartitionLeaderEpoch() < l.origin.PromotedAt
}

func (l *restoredLog) place() place { return place{l.topic, int32(l.id.Partition)} }

// lastMarkers returns a producer's last markers in the log, which is complete up to the time now. The last one may have been tiered, deleted
// or compacted away, so a later decision that was complete by then stands in for it.
func (l *restoredLog) lastMarkers(o *outcomes, id kafkaproto.ProducerID, now kafkaproto.Timestamp) markerTimes {
	if o == nil {
		return l.markers[id]
	}
	if len(l.markers[id]) > 0 || l.begin == 0 {
		now -= skewMillis // only compaction can have removed it, which keeps recent markers
	}
	completed := o.lastCompleted(int64(id), now)
	if completed > l.markers[id].last() {
		return markerTimes{completed}
	}
	return l.markers[id]
}

// correctMarker applies outcomes.correct to the log's next batch, if that is a marker of this cluster's coordinators.
func (l *restoredLog) correctMarker(o *outcomes, b kafkaproto.Batch) error {
	if !b.IsControl() || l.mirrored(b) {
		return nil
	}
	var err error
	if o != nil && l.inDoubt(o, b) {
		err = o.correct(l.place(), b, l.lastMarkers(o, b.ProducerID(), b.MaxTimestamp()))
	}
	l.markers[b.ProducerID()] = l.markers[b.ProducerID()].add(b.MaxTimestamp())
	return err
}

// observe updates the log's state in memory with its next batch, which it may correct.
func (l *restoredLog) observe(o *outcomes, b kafkaproto.Batch) error {
	if err := l.correctMarker(o, b); err != nil || l.commits == nil {
		return err
	}
	return l.commits.add(b)
}

// append writes the batches of a part.
func (l *restoredLog) append(o *outcomes, data []byte) (int, error) {
	if !l.begun && len(data) > 0 {
		b, _, err := kafkaproto.NextBatch(data)
		if err != nil {
			return 0, fmt.Errorf("%w: %w", ErrDamaged, err)
		}
		l.next = min(l.next, b.BaseOffset()) // the log start offset may lie inside of a batch
		if l.begun = true; l.next > 0 {
			if err := l.log.AdvanceStart(l.next); err != nil {
				return 0, err
			}
		}
	}
	data, next, err := l.trim(data, l.next)
	if err != nil || len(data) == 0 {
		return 0, err
	}
	for rest := data; len(rest) > 0; {
		b, tail, err := kafkaproto.NextBatch(rest)
		if err != nil {
			return 0, err
		}
		if err := l.observe(o, b); err != nil {
			return 0, err
		}
		rest = tail
	}
	l.next = next
	n := len(data)
	_, err = l.log.Append(log.Append{Data: data, Follower: true, Origin: log.OriginReplication})
	return n, err
}

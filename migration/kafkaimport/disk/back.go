package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/migration/kafkaimport"
)

// stagingDir, in a data directory, has the files that Stage writes and Place moves.
const stagingDir = "back"

// Back makes Kafka's logs on this node equal to those of StreamBus, which must take no writes meanwhile.
//
// Stage writes all new files into the data directories, so a full disk leaves Kafka's as they are. Place only removes and renames, in an
// order in which Kafka can start at any moment. A later Back replaces whatever an earlier one has placed.
type Back struct {
	// Bytes is about how much Stage writes.
	Bytes int64

	fs    env.FS
	dirs  []string // of Kafka
	logs  []*backLog
	moves []move // of the directories' checkpoints
}

// move is a rename that Place does.
type move struct{ from, to string }

// PlanBack finds what Kafka lacks, and changes nothing. origin is Kafka's metadata, now that of StreamBus; logOf returns nil for a
// partition that this node does not have.
func (im *Imported) PlanBack(origin, now *controller.Image, logOf func(kafkaproto.TopicPartition) *log.Log) (*Back, error) {
	b := &Back{fs: im.layout.env.FS}
	for _, own := range im.own {
		dir := kafkaPath(b.fs, own)
		if !exists(b.fs, filepath.Join(dir, metaFile)) {
			return nil, fmt.Errorf("Kafka's files in %s are gone: rollback is impossible after import finish", dir) //lint:ignore ST1005 Kafka is a name
		}
		if err := checkOwner(b.fs, dir); err != nil {
			return nil, err
		}
		b.dirs = append(b.dirs, dir)
	}
	err := im.checkKafkaCanRead(origin, now)
	if err != nil {
		return nil, err
	}
	for t := range origin.Topics() {
		if _, exists := now.TopicByID(t.ID); !exists {
			continue
		}
		for _, p := range t.Partitions {
			if !slices.Contains(p.Replicas, im.layout.node) {
				continue
			}
			l := &backLog{fs: b.fs, name: kafkaimport.LogName{Topic: t.Name, Partition: int32(p.ID)}, epoch: p.LeaderEpoch}
			if l.log = logOf(kafkaproto.TopicPartition{Topic: t.ID, Partition: p.ID}); l.log == nil {
				return nil, fmt.Errorf("%s is no longer on the broker where Kafka expects it: move it back to the brokers %v", l.name, p.Replicas)
			}
			if err := l.plan(b.dirs); err != nil {
				return nil, err
			}
			b.logs = append(b.logs, l)
		}
	}
	return b, b.measure()
}

// checkKafkaCanRead rejects a rollback after which Kafka's coordinators might not load their topics.
func (im *Imported) checkKafkaCanRead(origin, now *controller.Image) error {
	m, err := ReadMetadata(im.layout.env.FS, filepath.Join(im.layout.metadataDir, metadataLog))
	if err == nil {
		err = m.CheckRollback(im.layout.node)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // metadata.log.dir may have been set after the import
		return err
	}
	var levels []string
	for _, name := range kafkaimport.RaisedFeatures(origin, now.Features()) {
		levels = append(levels, fmt.Sprintf("%s=%d", name, origin.Features()[name]))
	}
	if len(levels) > 0 {
		return fmt.Errorf("feature levels were raised after the import, so Kafka may be unable to read the new groups and transactions: "+
			"if its release supports the current levels, run streambus feature downgrade %s, then repeat this command", strings.Join(levels, " "))
	}
	return nil
}

func (b *Back) measure() error {
	bytes := map[string]int64{}
	for _, l := range b.logs {
		size, err := l.newBytes()
		if err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
		bytes[l.dir] += size
	}
	for _, dir := range b.dirs {
		b.Bytes += bytes[dir]
		if err := checkRoom(b.fs, dir, bytes[dir]); err != nil {
			return err
		}
	}
	return nil
}

// DiscardStaged removes what any Stage has left.
func (im *Imported) DiscardStaged() (err error) {
	for _, own := range im.own {
		err = cmp.Or(err, im.layout.env.FS.RemoveAll(filepath.Join(own, stagingDir)))
	}
	return err
}

// Stage writes the files; DiscardStaged comes before. written is told of each batch's bytes, on any goroutine.
func (b *Back) Stage(ctx context.Context, written func(bytes int64)) error {
	staging := map[string]string{}
	for _, dir := range b.dirs {
		staging[dir] = filepath.Join(ownDir(b.fs, dir), stagingDir)
		if err := b.fs.MkdirAll(staging[dir]); err != nil {
			return err
		}
	}
	err := inParallel(len(b.logs), func(i int) error {
		l := b.logs[i]
		l.staging, l.written = filepath.Join(staging[l.dir], strconv.Itoa(i)+"-"), written
		if err := l.stage(ctx); err != nil {
			return fmt.Errorf("%s: %w", l.name, err)
		}
		return nil
	})
	for _, dir := range b.dirs {
		if err != nil {
			break
		}
		err = cmp.Or(
			b.stageCheckpoint(dir, staging[dir], startsFile, func(e log.Ends) kafkaproto.Offset { return e.Start }),
			b.stageCheckpoint(dir, staging[dir], highWatermarksFile, func(e log.Ends) kafkaproto.Offset { return e.Next }),
		)
	}
	return err
}

func (b *Back) stageCheckpoint(dir, staging, name string, offsetOf func(log.Ends) kafkaproto.Offset) error {
	m := move{filepath.Join(staging, name), filepath.Join(dir, name)}
	offsets, err := readOptional(b.fs, m.to, kafkaimport.ReadOffsets)
	if err != nil && !errors.Is(err, kafkaimport.ErrDamaged) {
		return err
	}
	for _, l := range b.logs {
		if l.dir == dir {
			offsets[l.name] = offsetOf(l.ends)
		}
	}
	b.moves = append(b.moves, m)
	return b.fs.WriteFileAtomic(m.from, offsets.Encode())
}

// Unchanged returns an error if a log has got or lost records at its end since PlanBack.
func (b *Back) Unchanged() error {
	for _, l := range b.logs {
		if l.log.Ends().Next != l.ends.Next || l.ends.Written < l.ends.Next {
			return fmt.Errorf("%s changed during the rollback", l.name)
		}
	}
	return nil
}

// Place moves the staged files into Kafka's directories.
func (b *Back) Place() error {
	if err := inParallel(len(b.logs), func(i int) error { return b.logs[i].place() }); err != nil {
		return err
	}
	return moveAll(b.fs, b.moves)
}

func moveAll(f env.FS, moves []move) error {
	for _, m := range moves {
		if err := rename(f, m.from, m.to); err != nil {
			return err
		}
	}
	return nil
}

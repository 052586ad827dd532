package disk

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/log"
	"github.com/streambus/streambus/migration/kafkaimport"
)

// FinishOptions say how to finish an import.
type FinishOptions struct {
	DryRun bool
	// Confirm is asked before anything is removed; its error ends the command.
	Confirm func(*Finished) error
	// Progress is told of the bytes that were checked and, after Confirm, of the logs that were removed.
	Progress func(done, total int64)
}

// Finished is what Finish has removed, or would.
type Finished struct {
	Dirs      []string `json:"dirs"` // of Kafka
	Logs      int      `json:"logs"`
	Unchecked int64    `json:"uncheckedBytes"` // that had to be checked first
}

// kafkaFiles are what Kafka has in a directory beside its logs. Without the first one it does not start.
var kafkaFiles = []string{metaFile, "bootstrap.checkpoint", cleanFile, recoveryPointsFile, startsFile, highWatermarksFile, cleanedFile}

// Finish removes Kafka's names of the linked files, and all else that Kafka has written, so that retention frees room. The node may be
// running. All linked files must have had their first check; if the node is stopped, that is done now. Finish can be repeated.
func (l *Layout) Finish(o FinishOptions) (*Finished, error) {
	im, err := l.findImport()
	if im == nil {
		return nil, cmp.Or(err, fmt.Errorf("%s was not imported: there is nothing to finish", l.dirs[0]))
	}
	if !exists(l.env.FS, filepath.Join(im.own[0], servedFile)) {
		return nil, fmt.Errorf("StreamBus has never run on %s: start it and verify the data before removing Kafka's files", im.own[0])
	}
	if im.locks, err = lockAll(l.env.FS, im.kafka); err != nil && !(errors.Is(err, errLocked) && im.nodeRuns()) {
		return nil, err
	}
	defer im.Close()
	logs, err := im.kafkaLogs()
	if err != nil {
		return nil, err
	}
	result := &Finished{Dirs: im.kafka, Logs: len(logs)}
	if !im.state.Finished {
		if err := im.refuseIfKafkaHasRun(); err != nil {
			return nil, err
		}
		if result.Unchecked, err = im.checkLinked(o); err != nil {
			return nil, err
		}
	} else if slices.ContainsFunc(im.kafka, func(dir string) bool { return exists(l.env.FS, filepath.Join(dir, metaFile)) }) {
		return nil, fmt.Errorf("the import is finished, and %s now belongs to another Kafka installation", l.dirs[0])
	}
	if o.DryRun {
		return result, nil
	}
	if err := o.Confirm(result); err != nil {
		return nil, err
	}
	return result, im.removeKafka(logs, o.Progress)
}

func (im *Imported) nodeRuns() bool {
	d, err := log.OpenDirectory(im.layout.env, im.own[0], im.layout.node)
	if err == nil {
		_ = d.Close()
	}
	return errors.Is(err, log.ErrLocked)
}

func (im *Imported) kafkaLogs() (paths []string, err error) {
	f := im.layout.env.FS
	for _, dir := range im.kafka {
		names, err := f.List(dir)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			path := filepath.Join(dir, name)
			if _, ok := kafkaimport.ParseLogName(name); (ok || isUnservedLog(name)) && isDir(f, path) && !slices.Contains(im.Dirs, path) {
				paths = append(paths, path)
			}
		}
	}
	return paths, nil
}

func (im *Imported) checkLinked(o FinishOptions) (unchecked int64, err error) {
	for _, own := range im.own {
		files, bytes, err := log.Unchecked(im.layout.env.FS, own)
		if unchecked += bytes; err == nil && files > 0 {
			if im.nodeRuns() {
				err = fmt.Errorf("%d linked files (%d MiB) in %s are unchecked or corrupt: wait for the scrubber, or stop the node and repeat this command", files, bytes>>20, own)
			} else if !o.DryRun {
				err = im.checkDirectory(own, func(done int64) { o.Progress(unchecked-bytes+done, unchecked) })
			}
		}
		if err != nil {
			return 0, err
		}
	}
	return unchecked, nil
}

func (im *Imported) checkDirectory(own string, progress func(int64)) error {
	d, err := log.OpenDirectory(im.layout.env, own, im.layout.node)
	if err != nil {
		return err
	}
	defer d.Close()
	e, err := log.Open(log.Options{Directory: d, Env: im.layout.env, ReserveBytes: -1, ProducerExpiration: 1 << 62})
	if err != nil {
		return err
	}
	return cmp.Or(e.CheckLinked(progress), e.Close())
}

// removeKafka first makes sure that Kafka does not start on a part of its logs. That also frees the few blocks that the state needs on a
// full disk.
func (im *Imported) removeKafka(logs []string, progress func(done, total int64)) error {
	f := im.layout.env.FS
	for _, dir := range im.kafka {
		for _, name := range kafkaFiles {
			if err := f.RemoveAll(filepath.Join(dir, name)); err != nil {
				return err
			}
		}
		if err := f.SyncDir(dir); err != nil {
			return err
		}
	}
	im.state.Finished = true
	for _, own := range im.own {
		if err := cmp.Or(f.RemoveAll(filepath.Join(own, stagingDir)), im.state.write(f, own)); err != nil {
			return err
		}
	}
	for i, path := range logs {
		if err := f.RemoveAll(path); err != nil {
			return err
		}
		progress(int64(i+1), int64(len(logs)))
	}
	for _, own := range im.own {
		if err := log.FinishImport(f, own); err != nil {
			return err
		}
	}
	return nil
}

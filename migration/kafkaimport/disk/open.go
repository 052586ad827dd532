package disk

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/controller"
)

// Imported is an import that a node runs on.
type Imported struct {
	// Dirs are the data directories, in the order of log.dirs. One that was added after the import stands for itself.
	Dirs []string

	layout *Layout
	state  state
	own    []string // those of Dirs that the import has made
	kafka  []string // Kafka's directories, as far as they are still there
	locks  *locks
}

// Open finds the data directories of an import, and locks Kafka's until Close. It returns nil if there was no import. It refuses one that
// is incomplete, or after which Kafka has run.
func (l *Layout) Open() (*Imported, error) {
	im, err := l.findImport()
	if im == nil || im.state.Finished {
		return im, err
	}
	if im.locks, err = lockAll(l.env.FS, im.kafka); err != nil {
		return nil, err
	}
	if err := im.refuseIfKafkaHasRun(); err != nil {
		im.Close()
		return nil, err
	}
	return im, nil
}

func (l *Layout) findImport() (*Imported, error) {
	f, im := l.env.FS, &Imported{layout: l}
	incomplete := ""
	for _, dir := range l.dirs {
		own := ownDir(f, dir)
		if im.Dirs = append(im.Dirs, cmp.Or(own, dir)); own == "" {
			if exists(f, filepath.Join(dir, recoveryPointsFile)) {
				incomplete = dir
			}
			continue
		}
		s, err := readState(f, own)
		if err != nil {
			return nil, err
		}
		if im.own = append(im.own, own); len(im.own) == 1 {
			im.state = s
		} else if s.ID != im.state.ID {
			incomplete = dir
		}
	}
	switch {
	case im.own == nil:
		return nil, nil
	case incomplete != "":
		return nil, fmt.Errorf("%s was not imported together with %s: run streambus import again", incomplete, im.own[0])
	}
	im.kafka = slices.DeleteFunc(l.all(), func(dir string) bool { return slices.Contains(im.Dirs, dir) || !isDir(f, dir) })
	return im, nil
}

func (im *Imported) refuseIfKafkaHasRun() error {
	ran, err := im.layout.kafkaHasRun(im.state)
	if ran {
		err = fmt.Errorf("%s is out of date, because Kafka has run since the import: run streambus import again", im.own[0])
	}
	return err
}

// Close lets Kafka start again.
func (im *Imported) Close() {
	if im.locks != nil {
		im.locks.release()
	}
}

// Clean tells whether Kafka had flushed all records that it had acknowledged.
func (im *Imported) Clean() bool { return im.state.Clean }

// HasKafkaFiles reports whether this node still has the files of a Kafka in KRaft mode, which Finish removes and a Back needs.
func (im *Imported) HasKafkaFiles() bool {
	return !im.state.ZooKeeper && !im.state.Finished && slices.ContainsFunc(im.kafka, func(dir string) bool {
		_, err := im.layout.env.FS.VFS().Stat(filepath.Join(dir, metaFile))
		return !errors.Is(err, fs.ErrNotExist) // an I/O error is no proof of removal
	})
}

// Digest identifies the files from which the metadata of a Kafka with ZooKeeper was read. It is "" for other imports.
func (im *Imported) Digest() string { return im.state.Digest }

// MetadataEnd tells where this node's copy of Kafka's metadata log ended.
func (im *Imported) MetadataEnd() (epoch int32, offset int64) { return im.state.Epoch, im.state.End }

// Image returns Kafka's metadata as this node had it, or nil after Joined.
func (im *Imported) Image() (*controller.Image, error) {
	path := im.imagePath()
	data, err := im.layout.env.FS.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	image, err := controller.ReadSnapshot(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("%s: %w: run streambus import again", path, err)
	}
	return image, nil
}

// Joined notes that the node has the metadata of its cluster. From now on another import does not remove its directories.
func (im *Imported) Joined() error {
	f := im.layout.env.FS
	for _, own := range im.own {
		if path := filepath.Join(own, servedFile); !exists(f, path) {
			if err := f.WriteFileAtomic(path, nil); err != nil {
				return err
			}
		}
	}
	return f.RemoveAll(im.imagePath())
}

// imagePath does not depend on the order of log.dirs, which may have changed since the import.
func (im *Imported) imagePath() string {
	i := slices.IndexFunc(im.own, func(own string) bool { return exists(im.layout.env.FS, filepath.Join(own, imageFile)) })
	return filepath.Join(im.own[max(i, 0)], imageFile)
}

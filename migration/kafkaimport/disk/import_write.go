package disk

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/log"
)

// unfinishedSuffix ends the name of a data directory while it is made or removed.
const unfinishedSuffix = ".unfinished"

// choosePlaces decides where each data directory will be, by trying links. It leaves nothing behind.
func (im *importer) choosePlaces() {
	for _, d := range im.kafka[:len(im.dirs)] {
		own := d.path + besideSuffix
		err := im.tryPlace(d, own)
		if err != nil && !env.IsNoSpace(err) {
			own = im.insidePlace(d.path)
			err = im.tryPlace(d, own)
		}
		im.object(err)
		if exists(im.fs, own) && ownDir(im.fs, d.path) != own {
			im.object(fmt.Errorf("%s is in the way: move it elsewhere", own))
		}
		im.summary.Dirs = append(im.summary.Dirs, own)
	}
}

func (im *importer) tryPlace(d *kafkaDir, own string) error {
	if parent := filepath.Dir(own); !exists(im.fs, parent) {
		defer im.fs.Remove(parent)
	}
	probe := own + ".probe"
	defer im.fs.RemoveAll(probe)
	if err := cmp.Or(im.fs.RemoveAll(probe), im.fs.MkdirAll(probe)); err != nil {
		return err
	}
	// Even with copies the directory belongs on Kafka's disk, and a rollback renames files from one to the other.
	if err := im.fs.Link(filepath.Join(d.path, metaFile), filepath.Join(probe, metaFile)); errors.Is(err, syscall.EXDEV) {
		return err
	}
	for _, l := range im.logs {
		if l.dir != d || len(l.segments) == 0 || im.o.Copy {
			continue
		}
		link := filepath.Join(probe, l.name.String())
		err := im.fs.Link(l.segments[0].log, link)
		_ = im.fs.Remove(link) // at once, so that an interrupted dry run holds no disk space
		switch {
		case errors.Is(err, syscall.EXDEV):
			return fmt.Errorf("%s is on another mount than %s, and can't be linked: pass --copy", l.path(), d.path)
		case errors.Is(err, fs.ErrPermission), errors.Is(err, errors.ErrUnsupported):
			return fmt.Errorf("%s belongs to another user, or its file system has no hard links (%v): pass --copy", l.segments[0].log, err)
		case err != nil && !im.deletedMeanwhile(err):
			return err
		}
	}
	return nil
}

func (im *importer) checkRoom() {
	copied := map[*kafkaDir]int64{}
	for _, l := range im.logs {
		for _, facts := range l.facts {
			if im.o.Copy || facts.old {
				copied[l.dir] += facts.bytes
			}
		}
	}
	for _, d := range im.kafka {
		im.object(checkRoom(im.fs, d.path, copied[d]))
	}
}

// write makes all directories under other names, and renames them. The first one comes last: a node starts only when that is there.
func (im *importer) write() (err error) {
	defer func() {
		for _, own := range im.summary.Dirs {
			_ = im.fs.RemoveAll(own + unfinishedSuffix) // else the next import does
		}
	}()
	for _, dir := range slices.Backward(im.dirs) {
		if err := im.removeEarlierImport(dir); err != nil {
			return err
		}
	}
	if own := im.ownMetadataDir(); exists(im.fs, own) {
		if err := im.setAside(own); err != nil {
			return err
		}
	}
	for i, own := range im.summary.Dirs {
		if err := im.writeDirectory(im.kafka[i], own+unfinishedSuffix); err != nil {
			return err
		}
	}
	if err := im.listDirectories(); err != nil {
		return err
	}
	var image bytes.Buffer
	if err := im.image.WriteSnapshot(&image); err != nil {
		return err
	}
	if err := env.WritePrivateFile(im.fs, filepath.Join(im.summary.Dirs[0]+unfinishedSuffix, imageFile), image.Bytes()); err != nil {
		return err
	}
	for _, own := range slices.Backward(im.summary.Dirs) {
		if err := rename(im.fs, own+unfinishedSuffix, own); err != nil {
			return err
		}
	}
	return nil
}

// removeEarlierImport sets a directory aside that a node has served, and removes any other.
func (im *importer) removeEarlierImport(dir string) error {
	own := ownDir(im.fs, dir)
	if own == "" {
		return nil
	}
	if exists(im.fs, filepath.Join(own, servedFile)) {
		return im.setAside(own)
	}
	if err := im.fs.RemoveAll(own + unfinishedSuffix); err != nil {
		return err
	}
	if own == dir+formerInsideSuffix {
		defer im.fs.Remove(filepath.Dir(own)) // if it is empty
	}
	return cmp.Or(rename(im.fs, own, own+unfinishedSuffix), im.fs.RemoveAll(own+unfinishedSuffix))
}

func (im *importer) setAside(own string) error {
	aside := own + ".until-" + im.env.Clock.Now().UTC().Format("20060102T150405")
	im.note("the directory of an earlier import is now %s: removing it frees disk space, and deletes any records that only StreamBus had", aside)
	return rename(im.fs, own, aside)
}

// listDirectories records all data directories in each of them, so that even the first start notices a disk that is not mounted.
func (im *importer) listDirectories() error {
	var dirs []*log.Directory
	for _, own := range im.summary.Dirs {
		d, err := log.OpenDirectory(im.env, own+unfinishedSuffix, im.node)
		if err != nil {
			return err
		}
		defer d.Close()
		dirs = append(dirs, d)
	}
	return log.RecordDirectories(dirs)
}

func (im *importer) writeDirectory(from *kafkaDir, path string) error {
	converted := filepath.Join(path, "converted")
	if err := cmp.Or(im.fs.RemoveAll(path), im.fs.MkdirAll(converted)); err != nil {
		return err
	}
	if err := copyMode(im.fs, from.path, path); err != nil {
		return err
	}
	mine := slices.DeleteFunc(slices.Clone(im.logs), func(l *kafkaLog) bool { return l.dir != from })
	logs := make([]log.ImportedLog, len(mine))
	err := inParallel(len(mine), func(i int) (err error) {
		logs[i], err = mine[i].forEngine(converted)
		return err
	})
	if err != nil {
		return err
	}
	d, err := log.OpenDirectory(im.env, path, im.node)
	if err != nil {
		return err
	}
	defer d.Close()
	if err := d.SetClusterID(from.cluster); err != nil {
		return err
	}
	if err := log.Import(d, logs, log.ImportOptions{Copy: im.o.Copy, Progress: func(int, int64) { im.stepDone() }}); err != nil {
		return err
	}
	return cmp.Or(im.fs.RemoveAll(converted), im.state.write(im.fs, path))
}

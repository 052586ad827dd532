package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/streambus/streambus/objstore"
)

// storeNoteFile names the directory store and the root of a node's last round (log/docs/format/meta.md).
const storeNoteFile = "backup-store"

// checkMounted fails if a directory store that this node has used has neither the end of the last round nor the backup's marker, like an
// empty mount point. A round that is written there would be hidden by the next mount, so it must not become the base of later ones.
func (w *Writer) checkMounted(ctx context.Context) error {
	if !w.o.Store.IsDirectory() || (len(w.written) == 0 && !w.hasNotedStore()) {
		return nil
	}
	names := []string{clustersFolder + w.root}
	if len(w.written) > 0 {
		names = append(names, w.written[len(w.written)-1])
	}
	for _, name := range names {
		_, err := w.o.Store.Get(ctx, name, 0, 1, io.Discard)
		if err == nil || errors.Is(err, objstore.ErrRange) {
			return nil
		}
		if !errors.Is(err, objstore.ErrNotFound) {
			return err
		}
	}
	return fmt.Errorf("%s lacks the backup: mount the directory or, if it was emptied on purpose, create the file %s%s in it to start a full backup",
		w.o.Store, clustersFolder, w.root)
}

func (w *Writer) storeNote() string { return fmt.Sprintf("%s\n%s\n", w.o.Store, w.root) }

func (w *Writer) hasNotedStore() bool {
	if !w.noted && w.o.StateDir != "" {
		note, err := w.o.Env.FS.ReadFile(filepath.Join(w.o.StateDir, storeNoteFile))
		w.noted = err == nil && string(note) == w.storeNote()
	}
	return w.noted
}

// noteStore lets checkMounted work after a restart. The backup does not depend on the note, so the next round repeats a failed write.
func (w *Writer) noteStore() {
	if w.o.StateDir != "" && w.o.Store.IsDirectory() && !w.hasNotedStore() {
		w.noted = w.o.Env.FS.WriteFileAtomic(filepath.Join(w.o.StateDir, storeNoteFile), []byte(w.storeNote())) == nil
	}
}

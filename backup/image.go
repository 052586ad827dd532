package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/system/env"
)

// imageName is the file in the first data directory with what a restored cluster begins with. It goes when the cluster has begun.
const imageName = "restored.metadata"

func writeImage(f env.FS, dir string, image *controller.Image) error {
	var data bytes.Buffer
	if err := image.WriteSnapshot(&data); err != nil {
		return err
	}
	return env.WritePrivateFile(f, filepath.Join(dir, imageName), data.Bytes())
}

// ReadImage returns what a restore has left in a data directory, nil if there was none, or the cluster has begun since.
func ReadImage(f env.FS, dir string) (*controller.Image, error) {
	data, err := f.ReadFile(filepath.Join(dir, imageName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	img, err := controller.ReadSnapshot(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, imageName), err)
	}
	return img, nil
}

// RemoveImage notes that the cluster has begun.
func RemoveImage(f env.FS, dir string) error {
	err := f.Remove(filepath.Join(dir, imageName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, f.SyncDir(dir)) // with the file back, a broker that has registered would be rejected
}

package timeline

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// idFile is the file that records the timeline of a data directory's logs. A restore of lost metadata reads it.
const idFile = "timeline"

// OfDirectory returns the timeline that a data directory belongs to.
func OfDirectory(f env.FS, dir string) (string, error) {
	data, err := f.ReadFile(filepath.Join(dir, idFile))
	if errors.Is(err, fs.ErrNotExist) {
		return Initial, nil
	}
	return strings.TrimSpace(string(data)), err
}

// MarkDirectory records the timeline in a data directory.
func MarkDirectory(f env.FS, dir, id string) error {
	if old, err := OfDirectory(f, dir); err != nil || old == id {
		return err
	}
	return f.WriteFileAtomic(filepath.Join(dir, idFile), []byte(id+"\n"))
}

// SeedDir is the directory of all SeedPaths in a data directory.
const SeedDir = "restored.manifests"

// SeedPath returns the file in which a restore leaves the first manifest of a tiered log. A restore never writes to the
// store, so the first leader uploads that manifest.
func SeedPath(dir string, id kafkaproto.TopicPartition) string {
	return filepath.Join(dir, SeedDir, fmt.Sprintf("%x-%d", id.Topic[:], id.Partition))
}

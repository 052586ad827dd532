package disk

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/kafkaimport"
)

const metadataLog = kafkaproto.MetadataTopic + "-0"

// ReadMetadata reads a directory __cluster_metadata-0: the newest snapshot that is intact, and the log behind it. A broken end of the log is
// ignored, as Kafka cuts it off. Anything else that is missing is kafkaimport.ErrDamaged.
func ReadMetadata(f env.FS, dir string) (*kafkaimport.Metadata, error) {
	m, needed, err := newestSnapshot(f, dir)
	if err != nil {
		return nil, err
	}
	files, err := listLog(f, dir)
	if err != nil {
		return nil, err
	}
	lacks := func() error {
		return fmt.Errorf("%s is %w at offset %d: replace it with a copy from another node", dir, kafkaimport.ErrDamaged, m.End)
	}
	apply := func(b kafkaproto.Batch) error {
		switch {
		case b.LastOffset() < m.End || b.PartitionLeaderEpoch() < m.Epoch: // the snapshot has replaced it
			return nil
		case b.BaseOffset() != m.End:
			return lacks()
		}
		if err := m.Apply(b); err != nil {
			return fmt.Errorf("%s, offset %d: %w", dir, b.BaseOffset(), err)
		}
		return nil
	}
	for _, s := range files.segments[files.floor(m.End):] {
		needed = max(needed, s.base)
		// Behind a broken batch the scan goes on, for apply to see whether anything is missing.
		for found := (scanned{}); ; {
			if found, err = s.scan(f, found.intact+found.skip, apply); err != nil {
				return nil, err
			} else if found.skip == 0 {
				break
			}
		}
	}
	if m.End < needed {
		return nil, lacks()
	}
	return m, nil
}

// newestSnapshot also returns where the newest one ends, intact or not.
func newestSnapshot(f env.FS, dir string) (m *kafkaimport.Metadata, newest kafkaproto.Offset, err error) {
	names, err := f.List(dir)
	if err != nil {
		return nil, 0, err
	}
	for _, name := range slices.Backward(names) {
		end, epoch, ok := kafkaimport.ParseSnapshotName(name)
		if !ok || end == 0 { // what kafka-storage has written counts only when the log repeats it
			continue
		}
		newest = max(newest, end)
		data, err := f.ReadFile(filepath.Join(dir, name))
		if err != nil {
			return nil, 0, err
		}
		if m, err = kafkaimport.ReadMetadataSnapshot(data); err == nil {
			m.End, m.Epoch = end, epoch
			return m, newest, nil
		} else if !errors.Is(err, kafkaimport.ErrDamaged) {
			return nil, 0, fmt.Errorf("%s: %w", filepath.Join(dir, name), err)
		}
	}
	return kafkaimport.NewMetadata(), newest, nil
}

package disk

import (
	"maps"
	"math"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
	"github.com/streambus/streambus/migration/kafkaimport"
)

// Files in the directory of a log.
const (
	epochsFile  = "leader-epoch-checkpoint"
	topicIDFile = "partition.metadata"

	logSuffix      = ".log"
	snapshotSuffix = ".snapshot"
	swapSuffix     = ".swap"    // complete output of compaction, which replaces the segments that it overlaps
	cleanedSuffix  = ".cleaned" // output that may be incomplete
)

// segment has the paths of a segment's files; "" for those that are missing.
type segment struct {
	base                            kafkaproto.Offset
	log, index, timeIndex, txnIndex string
}

// logFiles are the files of a log, in the order of their offsets.
type logFiles struct {
	segments  []*segment
	snapshots []kafkaproto.Offset
}

// floor returns the place of the segment that has an offset, 0 if all begin behind it.
func (l *logFiles) floor(offset kafkaproto.Offset) (i int) {
	for i+1 < len(l.segments) && l.segments[i+1].base <= offset {
		i++
	}
	return i
}

// listLog finds the files that Kafka would use, after it has completed or dropped a compaction that was interrupted.
func listLog(f env.FS, dir string) (files logFiles, err error) {
	names, err := f.List(dir)
	if err != nil {
		return files, err
	}
	plain, swapped := segmentsByBase{}, segmentsByBase{}
	firstCleaned := kafkaproto.Offset(math.MaxInt64)
	for _, name := range names {
		switch base, suffix, ok := kafkaimport.ParseFileName(name); {
		case !ok:
		case suffix == snapshotSuffix:
			files.snapshots = append(files.snapshots, base)
		case strings.HasSuffix(suffix, cleanedSuffix):
			firstCleaned = min(firstCleaned, base)
		case strings.HasSuffix(suffix, swapSuffix):
			swapped.add(base, strings.TrimSuffix(suffix, swapSuffix), filepath.Join(dir, name))
		default:
			plain.add(base, suffix, filepath.Join(dir, name))
		}
	}
	maps.DeleteFunc(swapped, func(base kafkaproto.Offset, s *segment) bool { return base >= firstCleaned })
	if err := plain.swapIn(f, swapped); err != nil {
		return files, err
	}
	for _, base := range slices.Sorted(maps.Keys(plain)) {
		if plain[base].log != "" {
			files.segments = append(files.segments, plain[base])
		}
	}
	return files, nil
}

type segmentsByBase map[kafkaproto.Offset]*segment

func (all segmentsByBase) add(base kafkaproto.Offset, suffix, path string) {
	if all[base] == nil {
		all[base] = &segment{base: base}
	}
	switch s := all[base]; suffix {
	case logSuffix:
		s.log = path
	case ".index":
		s.index = path
	case ".timeindex":
		s.timeIndex = path
	case ".txnindex":
		s.txnIndex = path
	}
}

// swapIn puts the output of compaction in the place of the segments that it was made of. Its files are renamed one by one, so its indexes may
// have either name. They are not used, which has the segment read.
func (all segmentsByBase) swapIn(f env.FS, swapped segmentsByBase) error {
	from, to := kafkaproto.Offset(math.MaxInt64), kafkaproto.Offset(0)
	for base, s := range swapped {
		if s.log == "" {
			continue
		}
		found, err := s.scanTail(f)
		if err != nil {
			return err
		}
		from, to = min(from, base), max(to, found.next)
	}
	maps.DeleteFunc(all, func(base kafkaproto.Offset, _ *segment) bool { return from <= base && base < to })
	for base, s := range swapped {
		if s.log != "" {
			all[base] = &segment{base: base, log: s.log}
		} else if all[base] != nil {
			all[base] = &segment{base: base, log: all[base].log}
		}
	}
	return nil
}

package disk

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/kafkaproto"
)

// The data directory that is made of Kafka's directory D is D.streambus or, if D's parent is unwritable or on another mount,
// D/__cluster_metadata-+N/streambus. That name satisfies three rules:
//   - Kafka exits at a subdirectory that is not named like a partition, and skips all partitions of the metadata topic.
//   - Kafka 2.8 does not know that topic, and adds an empty log that it never serves. It exits if two directories have the same N.
//   - Java accepts the plus sign and kafkaimport.ParseLogName does not, so no release imports or removes the directory as a log.
const (
	besideSuffix = ".streambus"
	insidePrefix = kafkaproto.MetadataTopic + "-+"
	insideName   = "streambus"
	// formerInsideSuffix was used up to release 0.6.0. Kafka 3.4 and earlier exit at it.
	formerInsideSuffix = "/remote-log-index-cache/" + insideName
)

func insideSuffix(n int) string { return fmt.Sprintf("/%s%d/%s", insidePrefix, n, insideName) }

// insideSuffixes returns those whose parent exists in a directory of Kafka.
func insideSuffixes(f env.FS, kafka string) (suffixes []string) {
	names, _ := f.List(kafka) // an unreadable directory is reported when it is opened
	for _, name := range names {
		if strings.HasPrefix(name, insidePrefix) {
			suffixes = append(suffixes, "/"+name+"/"+insideName)
		}
	}
	return suffixes
}

// insidePlace returns the place inside a directory of Kafka: that of an earlier import, or one with an unused number.
func (l *Layout) insidePlace(kafka string) string {
	if earlier := insideSuffixes(l.env.FS, kafka); earlier != nil {
		return kafka + earlier[0]
	}
	var used []string
	for _, dir := range l.dirs {
		used = append(used, insideSuffixes(l.env.FS, dir)...)
	}
	n := slices.Index(l.dirs, kafka) + 1
	for slices.Contains(used, insideSuffix(n)) {
		n += len(l.dirs) // no other directory chooses from these numbers
	}
	return kafka + insideSuffix(n)
}

// ownDir returns the data directory that was made of one of Kafka's, "" if there is none.
func ownDir(f env.FS, kafka string) string {
	for _, suffix := range append([]string{besideSuffix, formerInsideSuffix}, insideSuffixes(f, kafka)...) {
		if exists(f, filepath.Join(kafka+suffix, stateFile)) {
			return kafka + suffix
		}
	}
	return ""
}

// kafkaPath returns Kafka's directory, also if the configuration names the data directory that was made of it.
func kafkaPath(f env.FS, dir string) string {
	if abs, err := filepath.Abs(dir); err == nil {
		dir = abs
	}
	if !exists(f, filepath.Join(dir, stateFile)) {
		return dir
	}
	if kafka := filepath.Dir(filepath.Dir(dir)); ownDir(f, kafka) == dir {
		return kafka
	}
	return strings.TrimSuffix(dir, besideSuffix)
}

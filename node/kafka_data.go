package node

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/disk/metadatadir"
	"github.com/streambus/streambus/internal/system/env"
	"github.com/streambus/streambus/migration/kafkaimport/disk"
)

// kafkaMigration describes the data of an Apache Kafka node that previously ran in this node's directories.
type kafkaMigration struct {
	imported  *disk.Imported // nil unless the node runs on imported directories
	mixedDirs []string       // data directories that hold both Kafka's and StreamBus's files
}

// errKafkaData means that a data directory holds Apache Kafka data that was not imported.
var errKafkaData = errors.New("the data directory contains Apache Kafka data that was not imported")

// streambusDirs are the directories that StreamBus creates in a data directory.
var streambusDirs = []string{"wal", "index", "raft", "moves"}

// kafkaFiles are files that Kafka's log manager writes when it starts. A directory that was only formatted
// (kafka-storage.sh) has none of them, and no data to lose. It is used like a new directory, and keeps its cluster ID.
var kafkaFiles = []string{
	".kafka_cleanshutdown", "cleaner-offset-checkpoint", "log-start-offset-checkpoint", "recovery-point-offset-checkpoint",
	"replication-offset-checkpoint",
}

// kafkaSegment matches the file name of a Kafka log segment.
var kafkaSegment = regexp.MustCompile(`^\d{20}\.log$`)

// findKafkaData returns the name of an entry in dir that only Kafka writes, or "" if there is none. It does not modify
// dir.
func findKafkaData(f env.FS, dir string) string {
	names, err := f.List(dir)
	if err != nil {
		return "" // dir is new, or unreadable, which opening it will report
	}
	for _, name := range names {
		if slices.Contains(kafkaFiles, name) {
			return name
		}
	}
	for _, name := range names {
		if slices.Contains(streambusDirs, name) {
			continue
		}
		files, _ := f.List(filepath.Join(dir, name)) // fails for a file, and without permission (lost+found)
		if slices.ContainsFunc(files, kafkaSegment.MatchString) {
			return name
		}
	}
	meta, _ := f.ReadFile(filepath.Join(dir, "meta.properties"))
	if strings.Contains("\n"+string(meta), "\nbroker.id=") {
		return "meta.properties of Kafka with ZooKeeper"
	}
	return ""
}

// rejectKafkaData rejects directories that Kafka has written to. It runs before StreamBus writes anything there,
// because Kafka does not start if it finds unknown directories. If an earlier StreamBus startup has already created
// some, the decision is left to checkMixedDirectories, which knows whether they hold any data.
func (n *Node) rejectKafkaData() error {
	f := n.o.Env.FS
	holder, err := metadatadir.Find(f, n.settings.allDirs())
	if err != nil {
		return err
	}
	for i, dir := range n.settings.allDirs() {
		found := findKafkaData(f, dir)
		if found == "" {
			continue
		}
		if holder != "" {
			if i == len(n.settings.dirs) && dir != holder {
				n.log.Warn("metadata.log.dir belongs to Apache Kafka, so the metadata is not moved", "from", holder, "to", dir)
				n.settings.metadataDir = ""
			}
			n.kafka.mixedDirs = append(n.kafka.mixedDirs, dir)
			continue
		}
		return fmt.Errorf("%w: %s has %s. Nothing was changed, and Kafka can still be started there. Import it with streambus import, or give "+
			"StreamBus a directory of its own: log.dirs, or --data-dir", errKafkaData, dir, found)
	}
	return nil
}

// checkMixedDirectories rejects directories with Kafka's data in which StreamBus was started before but has stored
// nothing. If it has stored data, the node serves that and logs a warning.
func (n *Node) checkMixedDirectories() error {
	if len(n.kafka.mixedDirs) == 0 {
		return nil
	}
	dirs := strings.Join(n.kafka.mixedDirs, ", ")
	image := n.quorum.Image()
	_, known := image.Broker(n.settings.nodeID)
	if n.directoryWithRecords() == "" && (image.NumTopics() == 0 || n.settings.broker && !known) {
		return fmt.Errorf("%w: %s. An earlier start left only empty StreamBus files there. Give StreamBus a directory of its own: log.dirs, or"+
			" --data-dir. To start Kafka again, first move %s elsewhere", errKafkaData, dirs, strings.Join(streambusDirs, ", "))
	}
	n.log.Warn("data directory also contains Apache Kafka data, which is not served", "dir", dirs)
	return nil
}

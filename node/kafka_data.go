package node

import (
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/streambus/streambus/internal/env"
	"github.com/streambus/streambus/takeover/disk"
)

// formerKafka is what a node has of an Apache Kafka that ran in its place.
type formerKafka struct {
	imported  *disk.Imported // nil if the node runs on no import
	mixedDirs []string       // data directories that hold data of Kafka beside that of StreamBus
}

// errKafkaData: a data directory holds data of Apache Kafka.
var errKafkaData = errors.New("the data directory contains Apache Kafka data that was not imported")

// ownNames are the directories that StreamBus creates in a data directory.
var ownNames = []string{"wal", "index", "raft", "moves"}

// kafkaNames are files that Kafka's log manager writes when it starts. A directory that was only formatted (kafka-storage.sh) has
// none of them and no data to lose. It is used like a new directory, and keeps its cluster id.
var kafkaNames = []string{
	".kafka_cleanshutdown", "cleaner-offset-checkpoint", "log-start-offset-checkpoint", "recovery-point-offset-checkpoint",
	"replication-offset-checkpoint",
}

// kafkaSegment is the name of a segment of a Kafka partition.
var kafkaSegment = regexp.MustCompile(`^\d{20}\.log$`)

// kafkaData returns the name of something in a directory that only Kafka writes, or "" if there is nothing like that. It only reads.
func kafkaData(f env.FS, dir string) string {
	names, err := f.List(dir)
	if err != nil {
		return "" // a new directory, or one that can't be read: then opening it returns the error
	}
	for _, name := range names {
		if slices.Contains(kafkaNames, name) {
			return name
		}
	}
	for _, name := range names {
		if slices.Contains(ownNames, name) {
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

// refuseKafkaData refuses directories that Kafka has written to. It runs before StreamBus writes anything there, because Kafka does not
// start if it finds directories that it does not know. If an earlier start of StreamBus has already created some, refuseLeftovers decides
// later, when it is known whether they hold anything.
func (n *Node) refuseKafkaData() error {
	f := n.o.Env.FS
	for _, dir := range append(slices.Clone(n.settings.dirs), n.settings.metadataDir) {
		found := ""
		if dir != "" {
			found = kafkaData(f, dir)
		}
		if found == "" {
			continue
		}
		if names, err := f.List(filepath.Join(n.settings.dirs[0], "raft")); err == nil && len(names) > 0 {
			n.kafka.mixedDirs = append(n.kafka.mixedDirs, dir)
			continue
		}
		return fmt.Errorf("%w: %s has %s. Nothing was changed, and Kafka can still be started there. Import it with streambus import, or give "+
			"StreamBus a directory of its own: log.dirs, or --data-dir", errKafkaData, dir, found)
	}
	return nil
}

// refuseLeftovers refuses directories with Kafka's data if StreamBus was started there before but has stored nothing. If it has, the node
// serves what it stored.
func (n *Node) refuseLeftovers() error {
	if len(n.kafka.mixedDirs) == 0 {
		return nil
	}
	dirs := strings.Join(n.kafka.mixedDirs, ", ")
	image := n.quorum.Image()
	_, known := image.Broker(n.settings.nodeID)
	if n.directoryWithRecords() == "" && (image.NumTopics() == 0 || n.settings.broker && !known) {
		return fmt.Errorf("%w: %s. An earlier start left only empty StreamBus files there. Give StreamBus a directory of its own: log.dirs, or"+
			" --data-dir. To start Kafka again, first move %s elsewhere", errKafkaData, dirs, strings.Join(ownNames, ", "))
	}
	n.log.Warn("data directory also contains Apache Kafka data, which is not served", "dir", dirs)
	return nil
}

package compat

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// tieredFlags switch tiers on. Apache Kafka has a store for its own tests, which keeps segments in a directory.
func tieredFlags(t testing.TB) []string {
	t.Helper()
	flags := []string{"--set", "remote.log.storage.system.enable=true", "--set", "log.retention.check.interval.ms=300"}
	dir := t.TempDir()
	if !againstKafka {
		return append(flags, "--set", "remote.log.storage.url=file://"+dir)
	}
	// 4.4.0 comes without that store; the one of 4.3.1 needs a class that has moved since.
	for _, args := range [][]string{
		{"mvn", "-q", "dependency:copy", "-Dartifact=org.apache.kafka:kafka-storage:4.3.1:jar:test", "-DoutputDirectory=" + dir},
		{"mvn", "-q", "dependency:copy", "-Dartifact=org.apache.kafka:kafka-clients:4.3.1", "-DoutputDirectory=" + dir},
		{"unzip", "-q", filepath.Join(dir, "kafka-clients-4.3.1.jar"), "org/apache/kafka/common/utils/LogContext*", "-d", filepath.Join(dir, "moved")},
	} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", args, err, out)
		}
	}
	for _, p := range []string{
		"remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
		"remote.log.storage.manager.class.path=" + filepath.Join(dir, "kafka-storage-4.3.1-test.jar") + ":" + filepath.Join(dir, "moved") + "/", "rsm.config.dir=" + filepath.Join(dir, "store"),
		"remote.log.metadata.manager.listener.name=PLAINTEXT", "rlmm.config.remote.log.metadata.topic.replication.factor=1",
		"remote.log.manager.task.interval.ms=300", "log.initial.task.delay.ms=300",
	} {
		flags = append(flags, "--set", p)
	}
	return flags
}

// TestTieredStorageToolOutputMatchesKafka has Kafka's tools create, alter and measure tiered topics.
func TestTieredStorageToolOutputMatchesKafka(t *testing.T) {
	parallel(t)
	b := startBroker(t, tieredFlags(t)...)
	x := startTools(t, b)
	create := "org.apache.kafka.tools.TopicCommand --create --partitions 1 --config remote.storage.enable=true --topic "
	x.run(t, tool(create+"tiered --config segment.bytes=1048576 --config local.retention.bytes=1 --config retention.bytes=-1"), "Created topic tiered.")
	described := x.run(t, tool("org.apache.kafka.tools.TopicCommand --describe --topic tiered"))
	if !strings.Contains(described, "local.retention.bytes=1") || !strings.Contains(described, "remote.storage.enable=true") {
		t.Errorf("it is described as\n%s", described)
	}
	for config, reason := range map[string]string{
		"--config cleanup.policy=compact":                                                             "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list.",
		"--config retention.ms=5 --config local.retention.ms=6":                                       "Invalid value 6 for configuration local.retention.ms: Value must not be more than retention.ms property value: 5",
		"--config retention.bytes=5 --config local.retention.bytes=-1":                                "Invalid value -1 for configuration local.retention.bytes: Value must not be -1 as retention.bytes value is set as 5.",
		"--config remote.log.copy.disable=true --config retention.ms=5 --config local.retention.ms=4": "When `remote.log.copy.disable` is set to true, the `local.retention.ms` and `retention.ms` must be set to the identical value",
	} {
		x.refused(t, tool(create+"refused "+config), reason)
	}
	alter := "org.apache.kafka.tools.ConfigCommand --alter --entity-type topics --entity-name tiered --add-config "
	x.refused(t, tool(alter+"remote.storage.enable=false"), "It is invalid to disable remote storage without deleting remote data.")
	w := openWire(t, b.addr)
	for i := range 40 { // ten to a segment
		if offset := w.mustProduce(t, "tiered", 0, recordBatch(randomBytes(100_000))); offset != int64(i) {
			t.Fatalf("record %d is at offset %d", i, offset)
		}
	}
	offsets := "org.apache.kafka.tools.GetOffsetShell --topic tiered --time "
	x.soon(t, tool(offsets+"latest-tiered"), "tiered:0:29")
	x.soon(t, tool(offsets+"earliest-local"), "tiered:0:30")
	x.run(t, tool(offsets+"earliest"), "tiered:0:0")
	x.run(t, tool(offsets+"latest"), "tiered:0:40")
	x.run(t, tool(alter+"remote.storage.enable=false,remote.log.delete.on.disable=true"), "Completed updating config for topic tiered.")
	x.soon(t, tool(offsets+"earliest"), "tiered:0:30")
}

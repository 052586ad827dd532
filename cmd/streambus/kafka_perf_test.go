package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestProducerPerfTestWritesWhatItReports(t *testing.T) {
	address := broker(t, "", "num.partitions=1", "message.max.bytes=50000")
	const produce = "kafka-producer-perf-test --throughput -1 "
	const summary = ` records sent, [\d.]+ records/sec \([\d.]+ MB/sec\), [\d.]+ ms avg latency, [\d.]+ ms max latency, \d+ ms 50th, \d+ ms 95th, \d+ ms 99th, \d+ ms 99.9th\.`
	read := func(topic, options, pattern string) {
		t.Helper()
		expectTool(t, address, "kafka-console-consumer --partition 0 --offset 0 --topic "+topic+" "+options, 0, pattern)
	}
	expectTool(t, address, produce+"--topic sized --num-records 300 --record-size 100 --warmup-records 100 --producer-props acks=1 compression.type=lz4",
		0, `\b300`+summary+` 200 steady state`+summary+`$`)
	expectTool(t, address, "kafka-get-offsets --topic sized", 0, "^sized:0:300$")
	read("sized", "--max-messages 1", "^[A-Z]{100} ")

	expectTool(t, address, "kafka-producer-perf-test --throughput 20 --topic txn --num-records 3 --payload-monotonic --transaction-duration-ms 1 "+
		"--transactional-id perf --key-distribution range --record-key-range 2", 0, `\b3`+summary)
	read("txn", "--max-messages 3 --isolation-level read_committed --formatter-property print.key=true", "^0 0 1 1 0 2 ")
	awaitTool(t, address, "kafka-transactions list", `perf 1 \d+ CompleteCommit`)

	file := filepath.Join(t.TempDir(), "payloads")
	if err := os.WriteFile(file, []byte("one;two;"), 0o600); err != nil {
		t.Fatal(err)
	}
	expectTool(t, address, produce+"--topic file --num-records 4 --payload-delimiter ; --payload-file "+file, 0, "Number of records read: 2 ")
	read("file", "--max-messages 4", "^((one|two) ){4}")

	expectTool(t, address, produce+"--topic large --num-records 2 --record-size 40000", 0, `\b2`+summary) // larger than batch.size
	expectTool(t, address, produce+"--topic large --num-records 2 --record-size 60000", 1, "records failed: .*MESSAGE_TOO_LARGE")
	expectTool(t, address, produce+"--topic x --num-records 2", 1, "exactly one of the arguments --record-size")
	expectTool(t, address, produce+"--topic x --num-records 2 --record-size 1 --producer-props acks=1 linger.ms", 1, "Invalid property 2")
	expectTool(t, address, produce+"--topic '' --num-records 2 --record-size 1", 1, "--topic has an empty value")
}

func TestConsumerPerfTestCountsRecords(t *testing.T) {
	address := broker(t, "", "group.initial.rebalance.delay.ms=0")
	must(t, strings.Repeat(strings.Repeat("x", 1024)+"\n", 1024), "produce", "t", "-b", address)
	const consume = "kafka-consumer-perf-test --timeout 60000 "
	const stamp, rest = `\d{4}-\d\d-\d\d \d\d:\d\d:\d\d:\d{3}, `, `[\d.]+, \d+, \d+, [\d.]+, [\d.]+$`
	expectTool(t, address, consume+"--topic t --messages 512 --group g", 0, `^start.time, .*fetch.nMsg.sec `+stamp+stamp+`0.5000, [\d.]+, 512, `+rest)
	expectTool(t, address, consume+"--include t.* --num-records 1024 --hide-header --date-format yy/MM", 0, `^\d\d/\d\d, \d\d/\d\d, 1.0000, [\d.]+, 1024, `+rest)
	expectTool(t, address, "kafka-consumer-perf-test --topic t --num-records 1 --from-latest --timeout 200", 1, `WARNING: Exiting before .*\(200 ms\).* 0.0000, 0.0000, 0, .*Timed out after 0 of 1 `)
	expectTool(t, address, consume+"--topic t --num-records 1 --date-format EEE", 1, "EEE is not supported")
	expectTool(t, address, consume+"--topic missing --num-records 1", 1, "UnknownTopicOrPartition")
	expectTool(t, address, "kafka-consumer-groups --describe --group g --state", 0, "Empty 0")
}

func TestStorageInfoReportsProblems(t *testing.T) {
	t.Chdir(t.TempDir())
	configure := func(dirs string) {
		if err := os.WriteFile("server.properties", []byte("node.id=3\nlog.dirs="+dirs), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for dir, id := range map[string]string{"a": "first", "b": "second"} {
		configure(dir)
		must(t, "", "kafka-storage", "format", "-t", id, "-c", "server.properties")
	}
	meta, err := os.ReadFile("a/meta.properties")
	if err == nil {
		err = os.WriteFile("a/meta.properties", append(meta, "checksum=1\n"...), 0o600) // a key that Kafka does not print
	}
	if err != nil {
		t.Fatal(err)
	}
	const metadata = "Found metadata: {cluster.id=first, node.id=3, version=1}\n\n"
	for dirs, want := range map[string]string{
		"a": "Found log directory:\n  a\n\n" + metadata,
		"c,b,a,server.properties": "Found log directories:\n  a\n  b\n\n" + metadata +
			"Found problems:\n  Mismatched cluster IDs between storage directories.\n  c does not exist\n  server.properties is not a directory\n\n",
		".": "Found log directory:\n  .\n\nFound problem:\n  . is not formatted.\n\n",
	} {
		configure(dirs)
		code, out, stderr := call(t, "", "kafka-storage", "info", "-c", "server.properties")
		if out != want || (code == 1) != strings.Contains(want, "Found problem") {
			t.Errorf("%s: exit code %d\n%s%s", dirs, code, out, stderr)
		}
	}
}

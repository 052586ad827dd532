package compat

import (
	"bytes"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// imageCommands are those that health checks and scripts for the start call most, each with what it reads (behind <<<). B is the broker's address. They are
// held against testdata/image_commands.txt, which Apache Kafka's tools have written on Apache Kafka (COMPAT_BROKER=kafka, -record-transcripts).
const imageCommands = `
kafka-topics.sh --bootstrap-server B --list
kafka-topics --bootstrap-server B --create --if-not-exists --topic orders --partitions 3 --replication-factor 1
kafka-topics --bootstrap-server B --create --if-not-exists --topic orders --partitions 3 --replication-factor 1
kafka-topics.sh --bootstrap-server B --create --topic orders
kafka-topics.sh --bootstrap-server B --create --topic compacted --partitions 1 --replication-factor 1 --config cleanup.policy=compact
kafka-topics.sh --bootstrap-server B --describe --topic orders
kafka-topics --bootstrap-server B --describe --topic nowhere
kafka-topics --bootstrap-server B --alter --topic orders --partitions 4
kafka-topics --bootstrap-server B --list
kafka-configs.sh --bootstrap-server B --alter --entity-type topics --entity-name orders --add-config retention.ms=3600000
kafka-configs --bootstrap-server B --describe --entity-type topics --entity-name orders
kafka-configs --bootstrap-server B --alter --entity-type topics --entity-name orders --add-config nonsense=1
kafka-console-producer.sh --bootstrap-server B --topic compacted --property parse.key=true --property key.separator=: <<< a:1
kafka-console-consumer --bootstrap-server B --topic compacted --from-beginning --max-messages 1 --timeout-ms 20000 --group readers
kafka-console-consumer.sh --bootstrap-server B --topic orders --from-beginning --timeout-ms 1000
kafka-consumer-groups.sh --bootstrap-server B --list
kafka-consumer-groups --bootstrap-server B --describe --group readers
kafka-consumer-groups --bootstrap-server B --group readers --reset-offsets --to-earliest --topic compacted --execute
kafka-consumer-groups --bootstrap-server B --describe --group nobody
kafka-broker-api-versions.sh --bootstrap-server B
kafka-topics.sh --bootstrap-server B --delete --topic compacted
kafka-topics.sh --bootstrap-server B --delete --topic compacted
kafka-storage.sh random-uuid
`

var toolClasses = map[string]string{
	"topics": "TopicCommand", "configs": strings.TrimSpace(configCommand), "console-producer": "ConsoleProducer",
	"console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer", "consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
	"broker-api-versions": "BrokerApiVersionsCommand", "storage": "kafka.tools.StorageTool",
}

// commandsPrintWhatKafkasPrint runs the commands in a container, or Apache Kafka's own tools on Apache Kafka.
func commandsPrintWhatKafkasPrint(t *testing.T, e *engine) {
	run := func(args []string, stdin string) toolSaid { return e.execute("tools", args, stdin) }
	if againstKafka {
		x := startTools(t, startBroker(t))
		run = func(args []string, stdin string) toolSaid {
			name := strings.TrimSuffix(strings.TrimPrefix(args[0], "kafka-"), ".sh")
			if name == "storage" { // which ends the JVM whatever it is told
				return runTool(t, javaArgs(t, "256m", toolClasses[name], args[1:]...), stdin)
			}
			return x.callExactly(t, stdin, toolClasses[name], strings.Split(strings.ReplaceAll(strings.Join(args[1:], "\x00"), "\x00B", "\x00"+x.sys.bootstrap()), "\x00")...)
		}
	} else {
		e.docker("run", "--detach", "--name", "tools", "--env", "KAFKA_MIN_INSYNC_REPLICAS=1", imageName) // Kafka stores this default by itself
		defer e.docker("rm", "--force", "--volumes", "tools")
		e.reaches()
	}
	var out strings.Builder
	for line := range strings.Lines(imageCommands[1:]) {
		command, stdin, _ := strings.Cut(strings.TrimSpace(line), " <<< ")
		said := run(strings.Fields(command), stdin+"\n")
		if strings.Contains(command, "api-versions") {
			said.out, _, _ = strings.Cut(said.out, "\n") // TestAdvertisedRanges checks the versions
		}
		fmt.Fprintf(&out, "> %s\n%s\n", command, strings.TrimSpace(leftOutOfCommands.ReplaceAllString(plainOutput(said), "")))
		pauseForKafka(150 * time.Millisecond)
	}
	compareRecorded(t, "testdata/image_commands.txt", out.String(), compareAnswers)
}

// leftOutOfCommands are lines of Java's logs, exceptions that only repeat what was said, and what comes of running a tool in the tests' own JVM.
var leftOutOfCommands = regexp.MustCompile(`(?m)^\t(exit|ToolRunner\$Exited: exit|Caused by: .*|\(org\.apache\..*\)|org\.apache\.\S+|\[TIME\] ERROR .*|The consumer rebalance protocol \(KIP-848\).*)\n`)

// reaches tries what is not Kafka's but stands in health checks.
func (e *engine) reaches() {
	e.t.Helper()
	if said := e.execute("tools", strings.Fields("cub kafka-ready -b localhost:9092 1 60"), ""); said.code != 0 { // the others do not wait for the start
		e.t.Fatalf("cub kafka-ready: exit code %d\n%s%s", said.code, said.out, said.err)
	}
	for command, code := range map[string]int{
		"cub kafka-ready -b localhost:9092 2 1":      1,
		"nc -z localhost 9092":                       0,
		"nc -z localhost 9095":                       1,
		"timeout 5 bash -c </dev/tcp/localhost/9092": 0,
		"wget -q -O - http://localhost:8080/readyz":  0,
		"nc -zv -w 2 localhost 9092":                 0,
	} {
		words := strings.SplitN(command, " -c ", 2)
		args := strings.Fields(words[0])
		if len(words) == 2 {
			args = append(args, "-c", words[1])
		}
		if said := e.execute("tools", args, ""); said.code != code {
			e.t.Errorf("%s: exit code %d, want %d\n%s%s", command, said.code, code, said.out, said.err)
		}
	}
}

// execute runs a command in a container.
func (e *engine) execute(container string, args []string, stdin string) toolSaid {
	e.t.Helper()
	for i := range args {
		if args[i] == "B" {
			args[i] = "localhost:9092"
		}
	}
	return runTool(e.t, append([]string{"docker", "exec", "--interactive", container}, args...), stdin)
}

func runTool(t testing.TB, args []string, stdin string) toolSaid {
	t.Helper()
	command := exec.Command(args[0], args[1:]...)
	var out, errs bytes.Buffer
	command.Stdin, command.Stdout, command.Stderr = strings.NewReader(stdin), &out, &errs
	err := command.Run()
	if exit := (*exec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	plain := strings.NewReplacer("localhost:9092", "ADDRESS")
	return toolSaid{command.ProcessState.ExitCode(), plain.Replace(out.String()), plain.Replace(errs.String())}
}

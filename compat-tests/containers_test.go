package compat

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestContainers has a container engine start the image as people start Kafka's: by the modules of testcontainers, by compose files, and by hand.
func TestContainers(t *testing.T) {
	if againstKafka {
		t.Run("tools", func(t *testing.T) { commandsPrintWhatKafkasPrint(t, nil) })
		return
	}
	if os.Getenv(engineFolder) == "" {
		runWithEngine(t)
		return
	}
	e := startEngine(t)
	t.Run("all", func(t *testing.T) { // returns when all have ended
		for _, m := range modules {
			t.Run(m.language, func(t *testing.T) {
				parallel(t)
				m.startTheImage(t, e.in(t))
			})
		}
		t.Run("compose", func(t *testing.T) {
			t.Parallel()
			composeFilesStartTheImage(t, e.in(t))
		})
		t.Run("tools", func(t *testing.T) {
			t.Parallel()
			commandsPrintWhatKafkasPrint(t, e.in(t))
		})
	})
	if left := strings.TrimSpace(e.docker("ps", "--all", "--quiet")); left != "" {
		t.Errorf("containers are left: %s", left)
	}
}

// module is what testcontainers have for a language. drivers/containers has a program for each.
type module struct {
	language string
	image    string
	modes    []string
	script   string // which the module puts into the container to start the broker
	client   string // of the same language
}

var modules = []module{
	{"java", imageName + ":" + imageTag, []string{"apache", "confluent", "old-kraft", "old-zookeeper"}, "/tmp/testcontainers_start.sh", "kafka-clients-4.4.0"},
	{"go", imageName, []string{"kraft"}, "/usr/sbin/testcontainers_start.sh", "franz-go"},
	{"python", imageName + ":" + imageTag, []string{"kraft", "zookeeper"}, "/tc-start.sh", "confluent-kafka"},
	{"node", imageName + ":" + imageTag, []string{"kraft", "zookeeper"}, "/tmp/testcontainers_start.sh", "kafkajs"},
}

// startsWithin is what the image promises to programs that wait for it.
const startsWithin = time.Second

// startTheImage starts it in each of the modes, and has a client use it.
// A module's shell runs its script as soon as the file is there, and once in a while the engine still writes it. No broker has begun then,
// so that start gets a second try.
func (m module) startTheImage(t *testing.T, e *engine) {
	t.Helper()
	left, err := m.tryTheImage(t, e, m.modes)
	if err != nil && len(left) > 0 && strings.Contains(err.Error(), m.script+": Text file busy") {
		t.Logf("%s: the script was run while it was written", left[0])
		left, err = m.tryTheImage(t, e, left)
	}
	if err != nil || len(left) > 0 {
		t.Fatalf("not started: %s: %v", left, err)
	}
}

// tryTheImage runs the language's program once. left are the modes that it has not started.
func (m module) tryTheImage(t *testing.T, e *engine, modes []string) (left []string, _ error) {
	t.Helper()
	command := exec.Command(m.program(), slices.Concat([]string{m.language, m.image}, modes)...)
	home, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	command.Env = append(os.Environ(), "XDG_CACHE_HOME="+home, "HOME="+t.TempDir(), // testcontainers keep settings there
		"TESTCONTAINERS_CONNECTION_MODE=docker_host") // or Python's takes this process for a container
	var errs lastText
	command.Stderr, command.SysProcAttr, command.WaitDelay = &errs, dieWithParent(), 5*time.Second
	stdin, err := command.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := command.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := command.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(stdout)
	for i, mode := range modes {
		if !lines.Scan() {
			left = modes[i:]
			break
		}
		said := strings.Fields(lines.Text())
		if len(said) != 3 || said[0] != mode {
			t.Errorf("%q, want %s", said, mode)
			break
		}
		reportLatency(t, mode+" started", e.startedAfter(said[1], m.script), startsWithin)
		writesAndReads(t, published{said[2], 1}, m.client)
	}
	stdin.Close()
	if err := command.Wait(); err != nil {
		return left, fmt.Errorf("%w: %s", err, &errs)
	}
	return left, nil
}

// program is what starts the language's program.
func (m module) program() string {
	if m.language != "go" {
		return "drivers/containers/run"
	}
	return filepath.Join(os.Getenv(engineFolder), goContainers)
}

// writesAndReads has a client create a topic, write a record and read it.
func writesAndReads(t *testing.T, sys system, name string) {
	t.Helper()
	d := startDriver(t, sys, clientNamed(t, name))
	d.must("create_topic", fields{"topic": "hello", "partitions": 1, "replicas": sys.replicas(), "configs": fields{}}, nil)
	d.must("produce", fields{"topic": "hello", "codec": "none", "idempotent": nil, "records": []sentRecord{{Partition: new(int32), Value: []byte("world")}}}, nil)
	var reader struct{ Reader int }
	d.must("open_reader", fields{"topic": "hello", "partition": 0, "from": "start"}, &reader)
	var got struct{ Records []sentRecord }
	d.must("read", fields{"reader": reader.Reader, "max": 1, "timeout_ms": 20_000}, &got)
	if len(got.Records) != 1 || string(got.Records[0].Value) != "world" {
		t.Errorf("%s has read %v", name, got.Records)
	}
	d.quit()
}

// composeFiles are those of docker/, and two with the settings of Apache Kafka's examples.
var composeFiles = []struct {
	file      string // or several, separated by spaces
	addresses string
	topics    []string // that are created at the start
}{
	{"../docker/compose.yml", "localhost:9092", nil},
	{"../docker/compose.cluster.yml", "localhost:9092,localhost:9102,localhost:9112", nil},
	{"../docker/compose.yml ../docker/compose.registry.yml", "localhost:9092", nil},
	{"../docker/compose.cluster.yml ../docker/compose.cluster.registry.yml", "localhost:9092,localhost:9102,localhost:9112", nil},
	{"testdata/compose/single.yml", "localhost:9092", nil},
	{"testdata/compose/cluster.yml", "localhost:29092,localhost:39092,localhost:49092", nil},
	{"testdata/compose/bitnami.yml", "localhost:9092", []string{"orders", "others"}},
}

func composeFilesStartTheImage(t *testing.T, e *engine) {
	for _, c := range composeFiles {
		t.Run(strings.TrimSuffix(filepath.Base(c.file), ".yml"), func(t *testing.T) {
			var files []string
			for file := range strings.FieldsSeq(c.file) {
				files = append(files, "--file", file)
			}
			compose := func(args ...string) {
				if out, err := exec.Command("docker-compose", slices.Concat(files, args)...).CombinedOutput(); err != nil {
					t.Errorf("docker-compose %s: %v\n%s", args, err, out)
				}
			}
			began := time.Now()
			compose("up", "--detach")
			defer func() {
				if t.Failed() {
					out, _ := exec.Command("docker-compose", append(files, "logs")...).CombinedOutput()
					t.Logf("%s", lastBytes(out, 20_000))
				}
				began := time.Now()
				compose("down", "--volumes")
				t.Logf("stopped in %v", time.Since(began).Round(time.Millisecond))
			}()
			sys := published{c.addresses, strings.Count(c.addresses, ",") + 1}
			eventually(t, "all brokers are there", func() bool {
				m, err := metadataOf(seeds(sys)[0])
				return err == nil && len(m.Brokers) == sys.nodes
			})
			t.Logf("all brokers are there after %v", time.Since(began).Round(time.Millisecond))
			eventually(t, "the topics are there", func() bool {
				m, err := metadataOf(seeds(sys)[0])
				return err == nil && !slices.ContainsFunc(c.topics, func(name string) bool {
					return !slices.ContainsFunc(m.Topics, func(there kmsg.MetadataResponseTopic) bool { return *there.Topic == name })
				})
			})
			if strings.HasSuffix(c.file, ".registry.yml") {
				eventually(t, "the schema registry accepts a schema", func() bool { return registersSchema(t, "http://localhost:8081") })
			}
			createTopic(t, sys, "hello", 1)
			client := openClient(t, sys, kgo.DefaultProduceTopic("hello"))
			if err := client.ProduceSync(t.Context(), &kgo.Record{Value: []byte("world")}).FirstErr(); err != nil {
				t.Fatal(err)
			}
			for r := range records(t, sys, "hello", []int64{1}) {
				if string(r.Value) != "world" {
					t.Errorf("read %q", r.Value)
				}
			}
		})
	}
}

package compat

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const kafka4, kafka3 = "4.4.0", "3.9.1"

// kafkaWithin bounds a start of Apache Kafka on a busy machine.
const kafkaWithin = 5 * time.Minute

// site is one machine, on which Apache Kafka and StreamBus run by turns with one server.properties and two log.dirs.
type site struct {
	t          *testing.T
	version    string
	work       string
	dirs       []string
	zooKeeper  string // its address; "" with KRaft
	kafka, bus *broker
}

// prepareSite gives a site its ports and paths.
func prepareSite(t *testing.T, version string, id int) *site {
	t.Helper()
	notKafka(t)
	needJava(t)
	s := &site{t: t, version: version, bus: prepareBroker(t, id), kafka: prepareBroker(t, id)}
	s.work = filepath.Dir(s.bus.dir)
	s.dirs = []string{filepath.Join(s.work, "a"), filepath.Join(s.work, "b")}
	s.bus.dir, s.bus.properties = s.dirs[0]+".streambus", filepath.Join(s.work, "server.properties")
	s.kafka.addr, s.kafka.admin, s.kafka.kafka = s.bus.addr, "", s.java("kafka.Kafka", s.bus.properties)
	return s
}

// newSites prepares the nodes of a Kafka in KRaft mode, and formats their directories.
func newSites(t *testing.T, version string, nodes int, properties ...string) (all []*site) {
	t.Helper()
	var buses []*broker
	for id := 1; id <= nodes; id++ {
		all = append(all, prepareSite(t, version, id))
		buses = append(buses, all[id-1].bus)
	}
	for _, s := range all {
		s.configure(nodes, append(s.asKRaft(votersOf(buses)), properties...)...)
		runClient(t, "", s.java("kafka.tools.StorageTool", "format", "-t", "S2Fma2EgdG8gU3RyZWFtQg", "-c", s.bus.properties)...)
	}
	return all
}

// newZooKeeperSites starts a ZooKeeper, and prepares the brokers of a Kafka that uses it.
func newZooKeeperSites(t *testing.T, version string, nodes int, properties ...string) (all []*site) {
	t.Helper()
	keeper := prepareBroker(t, 0)
	for id := 1; id <= nodes; id++ {
		s := prepareSite(t, version, id)
		s.zooKeeper = keeper.addr
		s.configure(nodes, fmt.Sprint("broker.id=", id), "listeners=PLAINTEXT://"+s.bus.addr, "cluster.listener="+s.bus.cluster,
			"zookeeper.connect="+keeper.addr, "zookeeper.connection.timeout.ms=200000", "zookeeper.session.timeout.ms=60000")
		s.addProperties(properties...)
		all = append(all, s)
	}
	host, port, _ := strings.Cut(keeper.addr, ":")
	settings := fmt.Appendf(nil, "dataDir=%s\nclientPortAddress=%s\nclientPort=%s\nforceSync=no\npreAllocSize=1024\n", keeper.dir, host, port)
	noError(t, os.WriteFile(keeper.dir+".cfg", settings, 0o644))
	keeper.kafka = all[0].java("org.apache.zookeeper.server.ZooKeeperServerMain", keeper.dir+".cfg")
	keeper.admin = ""
	keeper.exec()
	return all
}

// addProperties appends to the server.properties, in which the last value of a property counts.
func (s *site) addProperties(properties ...string) {
	s.t.Helper()
	text, err := os.ReadFile(s.bus.properties)
	noError(s.t, err)
	noError(s.t, os.WriteFile(s.bus.properties, fmt.Appendln(text, strings.Join(properties, "\n")), 0o644))
}

// authorizer returns the property that enables ACLs.
func (s *site) authorizer() string {
	if s.zooKeeper != "" {
		return "authorizer.class.name=kafka.security.authorizer.AclAuthorizer"
	}
	return "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
}

// toolCommand is the command line of a script of this site's Kafka. Releases have moved the classes.
func (s *site) toolCommand(script string, args ...string) []string {
	class := map[string]string{"kafka-topics.sh": "TopicCommand", "kafka-acls.sh": "AclCommand", "kafka-configs.sh": "ConfigCommand"}[script]
	if class == "TopicCommand" && s.version >= "3.7" || class == "AclCommand" && s.version >= "4.0" {
		return s.java("org.apache.kafka.tools."+class, args...)
	}
	return s.java("kafka.admin."+class, args...)
}

// runTool runs a script of this site's Kafka, and returns its output.
func (s *site) runTool(script string, args ...string) string {
	s.t.Helper()
	return string(runClient(s.t, "", s.toolCommand(script, args...)...))
}

func (s *site) asKRaft(voters string) []string {
	return []string{
		"process.roles=broker,controller", fmt.Sprint("node.id=", s.bus.id), "controller.quorum.voters=" + voters, "controller.listener.names=CONTROLLER",
		"listeners=PLAINTEXT://" + s.bus.addr + ",CONTROLLER://" + s.bus.cluster, "initial.broker.registration.timeout.ms=300000",
	}
}

func (s *site) configure(replicas int, properties ...string) {
	s.t.Helper()
	text := fmt.Sprintf(`advertised.listeners=PLAINTEXT://%s
log.dirs=%s
offsets.topic.replication.factor=%[3]d
offsets.topic.num.partitions=3
transaction.state.log.replication.factor=%[3]d
transaction.state.log.num.partitions=3
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=%[3]d
share.coordinator.state.topic.num.partitions=2
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
log.cleaner.backoff.ms=200
log.cleaner.dedupe.buffer.size=4000000
log.index.size.max.bytes=100000
auto.create.topics.enable=false
%s
`, s.bus.addr, strings.Join(s.dirs, ","), replicas, strings.Join(properties, "\n"))
	noError(s.t, os.WriteFile(s.bus.properties, []byte(text), 0o644))
}

// java is the command line of a class of this site's Kafka.
func (s *site) java(class string, args ...string) []string {
	s.t.Helper()
	command := javaArgs(s.t, "512m", class, args...)
	if s.version != kafka4 {
		dir, err := fetchJars("java/kafka-release.xml", "-Dkafka.version="+s.version)
		if err != nil {
			leaveOut(s.t, "%v", err)
		}
		command[slices.Index(command, "-cp")+1] = filepath.Join(dir, "*")
		command = slices.Insert(command, 1, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-Dzookeeper.admin.enableServer=false")
	}
	return command
}

// startKafka starts Kafka on all sites, and waits until all partitions have their replicas in sync.
func startKafka(all ...*site) *cluster {
	c := &cluster{t: all[0].t}
	for _, s := range all {
		s.kafka.exec()
		c.nodes = append(c.nodes, s.kafka)
	}
	for _, s := range all {
		s.kafka.waitReady(kafkaWithin)
	}
	c.whole()
	return c
}

// command runs streambus in the directory that has the server.properties.
func (s *site) command(words string) (string, error) {
	s.t.Helper()
	cmd := exec.Command(program, strings.Fields(strings.ReplaceAll(words, "localhost:9092", s.bus.addr))...)
	cmd.Dir, cmd.SysProcAttr = s.work, dieWithParent()
	out, err := cmd.CombinedOutput()
	s.t.Logf("streambus %s\n%s", words, out)
	return string(out), err
}

func (s *site) must(words string) string {
	s.t.Helper()
	out, err := s.command(words)
	noError(s.t, err)
	return out
}

func (s *site) refuses(words, why string) {
	s.t.Helper()
	if out, err := s.command(words); err == nil || !strings.Contains(out, why) {
		s.t.Fatalf("streambus %s was not refused with %q", words, why)
	}
}

// manualBlocks returns the code blocks from a section of docs/import.md on.
func (s *site) manualBlocks(section string) (blocks []string) {
	s.t.Helper()
	page, err := os.ReadFile("../docs/import.md")
	noError(s.t, err)
	_, text, _ := strings.Cut(string(page), "\n## "+section+"\n")
	parts := strings.Split(text, "```\n")
	if len(parts) < 3 {
		s.t.Fatalf("the section %q has no commands", section)
	}
	for i := 1; i < len(parts); i += 2 {
		blocks = append(blocks, parts[i])
	}
	return blocks
}

// followManual runs the first commands in a section of docs/import.md, and returns what the last one has printed.
func (s *site) followManual(section string) (out string) {
	s.t.Helper()
	for line := range strings.Lines(s.manualBlocks(section)[0]) {
		if words := strings.TrimSpace(strings.TrimPrefix(line, "streambus ")); words == "serve --config server.properties" {
			s.bus.start()
		} else {
			out = s.must(words)
		}
	}
	return out
}

// filesOfKafka lists them with their SHA-256.
func (s *site) filesOfKafka() (lines []string) {
	s.t.Helper()
	for _, dir := range s.dirs {
		noError(s.t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() || entry.Name() == ".lock" {
				return err
			}
			data, err := os.ReadFile(path)
			lines = append(lines, fmt.Sprintf("%s %x", path, sha256.Sum256(data)))
			return err
		}))
	}
	return lines
}

// glob finds files in both log.dirs.
func (s *site) glob(pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(s.work, "[ab]", pattern))
	return paths
}

// endsByItself waits for the end of a process, and returns its error.
func (b *broker) endsByItself() error {
	b.t.Helper()
	select {
	case <-b.process.Exited():
	case <-time.After(kafkaWithin):
		b.t.Fatalf("node %d does not end", b.id)
	}
	return b.process.Wait()
}

func noError(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

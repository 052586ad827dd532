package disk

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/controller"
	"github.com/streambus/streambus/internal/config"
	kafka "github.com/streambus/streambus/migration/kafkaimport/kafkatest"
)

// compared returns an importer that has compared a server.properties, whose lines are separated by spaces.
func compared(t *testing.T, zooKeeper bool, file string, registered []controller.Listener, set ...string) *importer {
	t.Helper()
	sources := config.Sources{File: strings.ReplaceAll(file, " ", "\n"), Set: set, Hostname: "own.example", Environ: []string{"PORT=9192"}}
	c, _, err := config.Load(sources)
	check(t, err)
	im := &importer{Layout: &Layout{config: c}, o: ImportOptions{Sources: sources}, state: state{ZooKeeper: zooKeeper}, registered: registered}
	im.kafkaConfig, err = im.readKafkaConfig()
	check(t, err)
	im.checkAddresses()
	return im
}

func TestChangedAddressesAreObjectionsWhoseRemediesWork(t *testing.T) {
	const kraft = "process.roles=broker,controller controller.listener.names=CONTROLLER listeners=PLAINTEXT://:9092,CONTROLLER://:9093"
	remedy := regexp.MustCompile(`: set (\S+listeners=\S+[0-9]|listeners=\S+[0-9])`)
	registeredAs := func(host string) []controller.Listener {
		return []controller.Listener{{Name: "PLAINTEXT", Host: host, Port: 9092}}
	}
	for _, c := range []struct {
		zooKeeper  bool
		file, set  string
		registered []controller.Listener
		want       string // the remedies
	}{
		{zooKeeper: true, file: "advertised.listeners=PLAINTEXT://a:9092", want: "listeners=PLAINTEXT://:9092"},
		{zooKeeper: true, file: "broker.id=1", want: "listeners=PLAINTEXT://:9092 advertised.listeners=PLAINTEXT://own.example:9092"},
		{zooKeeper: true, file: "port=9192 host.name=::2", want: "listeners=PLAINTEXT://[::2]:9192 advertised.listeners=PLAINTEXT://[::2]:9192"},
		{zooKeeper: true, file: "port=9192 advertised.host.name=a", want: "listeners=PLAINTEXT://:9192 advertised.listeners=PLAINTEXT://a:9192"},
		{zooKeeper: true, file: "listeners=PLAINTEXT://b:1 advertised.port=2", want: "advertised.listeners=PLAINTEXT://own.example:2"},
		{zooKeeper: true, file: "listeners=PLAINTEXT://b:1 advertised.port=2 inter.broker.protocol.version=3.5"},
		{zooKeeper: true, file: "listeners=PLAINTEXT://b:1 port=2 host.name=c"},
		{zooKeeper: true, file: "host.name=127.0.0.1"},
		{zooKeeper: true, file: "advertised.listeners=PLAINTEXT://a:9092", set: "listeners=PLAINTEXT://0.0.0.0:9092"},
		{file: kraft + " advertised.host.name=a", registered: registeredAs("OWN.example")},
		{file: kraft, registered: registeredAs("a"), want: "advertised.listeners=PLAINTEXT://a:9092"},
		{file: kraft, set: "advertised.listeners=PLAINTEXT://a:9092", want: "advertised.listeners=PLAINTEXT://own.example:9092"},
		{file: "listeners=PLAINTEXT://a:1,SSL://a:2", set: "listeners=PLAINTEXT://a:1", want: "listeners=PLAINTEXT://a:1,SSL://a:2"},
		{file: "config.providers=env config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider listeners=PLAINTEXT://:${env:PORT}"},
		{registered: registeredAs("a"), want: "advertised.listeners=PLAINTEXT://a:9092"},
	} {
		im := compared(t, c.zooKeeper, c.file, c.registered, strings.Fields(c.set)...)
		var remedies []string
		for _, match := range remedy.FindAllStringSubmatch(fmt.Sprint(im.objections), -1) {
			remedies = append(remedies, match[1])
		}
		if strings.Join(remedies, " ") != c.want || len(remedies) != len(im.objections) {
			t.Errorf("%s: want %q, got %q", c.file, c.want, im.objections)
		}
		if left := compared(t, c.zooKeeper, c.file, c.registered, append(strings.Fields(c.set), remedies...)...).objections; len(left) > 0 {
			t.Errorf("%s: after the remedies: %q", c.file, left)
		}
	}
	for settings, want := range map[[2]string]string{
		{kraft, "cluster.listener=127.0.0.1:9093"}:                                                "do not set cluster.listener",
		{kraft, "listener.security.protocol.map=PLAINTEXT:SSL,CONTROLLER:PLAINTEXT"}:              "would use SSL",
		{kraft + ",SECOND://:9094 controller.listener.names=CONTROLLER,SECOND", "log.level=info"}: "only the first controller listener",
	} {
		if got := compared(t, false, settings[0], nil, settings[1]).objections; len(got) != 1 || !strings.Contains(got[0].Error(), want) {
			t.Errorf("%s: want %q, got %q", settings, want, got)
		}
	}
}

func TestDifferingDefaultsShowOnlyWhereTheyApply(t *testing.T) {
	const timeouts = "broker.heartbeat.interval.ms=2000 broker.session.timeout.ms=9000"
	for _, c := range []struct {
		zooKeeper       bool
		file, set, want string
	}{
		{file: "node.id=1", want: "set: broker.heartbeat.interval.ms=2000 (here 500), broker.session.timeout.ms=9000 (here 5000)"},
		{file: "node.id=1", set: timeouts},
		{file: timeouts + " num.partitions=3", set: "num.partitions=3 log.level=warn"},
		{file: timeouts + " num.partitions=3", set: "num.partitions=4", want: "values of: num.partitions"},
		{file: timeouts + " listener.name.a.sasl.oauthbearer.jwks.endpoint.url=file:///k", want: "refresh.ms=3600000 (here 30000)"},
		{zooKeeper: true, file: "zookeeper.session.timeout.ms=6000", want: "set: broker.session.timeout.ms=6000 (Kafka's zookeeper.session.timeout.ms; here 5000)"},
		{zooKeeper: true, file: timeouts + " delegation.token.master.key=x", want: "to delegation.token.secret.key"},
		{want: "give its server.properties"},
	} {
		im := compared(t, c.zooKeeper, c.file, nil, strings.Fields(c.set)...)
		got := im.kafkaConfig.differences(im.config)
		if len(got) != min(len(c.want), 1) || !strings.HasSuffix(strings.Join(got, ""), c.want) {
			t.Errorf("%s: want %q, got %q", c.file, c.want, got)
		}
	}
}

// The table was generated from Kafka's jars.
func TestEveryDefaultThatDiffersFromKafkasIsCompared(t *testing.T) {
	unnoticed := []string{"initial.broker.registration.timeout.ms", "controller.quorum.request.timeout.ms"} // both only wait longer
	table, err := os.ReadFile("../../../internal/config/testdata/kafka-4.4.0.tsv")
	check(t, err)
	listed := map[string]string{}
	for _, d := range kafkaDefaults {
		listed[d.name] = d.value
	}
	own := configWith(t)
	for line := range strings.Lines(string(table)) {
		row := strings.Split(line, "\t")
		if len(row) != 7 || row[0] != "broker" || strings.HasPrefix(row[3], "<") || slices.Contains(slices.Concat(unnoticed, comparedElsewhere), row[1]) {
			continue
		}
		if got := cmp.Or(listed[row[1]], own.String(row[1])); got != row[3] {
			t.Errorf("%s: Kafka's default is %q, and the import assumes %q", row[1], row[3], got)
		}
		delete(listed, row[1])
	}
	if len(listed) > 0 {
		t.Errorf("not in the table: %v", listed)
	}
}

func TestGeneratedBrokerIDAndDefaultDirectoryAreNamed(t *testing.T) {
	meta := []byte("version=0\nbroker.id=1001\ncluster.id=c\n")
	l, _ := layoutWith(t, kafka.Files{"/k/a/" + metaFile: meta, "/k/b/" + metaFile: meta})
	l.config = configWith(t, "broker.id=-1")
	_, err := l.Import(ImportOptions{DryRun: true})
	if text := fmt.Sprint(err); strings.Count(text, "pass --node-id 1001") != 1 || !strings.Contains(text, "pass --topics") {
		t.Errorf("want the id's remedy once, and the objections of later checks: %v", err)
	}

	l, _ = layoutWith(t, kafka.Files{})
	_, err = l.Import(ImportOptions{})
	refused(t, err, "set log.dirs=/tmp/kafka-logs")
}

package container

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/streambus/streambus/internal/config"
)

type properties = map[string]string

// scenario is a container's input and the expected result. In values, "~" stands for the container's root.
type scenario struct {
	env     string     // NAME=VALUE, separated by " | "
	files   properties // content by path
	volumes string     // mount points of named volumes
	flags   properties
	dnsName string // of the container, according to Docker
	want    properties
	warning string // part of a warning; if empty, only ZooKeeper may cause one
	err     string // part of the error
}

func (s scenario) translate(t *testing.T, root string) (Plan, error) {
	t.Helper()
	must(t, os.MkdirAll(root+"/bitnami/kafka/data", 0o700))
	for path, text := range s.files {
		must(t, os.MkdirAll(filepath.Dir(root+path), 0o700))
		must(t, os.WriteFile(root+path, []byte(text), 0o600))
	}
	mounts := "1 0 0:1 / / rw - overlay overlay rw\n" +
		"2 1 8:1 /docker/volumes/" + strings.Repeat("0f", 32) + "/_data " + root + "/var/lib/kafka/data rw - ext4 /dev/sda1 rw\n"
	for path := range strings.FieldsSeq(s.volumes) {
		mounts += "3 1 8:1 /docker/volumes/named/_data " + root + path + " rw master:1 - ext4 /dev/sda1 rw\n"
	}
	mounts += "4 1 8:1 /kubelet/pods/1/volumes/kubernetes.io~empty-dir/scratch " + root + "/scratch rw - ext4 /dev/sda1 rw\n"
	environ := strings.Split(strings.ReplaceAll(s.env, "~", root), " | ")
	dns := ""
	if s.dnsName != "" {
		dns = dockerDNS(t, s.dnsName)
	}
	return Translate(config.Sources{Environ: environ, Flags: s.flags, Hostname: "self"}, Layout{
		BindHost: "0.0.0.0", AdvertisedHost: "localhost", Port: "9092", AdminPort: "8080",
		ConfigDirs: []string{root + "/first", root + "/config"}, SecretsDir: root + "/secrets", InitDir: root + "/init",
		DataDir: root + "/var/lib/kafka/data", BitnamiVolume: root + "/bitnami", WurstmeisterVolume: root + "/kafka",
		OtherDataDirs: []string{root + "/tmp/logs"}, DockerDNS: dns,
	}, mounts)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s scenario) check(t *testing.T) {
	root := t.TempDir()
	plan, err := s.translate(t, root)
	if s.err != "" {
		if err == nil || !strings.Contains(strings.ReplaceAll(err.Error(), root, "~"), s.err) {
			t.Fatalf("got error %v, want %q", err, s.err)
		}
		return
	}
	must(t, err)
	cfg, warnings, err := config.Load(plan.Sources)
	must(t, err)
	got := properties{}
	for _, e := range cfg.Entries() {
		got[e.Name] = strings.ReplaceAll(cmp.Or(cfg.Secret(e.Name).Reveal(), e.Value), root, "~")
	}
	for key, want := range s.want {
		if got[key] != want {
			t.Errorf("%s is %q, want %q", key, got[key], want)
		}
	}
	warnings = slices.DeleteFunc(append(warnings, plan.Warnings...), func(w config.Warning) bool { return w.Key == "zookeeper.connect" })
	if slices.ContainsFunc(warnings, func(w config.Warning) bool { return strings.Contains(w.String(), s.warning) }) != (s.warning != "") {
		t.Errorf("got warnings %v, want %q", warnings, s.warning)
	}
}

func run(t *testing.T, scenarios map[string]scenario) {
	for name, s := range scenarios {
		t.Run(name, s.check)
	}
}

func TestVariables(t *testing.T) {
	run(t, map[string]scenario{
		"precedence": {
			env:   "KAFKA_CFG_NODE_ID=2 | KAFKA_NODE_ID=3 | KAFKA_CFG_NUM_PARTITIONS=4 | KAFKA_NUM_PARTITIONS=",
			files: properties{"/config/server.properties": "\ufeffbroker.rack=r\r\nnum.partitions=9\r\nadmin.listener=\r\n"},
			want:  properties{"node.id": "3", "num.partitions": "4", "broker.rack": "r", "admin.listener": ""}, warning: "KAFKA_NODE_ID is set",
		},
		"aliases": {
			env:  "KAFKA_CFG_NODE_ID=0 | KAFKA_KRAFT_CLUSTER_ID=c | KAFKA_LOGS_DIRS=~/d | KAFKA_MAX_MESSAGE_BYTES=7000",
			want: properties{"cluster.id": "c", "log.dirs": "~/d", "message.max.bytes": "7000"},
		},
		"errors name the variable": {env: "KAFKA_CFG_NUM_PARTITIONS=x", err: "KAFKA_CFG_NUM_PARTITIONS: Invalid value x"},
		"escapes":                  {env: "KAFKA_BROKER_RACK=a \\\n  b\\nc\\\\\nd", want: properties{"broker.rack": "a b\nc\\\nd"}},
		"bad escape":               {env: `KAFKA_BROKER_RACK=\user`, err: `KAFKA_BROKER_RACK: invalid \u escape`},
		"commands": {
			env:  "HOSTNAME_COMMAND=echo h | PORT_COMMAND=echo 7 | BROKER_ID_COMMAND=echo 5 | KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://_{HOSTNAME_COMMAND}:_{PORT_COMMAND}",
			want: properties{"advertised.listeners": "PLAINTEXT://h:7", "node.id": "5"},
		},
		"failed command":              {env: "RACK_COMMAND=echo why >&2", err: "(no output: why): remove it and put the value in KAFKA_BROKER_RACK"},
		"init variable":               {env: "CUSTOM_INIT_SCRIPT=true", err: "container's command"},
		"init directory":              {files: properties{"/init/a.sh": ""}, err: "~/init/a.sh"},
		"directory mounted as a file": {files: properties{"/config/server.properties/x": ""}, err: "make it a file"},
	})
}

func TestListeners(t *testing.T) {
	listeners := func(bound, advertised string) properties {
		return properties{"listeners": bound, "advertised.listeners": advertised}
	}
	const standard = "PLAINTEXT://0.0.0.0:9092"
	run(t, map[string]scenario{
		"default": {want: listeners(standard, "PLAINTEXT://localhost:9092")},
		"advertised only": {
			env:  "KAFKA_LISTENERS= | KAFKA_ADVERTISED_LISTENERS=A://k:1, B://[::1]:2 | KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=A:PLAINTEXT,B:PLAINTEXT",
			want: listeners("A://0.0.0.0:1,B://0.0.0.0:2", "A://k:1,B://[::1]:2"),
		},
		"Bitnami keeps its port":           {env: "KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://k:1", want: listeners(standard, "PLAINTEXT://k:1")},
		"Bitnami advertises the container": {env: "KAFKA_CFG_ZOOKEEPER_CONNECT=z", want: listeners(standard, "PLAINTEXT://:9092")},
		"host and port":                    {env: "KAFKA_ADVERTISED_HOST_NAME=k | KAFKA_ADVERTISED_PORT=1", want: listeners(standard, "PLAINTEXT://k:1")},
		"host with listeners":              {env: "KAFKA_ADVERTISED_HOST_NAME=k | KAFKA_LISTENERS=" + standard, want: listeners(standard, "PLAINTEXT://k:9092")},
		"port and host command":            {env: "KAFKA_PORT=1 | HOSTNAME_COMMAND=echo k", want: listeners("PLAINTEXT://0.0.0.0:1", "PLAINTEXT://k:1")},
		"Kubernetes service link":          {env: "KAFKA_PORT=tcp://127.0.0.1:1", want: properties{"listeners": standard}},
		"flag":                             {flags: properties{"listeners": "PLAINTEXT://k:1"}, want: listeners("PLAINTEXT://k:1", "")},
	})
}

func TestQuorum(t *testing.T) {
	const zk, advice = "KAFKA_ZOOKEEPER_CONNECT=z:2181 | ", "set KAFKA_CONTROLLER_QUORUM_VOTERS"
	const unreplicated = zk + "KAFKA_BROKER_ID=2 | KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1"
	const first = zk + "KAFKA_BROKER_ID=1 | KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka1:9092"
	const voters = zk + "KAFKA_CONTROLLER_QUORUM_VOTERS=1@a:7,2@b:8 | "
	run(t, map[string]scenario{
		"single broker":           {env: zk + "KAFKA_BROKER_ID=1001", want: properties{"node.id": "1001"}},
		"single broker with id 2": {env: unreplicated, want: properties{"node.id": "2"}},
		"second broker":           {env: zk + "KAFKA_CFG_BROKER_ID=102", err: advice},
		"numbered host":           {env: unreplicated + " | KAFKA_ADVERTISED_HOST_NAME=kafka-2", err: advice},
		"replication":             {env: zk + "KAFKA_DEFAULT_REPLICATION_FACTOR=3", err: advice},
		"node id":                 {env: zk + "KAFKA_NODE_ID=2", err: advice},
		"broker 1 on kafka2":      {env: zk + "KAFKA_BROKER_ID=1 | KAFKA_ADVERTISED_HOST_NAME=kafka2", err: advice},
		"generated id":            {env: zk + "KAFKA_ADVERTISED_HOST_NAME=broker-03", err: advice},
		"single broker on kafka1": {env: zk + "KAFKA_ADVERTISED_HOST_NAME=kafka1"},
		"first of several":        {env: first, err: advice},
		"first on kafka-0":        {env: zk + "KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka-0:9092", err: advice},
		"ZooKeeper ensemble":      {env: "KAFKA_ZOOKEEPER_CONNECT=a:2181,b:2181 | KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092", err: advice},
		"only broker on kafka1":   {env: first + " | KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1"},
		"kafka1 with data":        {env: first, files: properties{"/var/lib/kafka/data/meta.properties": ""}},
		"replicated transactions": {env: zk + "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=3", err: advice},
		"second ZooKeeper":        {env: "KAFKA_ZOOKEEPER_CONNECT=z2:2181 | KAFKA_ADVERTISED_HOST_NAME=kafka2"},
		"second chroot":           {env: "KAFKA_ZOOKEEPER_CONNECT=z:2181/c2 | KAFKA_ADVERTISED_HOST_NAME=kafka2"},
		"KRaft without voters":    {env: "KAFKA_PROCESS_ROLES=broker,controller | KAFKA_NODE_ID=2", warning: "bootstraps its own cluster"},
		"voter":                   {env: voters + "KAFKA_BROKER_ID=2", want: properties{"cluster.listener": "0.0.0.0:8", "cluster.advertised.listener": "b:8"}},
		"not a voter":             {env: voters + "KAFKA_BROKER_ID=3", want: properties{"process.roles": "broker"}},
		"initial controllers": {
			env:  "KAFKA_CFG_LISTENERS=PLAINTEXT://:1,CONTROLLER://:2 | KAFKA_INITIAL_CONTROLLERS=1@a:2:aaaaaaaaaaaaaaaaaaaa-_,2@b:2:bbbbbbbbbbbbbbbbbbbbbb",
			want: properties{votersKey: "1@a:2,2@b:2", "cluster.listener": ":2"},
		},
	})
}

func TestOneStartNamesAllChanges(t *testing.T) {
	const env = "KAFKA_ZOOKEEPER_CONNECT=z | KAFKA_BROKER_ID=2 | KAFKA_AUTHORIZER_CLASS_NAME=x | KAFKA_OPTS=-Djava.security.auth.login.config=~/jaas"
	run(t, map[string]scenario{
		"voters":     {env: env, err: "set KAFKA_CONTROLLER_QUORUM_VOTERS"},
		"secret":     {env: env, err: "also set KAFKA_CLUSTER_SECRET_FILE"},
		"authorizer": {env: env, err: "StandardAuthorizer"},
		"JAAS file":  {env: env, err: "~/jaas does not exist: mount it, or remove"},
	})
}

func TestDataDirectory(t *testing.T) {
	const standard, bitnami, meta = "/var/lib/kafka/data", "/bitnami/kafka/data", "/meta.properties"
	const beside = "/var/lib/kafka/streambus-data"
	in := func(dir string) properties { return properties{"log.dirs": "~" + dir} }
	run(t, map[string]scenario{
		"no volume":                  {env: "KAFKA_CFG_NODE_ID=1", want: in(standard)},
		"standard volume":            {volumes: standard, want: in(standard)},
		"Bitnami root":               {volumes: "/bitnami", want: in(bitnami)},
		"Bitnami data":               {volumes: bitnami, want: in(bitnami)},
		"Bitnami config only":        {volumes: "/bitnami/kafka/config", want: in(standard)},
		"wurstmeister":               {volumes: "/kafka", want: in("/kafka/kafka-logs")},
		"wurstmeister with data":     {volumes: "/kafka", files: properties{"/kafka/kafka-logs-old" + meta: ""}, want: in("/kafka/kafka-logs-old")},
		"Apache":                     {volumes: "/tmp/logs", want: in("/tmp/logs")},
		"explicit without a volume":  {env: "KAFKA_LOG_DIRS=~/x", want: in("/x")},
		"explicit on another volume": {env: "KAFKA_LOG_DIR=~/x/y", volumes: "/x /bitnami", want: in("/x/y")},
		"existing data decides":      {volumes: "/bitnami " + standard, files: properties{standard + meta: ""}, want: in(standard)},
		"bypassed volume":            {env: "KAFKA_LOG_DIRS=~/x", volumes: standard, err: "set KAFKA_LOG_DIRS=~" + standard},
		"metadata volume only":       {env: "KAFKA_METADATA_LOG_DIR=~/m", volumes: "/m", err: "set KAFKA_LOG_DIRS=~/m"},
		"metadata on its own volume": {env: "KAFKA_METADATA_LOG_DIR=~/m", volumes: "/m " + standard, want: properties{"metadata.log.dir": "~/m"}},
		"metadata outside volumes":   {env: "KAFKA_METADATA_LOG_DIR=~/m", volumes: standard, want: properties{"metadata.log.dir": ""}, warning: "metadata stays"},
		"metadata on an emptyDir":    {env: "KAFKA_METADATA_LOG_DIR=~/scratch", volumes: standard, want: properties{"metadata.log.dir": ""}, warning: "metadata stays"},
		"metadata at a data location": {
			env: "KAFKA_METADATA_LOG_DIR=~" + standard, volumes: "/var/lib/kafka " + standard, files: properties{beside + meta: "", standard + meta: ""}, want: in(beside),
		},
		"parent volume":              {volumes: "/var/lib/kafka", want: in(beside)},
		"parent and standard volume": {volumes: "/var/lib/kafka " + standard, want: in(standard)},
		"standard volume added":      {volumes: "/var/lib/kafka " + standard, files: properties{beside + meta: ""}, want: in(beside)},
		"hidden by anonymous volume": {env: "KAFKA_LOG_DIRS=~" + standard, volumes: "/var/lib/kafka", err: "set KAFKA_LOG_DIRS=~" + beside},
		"data in anonymous volume":   {volumes: "/var/lib/kafka", files: properties{standard + meta: ""}, err: "move the existing data"},
		"data outside the volume":    {volumes: "/bitnami", files: properties{standard + meta: ""}, err: "move the existing data"},
		"data in two places":         {volumes: "/bitnami", files: properties{standard + meta: "", bitnami + meta: ""}, err: "each contain data"},
		"not writable":               {env: "KAFKA_LOG_DIRS=~/file/x", files: properties{"/file": ""}, err: "is not writable"},
	})
}

package compat

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
)

// registryClient is a library with serializers. drivers/registry has its driver.
type registryClient struct {
	name, language, library, version string
	formats                          string
	lacks                            map[string]string // the reason, by the name of a valueCase
}

const (
	addsLength   = "it adds a length prefix"
	needsName    = "it registers only named types"
	omitsIndexes = "it omits the message indexes of Confluent's wire format"
)

var registryClients = []registryClient{
	{"confluent-kafka-python", "python", "confluent-kafka (Python)", "2.17.0", "AVRO JSON PROTOBUF", nil},
	{"confluent-kafka-python-avro", "python", "confluent-kafka's `AvroProducer` and `AvroConsumer` (Python)", "2.17.0", "AVRO", map[string]string{"Avro bytes": addsLength}},
	{"python-schema-registry-client", "python", "python-schema-registry-client (Python)", "2.6.1", "AVRO JSON", map[string]string{
		"Avro bytes": addsLength, "Avro union": "its parser needs an object",
	}},
	{"confluent-javascript", "node", "@confluentinc/schemaregistry (JavaScript)", "1.10.1", "AVRO JSON PROTOBUF", nil},
	{"kafkajs", "node", "@kafkajs/confluent-schema-registry (JavaScript)", "4.1.0", "AVRO JSON PROTOBUF", map[string]string{
		"Avro boolean": needsName, "Avro int": needsName, "Avro long": needsName, "Avro float": needsName, "Avro double": needsName,
		"Avro string": needsName, "Avro bytes": needsName, "Avro array": needsName, "Avro map": needsName, "Avro union": needsName,
		"Protobuf first message": omitsIndexes, "Protobuf second message": omitsIndexes, "Protobuf nested message": omitsIndexes,
	}},
	{"confluent-kafka-go", "go", "github.com/confluentinc/confluent-kafka-go (Go)", "2.16.1", "AVRO JSON PROTOBUF", nil},
	{"spring-cloud-stream", "java", "Spring Cloud Stream's `ConfluentSchemaRegistryClient`, with Apache Avro (Java)", "4.3.0", "AVRO", map[string]string{"Avro bytes": addsLength}},
}

var formatNames = map[string]string{"AVRO": "Avro", "JSON": "JSON Schema", "PROTOBUF": "Protobuf"}

var registryResults = &runs{
	all: map[string]*clientRun{}, file: "registry_client_table.json", render: registryClientTable,
	begin: "<!-- registry clients: begin (go test -run TestRegistrySerializers -update, in compat-tests) -->\n", end: "<!-- registry clients: end -->\n",
	pinned: func(_ *testing.T, name string) string {
		return registryClients[slices.IndexFunc(registryClients, func(c registryClient) bool { return c.name == name })].version
	},
}

// TestRegistrySerializers generates the table of registry clients. The gate runs gateTypes, without the load balancers.
func TestRegistrySerializers(t *testing.T) {
	parallel(t)
	notKafka(t)
	ports := freePorts(t, 2)
	b := startBroker(t, append(icebergFlags("file://"+memoryDir(t), ports[0]), "--set", "rest.listener="+ports[1])...)
	s := &registrySite{
		icebergSite: &icebergSite{sys: b, catalog: builtInCatalog(b)}, broker: b,
		registries: map[string]string{"": "http://" + ports[0]}, proxies: map[string]string{"": "http://" + ports[1]},
	}
	s.connect(t, startIcebergDriver(t, "python"))
	if !inGate() {
		s.balancers = loadBalancers
	}
	for _, name := range s.balancers {
		s.registries[name] = startLoadBalancer(t, name, ports[0])
		s.proxies[name] = startLoadBalancer(t, name, ports[1])
	}
	for _, c := range registryClients {
		t.Run(c.name, func(t *testing.T) { s.testClient(t, c) })
	}
	registryResults.keep(t)
}

// registryClientTable renders the table, and fails unless every client has passed all steps that its library has.
func registryClientTable(t *testing.T, kept map[string]*clientRun) string {
	var out strings.Builder
	out.WriteString("| Client | Version | Formats | Top-level types that the library cannot exchange |\n|---|---|---|---|\n")
	for _, c := range registryClients {
		run := kept[c.name]
		if run == nil || run.Version != c.version {
			t.Errorf("%s %s has not run", c.name, c.version)
			continue
		}
		var formats, missing []string
		for format := range strings.FieldsSeq(c.formats) {
			formats = append(formats, formatNames[format])
		}
		byReason := map[string][]string{}
		for _, step := range c.steps(loadBalancers) {
			outcome := run.Steps[step.name]
			if reason, ok := strings.CutPrefix(outcome, lacking); ok {
				byReason[reason] = append(byReason[reason], step.name)
			} else if outcome != works {
				t.Errorf("%s, %s: the outcome is %q", c.name, step.name, outcome)
			}
		}
		for _, reason := range slices.Sorted(maps.Keys(byReason)) {
			missing = append(missing, strings.Join(byReason[reason], ", ")+": "+reason)
		}
		fmt.Fprintf(&out, "| %s | %s | %s | %s |\n", c.library, run.Version, strings.Join(formats, ", "), strings.Join(missing, ". "))
	}
	return out.String()
}

func TestRegistryClientTableMatchesItsResultsFile(t *testing.T) {
	if *update {
		t.Skip("the test that runs the clients writes it")
	}
	r := registryResults
	table := r.render(t, readRuns(t, r.file))
	if _, old, _ := cutPage(t, clientsPage, r.begin, r.end); old != table {
		t.Errorf("the table of docs/clients.md is not the one of %s; -update makes it:\n%s", r.file, table)
	}
}

package kafkatools

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

func apiVersionsTool() *tool {
	return &tool{
		name: "kafka-broker-api-versions", class: "org.apache.kafka.tools.BrokerApiVersionsCommand", short: "show the API versions that brokers support",
		example: "--bootstrap-server 127.0.0.1:9092",
		about:   "This tool helps to retrieve broker version information.",
		options: []option{bootstrapOption, commandConfig},
		run:     runAPIVersions,
		fail: func(c *call, err error) int {
			e := asJava(err)
			fmt.Fprintf(c.Err, "%[2]s\n%[1]s: %[2]s\n", e.class, operations.EscapeControl(e.message))
			return 1
		},
	}
}

func runAPIVersions(c *call) error {
	if err := c.require("bootstrap-server"); err != nil {
		return err
	}
	t, err := c.connect("listNodes")
	if err != nil {
		return err
	}
	client, err := t.Connect(c.ctx)
	if err != nil {
		return err
	}
	defer client.Close()
	admin := kadm.NewClient(client)
	brokers, err := admin.ListBrokers(c.ctx)
	if err != nil {
		return err
	}
	versions, err := admin.ApiVersions(c.ctx)
	if err != nil {
		return err
	}
	for _, b := range brokers {
		rack := "null"
		if b.Rack != nil {
			rack = *b.Rack
		}
		fmt.Fprintf(c.Out, "%s:%d (id: %d rack: %s isFenced: false) -> ", operations.EscapeControl(b.Host), b.Port, b.NodeID, operations.EscapeControl(rack))
		if v := versions[b.NodeID]; v.Err != nil {
			fmt.Fprintf(c.Out, "ERROR: %s\n", asJava(v.Err).message)
		} else {
			fmt.Fprintf(c.Out, "(\n\t%s\n)\n", strings.Join(versionLines(v), ",\n\t"))
		}
	}
	return nil
}

// notForClients are the requests that brokers and controllers send each other, and those that Kafka has removed.
var notForClients = []int16{4, 5, 6, 7, 52, 53, 54, 56, 58, 59, 62, 63, 67, 70, 73, 82}

// versionLines lists the requests that a broker or this client understands, sorted by key.
func versionLines(v kadm.BrokerApiVersions) []string {
	served := map[int16]string{}
	v.EachKeySorted(func(key, first, last int16) {
		text := fmt.Sprintf("%d to %d", first, last)
		if first == last {
			text = fmt.Sprint(first)
		}
		own := kmsg.RequestForKey(key)
		switch {
		case own == nil:
			served[key] = fmt.Sprintf("UNKNOWN(%d): %s", key, text)
			return
		case own.MaxVersion() < first:
			text += " [unusable: node too new]"
		default:
			text += fmt.Sprintf(" [usable: %d]", min(own.MaxVersion(), last))
		}
		served[key] = fmt.Sprintf("%s(%d): %s", requestName(key), key, text)
	})
	for key := range int16(kmsg.MaxKey + 1) {
		if _, ok := served[key]; !ok && !slices.Contains(notForClients, key) && kmsg.RequestForKey(key) != nil {
			served[key] = fmt.Sprintf("%s(%d): UNSUPPORTED", requestName(key), key)
		}
	}
	lines := make([]string, 0, len(served))
	for _, key := range slices.Sorted(maps.Keys(served)) {
		lines = append(lines, served[key])
	}
	return lines
}

// requestName is Kafka's name of a request. Package kmsg writes some in its own way.
func requestName(key int16) string {
	if key == int16(kmsg.AlterPartitionAssignments) {
		return "AlterPartitionReassignments"
	}
	return strings.NewReplacer("SASL", "Sasl", "ACLs", "Acls", "SCRAM", "Scram", "ProducerID", "ProducerId").Replace(kmsg.NameForKey(key))
}

package kafkatools

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/streambus/streambus/admin/operations"
)

func clusterTool() *tool {
	return &tool{
		name: "kafka-cluster", class: "org.apache.kafka.tools.ClusterTool", short: "show the cluster ID and endpoints; unregister nodes",
		example:  "cluster-id --bootstrap-server 127.0.0.1:9092",
		about:    "The Kafka cluster tool: kafka-cluster cluster-id|list-endpoints|unregister|unregister-controller [OPTION]...",
		commands: []string{"cluster-id", "unregister", "unregister-controller", "list-endpoints"},
		options: []option{
			{name: "bootstrap-server", aliases: []string{"b"}, value: bootstrapOption.value, text: "The bootstrap servers."},
			controllerOption,
			{name: "command-config", aliases: []string{"c", "config"}, value: "file", text: commandConfig.text},
			{name: "id", aliases: []string{"i"}, with: []string{"unregister", "unregister-controller"}, value: "id", text: "The node to unregister."},
			{name: "include-fenced-brokers", with: []string{"list-endpoints"}, text: "list-endpoints: include fenced brokers."},
		},
		run: runCluster, fail: failTerse,
	}
}

func runCluster(c *call) error {
	if err := c.requireBootstrap(); err != nil {
		return err
	}
	if c.has("include-fenced-brokers") && c.has("bootstrap-controller") {
		return illegalArgument("The option --include-fenced-brokers is only supported with --bootstrap-server option")
	}
	if c.count("cluster-id", "list-endpoints") > 0 {
		return c.withAdmin("listNodes", printCluster)
	}
	if _, err := c.required("id", "i"); err != nil {
		return err
	}
	id, err := c.number32("id", 0)
	if err != nil {
		return err
	}
	return c.withAdmin("unregisterBroker", func(a *admin) error {
		kind, unregister := "Broker", unregisterBroker
		if c.has("unregister-controller") {
			kind, unregister = "Controller", unregisterController
		}
		if err := unregister(a, id); err != nil {
			return err
		}
		fmt.Fprintf(c.Out, "%s %d is no longer registered.\n", kind, id)
		return nil
	})
}

func unregisterBroker(a *admin, id int32) error {
	resp, err := (&kmsg.UnregisterBrokerRequest{BrokerID: id}).RequestWith(a.ctx, a)
	if err != nil {
		return err
	}
	return responseError(resp.ErrorCode, resp.ErrorMessage)
}

func unregisterController(a *admin, id int32) error {
	resp, err := (&kmsg.UnregisterControllerRequest{ControllerID: id}).RequestWith(a.ctx, a)
	if err != nil {
		return err
	}
	return responseError(resp.ErrorCode, resp.ErrorMessage)
}

func printCluster(a *admin) error {
	cluster, err := describeCluster(a.ctx, a, a.target.Controllers, a.has("include-fenced-brokers"))
	if err != nil {
		return err
	}
	if a.has("cluster-id") {
		fmt.Fprintln(a.Out, "Cluster ID: "+operations.EscapeControl(cluster.ClusterID))
		return nil
	}
	hostWidth, rackWidth := 0, 0
	for _, node := range cluster.Brokers {
		hostWidth = max(hostWidth, len(node.Host))
		rackWidth = max(rackWidth, len(deref(node.Rack)))
	}
	row := func(id any, host string, port any, rack, state, kind string) {
		fmt.Fprintf(a.Out, "%-10v %-*s %-10v %-*s ", id, hostWidth, operations.EscapeControl(host), port, cmp.Or(rackWidth, 10), operations.EscapeControl(rack))
		if !a.target.Controllers {
			fmt.Fprintf(a.Out, "%-10s ", state)
		}
		fmt.Fprintf(a.Out, "%-15s\n", kind)
	}
	row("ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE")
	kind := "broker"
	if a.target.Controllers {
		kind = "controller"
	}
	for _, node := range cluster.Brokers {
		state := "unfenced"
		if node.IsFenced {
			state = "fenced"
		}
		row(node.NodeID, node.Host, node.Port, cmp.Or(deref(node.Rack), "null"), state, kind)
	}
	return nil
}

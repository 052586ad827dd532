package kafkatools

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/streambus/streambus/admin/operations"
	"github.com/streambus/streambus/internal/system/env"
)

// cubTool is the readiness check of Confluent's images.
func cubTool() *tool {
	kafka := []string{"kafka-ready"}
	registry := []string{"sr-ready"}
	return &tool{
		name: "cub", class: "cub", short: "wait for brokers, a schema registry or ZooKeeper",
		example:  "kafka-ready -b 127.0.0.1:9092 1 30",
		about:    "cub kafka-ready [OPTION]... EXPECTED_BROKERS TIMEOUT_SECONDS | sr-ready [OPTION]... HOST PORT TIMEOUT_SECONDS | zk-ready SERVERS TIMEOUT_SECONDS",
		commands: []string{"kafka-ready", "sr-ready", "zk-ready"}, operands: map[string]int{"kafka-ready": 2, "sr-ready": 3, "zk-ready": 2},
		options: []option{
			{name: "bootstrap_broker_list", aliases: []string{"b", "bootstrap-broker-list", "bootstrap-servers"}, with: kafka, value: "host:port,...", text: "The bootstrap servers."},
			{name: "zookeeper_connect", aliases: []string{"z", "zookeeper-connect"}, with: kafka, value: "host:port", text: "There is no ZooKeeper: the brokers are taken " +
				"from bootstrap.servers, KAFKA_BOOTSTRAP_SERVERS, KAFKA_ADVERTISED_LISTENERS or localhost:9092."},
			{name: "config", aliases: []string{"c"}, with: kafka, value: "file", text: commandConfig.text},
			{name: "security-protocol", aliases: []string{"s"}, with: kafka, value: "protocol", text: "The security protocol, unless --config sets it. Selects an advertised listener."},
			{name: "secure", with: registry, text: "sr-ready: use HTTPS."},
			{name: "ignore-cert", with: registry, text: "sr-ready: do not verify the server's certificate."},
			{name: "username", with: registry, value: "name", text: "sr-ready: for basic authentication."},
			{name: "password", with: registry, value: "password", text: "sr-ready: for basic authentication."},
		},
		run: func(c *call) error {
			if c.has("kafka-ready") {
				return runKafkaReady(c)
			}
			return runJob(parseServiceReady)(c)
		},
		fail: failTerse,
	}
}

func runKafkaReady(c *call) error {
	var numbers [2]int
	for i, text := range c.operands {
		n, err := strconv.ParseUint(text, 10, 31)
		if err != nil {
			return usagef("invalid int value: '%s'", text)
		}
		numbers[i] = int(n)
	}
	expected := numbers[0]
	t, err := c.readinessTarget()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(c.ctx, time.Duration(max(numbers[1], 1))*time.Second)
	defer cancel()
	found := 0
	var cause error
	for ctx.Err() == nil { // every error is retried: the broker's host name or the user may not exist yet
		n, err := countBrokers(ctx, t)
		if err == nil && n >= expected {
			return nil
		}
		if ctx.Err() == nil {
			found, cause = n, err
		}
		env.Sleep(ctx, env.System().Clock, 500*time.Millisecond)
	}
	if cause != nil {
		fmt.Fprintln(c.Err, operations.Explain(cause))
	}
	return terse("Expected %d brokers but found only %d.", expected, found)
}

func (c *call) readinessTarget() (operations.Target, error) {
	if err := c.exclude("bootstrap_broker_list", "zookeeper_connect"); err != nil {
		return operations.Target{}, err
	}
	s, err := c.clientSettings([]string{"config"}, nil)
	if err != nil {
		return operations.Target{}, err
	}
	if !s.has("security.protocol") {
		s.override("security.protocol", "security-protocol")
	}
	s.override("bootstrap.servers", "bootstrap_broker_list")
	servers := cmp.Or(s.text("bootstrap.servers", ""), c.Env("KAFKA_BOOTSTRAP_SERVERS"))
	if c.has("zookeeper_connect") {
		servers = cmp.Or(servers, c.advertisedListeners(s.text("security.protocol", "PLAINTEXT")))
	}
	s.values["bootstrap.servers"] = cmp.Or(servers, "localhost:9092")
	if c.has("zookeeper_connect") {
		c.warn(c.tool.class, "StreamBus does not register in ZooKeeper; checking "+s.values["bootstrap.servers"]+". For other brokers, replace -z with -b HOST:PORT")
	}
	t := s.target()
	t.Timeout = min(t.Timeout, attemptTimeout)
	return t, s.finish()
}

// advertisedListeners returns the listeners in the container's environment that use a security protocol.
func (c *call) advertisedListeners(protocol string) string {
	protocols := map[string]string{}
	for _, entry := range splitList(strings.ToUpper(c.Env("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP"))) {
		name, mapped, _ := strings.Cut(entry, ":")
		protocols[name] = mapped
	}
	var matching []string
	for _, listener := range splitList(c.Env("KAFKA_ADVERTISED_LISTENERS")) {
		name, _, _ := strings.Cut(strings.ToUpper(listener), "://")
		if strings.EqualFold(cmp.Or(protocols[name], name), protocol) {
			matching = append(matching, listener)
		}
	}
	return strings.Join(matching, ",")
}

func countBrokers(ctx context.Context, t operations.Target) (int, error) {
	client, err := t.Connect(ctx, kgo.WithContext(ctx))
	if err != nil {
		return 0, err
	}
	defer client.Close()
	brokers, err := kadm.NewClient(client).ListBrokers(ctx)
	return len(brokers), err
}
